//! Runs the documentation's commands verbatim, in a shell and in page order.
//!
//! Every page with commands is in one of the lists below. [`page`] describes how pages are parsed and blocks are
//! marked.

mod consistency;
mod container;
mod file_server;
mod machines;
pub(crate) mod page;
mod projects;
mod shell;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use dbfs_tests::{S3Server, Shape, Unavailable, enter_namespaces, own_ports, skip, skip_unavailable, until};

use page::{Block, Command, blocks, section, without_section};
use shell::Shell;

/// Pages that share one installation. The `dbfs up` command in the README starts it.
const FOR_USERS: [&str; 9] = [
    "README.md",
    "docs/http.md",
    "docs/sharing.md",
    "docs/sync.md",
    "docs/updates.md",
    "docs/using.md",
    "docs/versions.md",
    "docs/snapshots.md",
    "docs/changes.md",
];

/// Pages that need an installation and FUSE.
const MOUNT: &str = "docs/mount.md";
const LINKS: &str = "docs/links.md";

/// A page that starts and deletes its own installation. One section needs FUSE, and one an S3 client.
const QUICK_START: &str = "docs/quick-start.md";

/// A page that starts and deletes its own installation, and needs Redis clients.
const KEY_VALUE: &str = "docs/kv.md";

/// Pages that need S3 clients. The first starts their installation.
const S3: &str = "docs/s3.md";
const WEBHOOKS: &str = "docs/webhooks.md";

/// A page that starts an installation, and needs FUSE and the Python packages in `python.txt`.
const PYTHON: &str = "docs/python.md";

/// A page that continues from the manually created installation.
const CERTIFICATES: &str = "docs/operate/upgrade-and-certificates.md";
const BY_HAND: &str = "docs/install/by-hand.md";
/// A page whose sections continue from the manually created installation.
const OPERATE_BY_HAND: &str = "docs/operate/by-hand.md";
/// Its sections that add, remove and reset servers.
const CHANGES: [&str; 2] = ["Change nodes and disks", "Recover a server"];
/// Its section that adds a cluster.
const NEW_CLUSTER: [&str; 1] = ["Add a cluster"];
/// Its sections that destroy and rebuild groups.
const REBUILDS: [&str; 2] = ["Recover from one survivor", "Restore a backup"];
/// Its sections that restore the whole installation, and need an S3 server.
const RESTORES: [&str; 2] = ["Run a trial restore", "Recover a lost site"];

/// A page that starts and deletes an installation with three clusters.
const LOST_CLUSTER: &str = "docs/operate/lost-cluster.md";
/// A page that starts and deletes an installation with four clusters of one node.
const OVERLAY: &str = "docs/overlay.md";

/// A page that starts and deletes an encrypted installation.
const ENCRYPTION: &str = "docs/operate/encryption.md";

/// A page that starts and deletes an installation with seven nodes.
const ERASURE: &str = "docs/operate/erasure-coding.md";

/// A page that starts and deletes an installation, and needs an S3 server.
const TIER: &str = "docs/operate/s3-tier.md";

/// A page that starts an installation, and needs MinIO and S3 clients.
const MINIO: &str = "docs/moving-from-minio.md";

/// A page that works on a fixture.
const SALVAGE: &str = "docs/operate/salvage.md";

/// A page that the drill in `server/two_sites/` follows.
pub(crate) const TWO_SITES: &str = "docs/operate/two-sites.md";

/// The runbooks of all alerts.
const ALERTS: &str = "docs/operate/alerts.md";

/// The directories that contain pages.
const DIRECTORIES: [&str; 6] = [".", "docs", "docs/install", "docs/internals", "docs/operate", "docs/reference"];

/// Pages whose commands are not run, with the reason.
const NOT_RUN: [(&str, &str); 8] = [
    ("docs/install/compose.md", "needs Docker Compose, and builds a release"),
    ("docs/contributing.md", "builds and tests the sources"),
    ("docs/install/kubernetes.md", "needs a Kubernetes cluster"),
    ("docs/install/kustomize.md", "needs a Kubernetes cluster"),
    ("docs/operate/kubernetes.md", "needs a Kubernetes cluster"),
    ("docs/volumes.md", "needs a Kubernetes cluster"),
    ("docs/performance.md", "takes hours, and needs root for the other file system"),
    ("docs/operate/monitoring.md", "needs Prometheus and Grafana; `monitoring/` tests the rules with Prometheus"),
];

/// Commands that are skipped on every page. They need root, a program that not every machine has, a metrics port or a
/// non-voting node.
const LEFT_OUT: [&str; 10] = [
    "curl http://HOST:PORT",
    "curl -i http://HOST:PORT",
    "dbfs cluster remove-voter GROUP",
    "dmesg",
    "grep -h ERROR LOG",
    "iostat",
    "nc",
    "openssl",
    "systemctl",
    "timedatectl",
];

/// The placeholders in the runbooks, and their values in the manually created installation.
const OPEN: [(&str, &str); 9] = [
    ("--ca-dir CA ", "--ca-dir ca "),
    ("CLUSTER", "alpha"),
    ("GROUP", "alpha"),
    ("NODE", "a2"),
    ("STORE", "sessions"),
    ("--quota SIZE", "--quota 1GiB"),
    ("HOST", "127.0.0.1"),
    ("DATA_DIR", "a2/data"),
    ("IDENTITY_DIR", "a2/identity"),
];

#[test]
fn user_examples_work() {
    let mut reader = PageRunner::new(Shape::FULL.processes(), &[]);
    let has_curl = std::process::Command::new("curl").arg("--version").output().is_ok();
    for page in FOR_USERS {
        if !has_curl && ["docs/http.md", "docs/sharing.md"].contains(&page) {
            skip("curl is not installed");
            continue;
        }
        reader.run_page(page);
    }
}

#[test]
fn quick_start_examples_work() {
    let mut text = read(QUICK_START);
    if crate::mount::kernel::can_mount() {
        if !enter_namespaces("cmp", Shape::FULL.processes(), "install iproute2, util-linux and diffutils") {
            return;
        }
    } else {
        text = without_section(&text, "Mount a bucket");
    }
    if !crate::s3::has_clients() {
        text = without_section(&text, "Use an S3 client");
    }
    PageRunner::new(Shape::FULL.processes(), &[]).run_text(QUICK_START, &text);
}

#[test]
fn key_value_examples_work() {
    if !crate::kv::setup::has_redis_clients() {
        return skip("install valkey-cli, and redis-py with `pip install redis`");
    }
    PageRunner::new(Shape::FULL.processes(), &[]).run_page(KEY_VALUE);
}

#[test]
fn mount_examples_work() {
    if crate::mount::kernel::is_isolated("sync rsync") {
        let mut reader = PageRunner::new(Shape::ONE_CLUSTER.processes(), &[]);
        assert_eq!(reader.shell.run("dbfs up --detach --clusters 1").1, 0);
        reader.run_page(MOUNT);
        reader.run_page(LINKS);
    }
}

#[test]
fn s3_examples_work() {
    if crate::s3::has_clients() {
        let mut reader = PageRunner::new(Shape::FULL.processes(), &[("8099", own_ports(1).to_string())]);
        reader.run_page(S3);
        reader.run_page(WEBHOOKS);
    }
}

/// The packages are large, and s3fs needs another botocore than the AWS CLI, so they have an environment of their own.
#[test]
#[ignore = "soak"]
fn python_examples_work() {
    let environment = concat!(env!("CARGO_TARGET_TMPDIR"), "/python-page");
    // The isolated process has no network, and finds the packages installed.
    let script =
        r#"python3 -m venv "$0" && "$0/bin/pip" install --disable-pip-version-check -qr tests/real/pages/python.txt"#;
    let installed = std::process::Command::new("sh").args(["-c", script, environment]).current_dir(root()).status();
    if !installed.is_ok_and(|status| status.success()) {
        return skip("install python3-venv, and let pip reach its index");
    }
    if crate::mount::kernel::is_isolated("sh") {
        let mut reader = PageRunner::new(Shape::ONE_CLUSTER.processes(), &[]);
        assert_eq!(reader.shell.run(&format!(". '{environment}/bin/activate'")).1, 0);
        reader.run_page(PYTHON);
    }
}

#[test]
#[ignore = "soak"]
fn lost_cluster_examples_work() {
    PageRunner::new(Shape { clusters: 3, ..Shape::FULL }.processes(), &[]).run_page(LOST_CLUSTER);
}

#[test]
#[ignore = "soak"]
fn overlay_examples_work() {
    PageRunner::new(Shape { supernodes: 1, clusters: 4, nodes: 1 }.processes(), &[]).run_page(OVERLAY);
}

#[test]
fn encryption_examples_work() {
    PageRunner::new(Shape::ONE_CLUSTER.processes(), &[]).run_page(ENCRYPTION);
}

#[test]
#[ignore = "soak"]
fn erasure_coding_examples_work() {
    let mut reader = PageRunner::new(Shape { nodes: 7, ..Shape::ONE_CLUSTER }.processes(), &[]);
    reader.shell.run("export DBFS__CHUNKSERVER__TIMINGS__{DROP_DELAY,GRANT_LIFETIME}=15s");
    reader.run_page(ERASURE);
}

#[test]
#[ignore = "soak"]
fn tier_examples_work() {
    let Some(server) = S3Server::start() else { return };
    PageRunner::new(Shape::ONE_CLUSTER.processes(), &[("127.0.0.1:9000", server.address().to_owned())]).run_page(TIER);
}

#[test]
fn moving_from_minio_examples_work() {
    let Some(server) = crate::s3::has_clients().then(S3Server::start).flatten() else { return };
    PageRunner::new(Shape::ONE_CLUSTER.processes(), &[("127.0.0.1:9000", server.address().to_owned())]).run_page(MINIO);
}

#[test]
fn salvage_examples_work() {
    let fixtures = crate::upgrade::fixtures().display().to_string();
    let mut reader = PageRunner::new(Shape::ONE_CLUSTER.processes(), &[("FIXTURES", fixtures)]);
    reader.run_page(SALVAGE);
    // The page's fixture is one that servers refuse.
    let shown = "error[E_DATA_DIR]: ... which only `dbfs salvage` can read; nothing was changed hint: ...".to_owned();
    reader.run_command(SALVAGE, Command { text: "dbfs up --data old".to_owned(), shown });
}

#[test]
fn operator_examples_work() {
    // The pages add a node and a supernode.
    let mut reader = PageRunner::install_by_hand(Shape::ONE_CLUSTER.processes() + 2);
    reader.run_sections(OPERATE_BY_HAND, &CHANGES);
    // The page's other sections work on any installation.
    reader.run_text(machines::RECOVERY, &without_section(&read(machines::RECOVERY), "Reset a node"));
    reader.run_page(CERTIFICATES);
}

#[test]
fn add_cluster_by_hand_examples_work() {
    PageRunner::install_by_hand(Shape::FULL.processes()).run_sections(OPERATE_BY_HAND, &NEW_CLUSTER);
}

#[test]
#[ignore = "soak"]
fn alert_examples_work() {
    let mut reader = PageRunner::install_by_hand(Shape::ONE_CLUSTER.processes());
    until("a store", || reader.shell.run("dbfs kv info sessions || dbfs kv create sessions --shards 1").1 == 0);
    reader.replaced.extend(OPEN.map(|(word, value)| (word.to_owned(), value.to_owned())));
    reader.run_page(ALERTS);
}

#[test]
#[ignore = "soak"]
fn recovery_by_hand_examples_work() {
    // The trial adds a supernode and a node.
    let mut reader = PageRunner::install_by_hand(Shape::ONE_CLUSTER.processes() + 2);
    reader.run_sections(OPERATE_BY_HAND, &REBUILDS);
    let Some(server) = S3Server::start() else { return };
    reader.replaced.push(("127.0.0.1:9000".to_owned(), server.address().to_owned()));
    reader.run_sections(OPERATE_BY_HAND, &RESTORES);
}

/// Maps each port prefix used in the pages (such as `700` for ports 7000 to 7009) to the prefix of a free block of ten
/// ports.
fn ports() -> [(&'static str, String); 3] {
    let first = own_ports(39).div_ceil(10);
    [("700", first), ("710", first + 1), ("720", first + 2)].map(|(page, own)| (page, own.to_string()))
}

#[test]
fn every_page_with_commands_is_run_or_says_why_not() {
    let known: BTreeSet<&str> = FOR_USERS
        .into_iter()
        .chain([BY_HAND, OPERATE_BY_HAND, CERTIFICATES])
        .chain([machines::RECOVERY, machines::ADD_CLUSTER])
        .chain([machines::NODES, machines::BACKUP, machines::SURVIVOR, machines::TRIAL, machines::LOST_SITE])
        .chain([
            QUICK_START,
            MOUNT,
            LINKS,
            KEY_VALUE,
            S3,
            WEBHOOKS,
            PYTHON,
            SALVAGE,
            LOST_CLUSTER,
            OVERLAY,
            ENCRYPTION,
            ERASURE,
            TIER,
            MINIO,
            TWO_SITES,
            ALERTS,
            container::PAGE,
            file_server::PAGE,
            machines::LINUX,
            machines::UNITS,
            projects::PAGE,
        ])
        .chain(NOT_RUN.map(|(page, _)| page))
        .collect();
    let all = DIRECTORIES.into_iter().flat_map(pages_in).map(|page| page.replace("./", ""));
    for page in all.filter(|page| !known.contains(page.as_str())) {
        assert!(blocks(&read(&page)).is_empty(), "{page} has commands: name it in tests/real/pages/mod.rs");
    }
    let sections = CHANGES.into_iter().chain(NEW_CLUSTER).chain(REBUILDS).chain(RESTORES);
    let rest = sections.fold(read(OPERATE_BY_HAND), |text, heading| without_section(&text, heading));
    assert!(blocks(&rest).is_empty(), "{OPERATE_BY_HAND} has a new section: name it in tests/real/pages/mod.rs");
    for (page, reason) in NOT_RUN {
        skip_unavailable(Unavailable::Operator, &format!("type the commands of {page} by hand: it {reason}"));
    }
}

#[test]
fn the_book_is_built() {
    let book = tempfile::tempdir().unwrap();
    let mut mdbook = std::process::Command::new("mdbook");
    let Ok(built) = mdbook.args(["build", "docs/book", "--dest-dir"]).arg(book.path()).current_dir(root()).output()
    else {
        return skip("mdbook is not installed; when it is, run: mdbook build docs/book");
    };
    assert!(built.status.success() && book.path().join("docs/install/linux.html").is_file(), "{built:?}");
}

/// A simulated reader who types the commands of pages.
struct PageRunner {
    shell: Shell,
    /// Substitutions applied to each command.
    replaced: Vec<(String, String)>,
}

impl PageRunner {
    fn new(servers: u32, replaced: &[(&str, String)]) -> Self {
        let replaced = replaced.iter().map(|(text, by)| ((*text).to_owned(), by.clone())).collect();
        Self { shell: Shell::open(servers), replaced }
    }

    /// Starts the installation of the page [`BY_HAND`], configured to accept files even if this machine's disk is over
    /// 90 % full.
    fn install_by_hand(servers: u32) -> Self {
        let mut reader = Self::new(servers, &ports());
        reader.shell.run("export DBFS__SUPERNODE__PLACEMENT__HIGH_WATER_PERCENT=100");
        reader.run_page(BY_HAND);
        reader
    }

    /// Runs the commands of `page`.
    ///
    /// # Panics
    /// The output or exit code of a command differs from the page.
    fn run_page(&mut self, page: &str) {
        self.run_text(page, &read(page));
    }

    fn run_sections(&mut self, page: &str, headings: &[&str]) {
        for heading in headings {
            self.run_text(page, section(&read(page), heading));
        }
    }

    /// Runs the commands in `text`, which is all or part of `page`.
    fn run_text(&mut self, page: &str, text: &str) {
        commands_to_run(page, text).into_iter().for_each(|command| self.run_command(page, command));
    }

    fn run_command(&mut self, page: &str, mut command: Command) {
        command.text = substitute(&command.text, &self.replaced);
        let mut attempt = || {
            let (printed, code) = self.shell.run(&command.text);
            println!("$ {}\n{printed}", command.text);
            if command.matches_output(&printed, code) { Ok(()) } else { Err(printed) }
        };
        if command.needs_wait() {
            until(&command.text, attempt);
        } else if let Err(printed) = attempt() {
            panic!("{page} shows a different result for: {}\n{}\nprinted:\n{printed}", command.text, command.shown);
        }
    }
}

/// Returns the output of a command that must succeed.
#[track_caller]
fn run(reader: &mut PageRunner, command: &str) -> String {
    let (printed, code) = reader.shell.run(command);
    assert_eq!(code, 0, "{command} printed:\n{printed}");
    printed
}

/// The commands in `text`, which is all or part of `page`. Reports those that it leaves out as skipped.
fn commands_to_run(page: &str, text: &str) -> Vec<Command> {
    let mut runnable = Vec::new();
    for block in blocks(text) {
        match block {
            Block::Run(commands) => {
                let (others, commands): (Vec<_>, Vec<_>) = commands.into_iter().partition(is_skipped);
                for command in others {
                    let step = format!("{page}: type this on a real server: {}", command.text);
                    skip_unavailable(Unavailable::Operator, &step);
                }
                runnable.extend(commands);
            }
            Block::Left(reason) => {
                skip_unavailable(Unavailable::Operator, &format!("{page}: type a block by hand: {reason}"))
            }
        }
    }
    runnable
}

/// Replaces in one pass, because a substituted port may contain the prefix of another one.
fn substitute(mut text: &str, replaced: &[(String, String)]) -> String {
    let mut result = String::new();
    while let Some((at, from, to)) =
        replaced.iter().filter_map(|(from, to)| Some((text.find(from)?, from, to))).min_by_key(|(at, ..)| *at)
    {
        result.extend([&text[..at], to]);
        text = &text[at + from.len()..];
    }
    result + text
}

#[test]
fn substituted_ports_are_not_substituted_again() {
    let replaced = [("700", "1710"), ("710", "1711")].map(|(from, to)| (from.to_owned(), to.to_owned()));
    assert_eq!(substitute("a:7001 b:7102", &replaced), "a:17101 b:17112");
}

fn is_skipped(command: &Command) -> bool {
    LEFT_OUT.iter().any(|start| command.text.starts_with(start))
}

pub(crate) fn read(page: &str) -> String {
    std::fs::read_to_string(root().join(page)).unwrap()
}

/// The pages in a directory, by name.
fn pages_in(directory: &str) -> Vec<String> {
    let entries = std::fs::read_dir(root().join(directory)).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut pages: Vec<String> =
        names.filter(|name| name.ends_with(".md")).map(|name| format!("{directory}/{name}")).collect();
    pages.sort();
    pages
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}
