//! Tests the JSON contract. With `--json`, every command prints only JSON, whether it succeeds or fails, and uses the
//! fields that `docs/reference/json.md` lists. A command without a row in `rows.rs` fails the test.

mod csi;
mod erasure;
mod hosts;
mod k8s;
mod meanings;
mod page;
mod relink;
mod rows;
mod tiers;
mod webhooks;

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::process::{Child, Stdio};

use dbfs_tests::{Installation, Ran, S3Server, Shape, interruptible, signal, skip, until};
use serde_json::Value;

use page::Page;

/// The smallest installation that survives the loss of a cluster, and in which a spare node can replace a drained
/// voter.
const SHAPE: Shape = Shape { supernodes: 1, clusters: 2, nodes: 4 };

struct Contract {
    page: Page,
    installation: Installation,
    /// All commands, named like their manual pages: `trash-list`.
    commands: BTreeSet<String>,
    succeeded: BTreeSet<String>,
    failed: BTreeSet<String>,
}

#[test]
fn every_command_prints_json_as_documented() {
    let mut contract = Contract::new(Installation::start_with_gateways(SHAPE, 1, &relink::SETTINGS));
    contract.write_files();
    for (section, arguments) in rows::SUCCESSES {
        contract.check_success(section, arguments);
    }
    let differences = contract.run(&["check", "--preserve", "TREE", "/admin/t"]).out;
    contract.page.check("check", &values(&differences)[0]);
    contract.change_disks();
    contract.mount();
    contract.watch();
    contract.read_changes();
    contract.check_webhooks();
    contract.check_doctor();
    contract.relink_users();
    for (arguments, path) in rows::FAILURES {
        contract.check_failure(arguments, path);
    }
    contract.serve("supernode", "supernode-1");
    contract.serve("chunkserver", "beta-1");
    contract.serve("gateway", "gateway-1");
    contract.serve_volumes();
    contract.start_and_stop();
    contract.check_demo();
    contract.check_server();
    contract.succeeded.extend(tiers::COMMANDS.map(str::to_owned));
    contract.succeeded.extend(k8s::COMMANDS.map(str::to_owned));
    assert_eq!(contract.succeeded, contract.commands, "every command succeeds once");
    assert_eq!(contract.failed, contract.commands, "every command fails once");
}

/// All commands that need no further subcommand, named like their manual pages.
fn commands(installation: &Installation) -> BTreeSet<String> {
    let pages = installation.scratch().join("man1");
    installation.run(["man", pages.to_str().unwrap()]).ok();
    let names = std::fs::read_dir(&pages).unwrap();
    let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let all: BTreeSet<String> =
        names.filter_map(|name| Some(name.strip_prefix("dbfs-")?.strip_suffix(".1")?.to_owned())).collect();
    let has_below = |name: &String| all.iter().any(|other| other.starts_with(&format!("{name}-")));
    // `share` is a command by itself, and `cluster add-voter` is not below `cluster add`.
    all.iter().filter(|name| ["share", "cluster-add"].contains(&name.as_str()) || !has_below(name)).cloned().collect()
}

/// Parses one document, or one object per line.
#[track_caller]
fn values(text: &str) -> Vec<Value> {
    let stream = serde_json::Deserializer::from_str(text).into_iter::<Value>();
    stream.map(|value| value.unwrap_or_else(|error| panic!("{error}: {text}"))).collect()
}

impl Contract {
    fn new(installation: Installation) -> Self {
        Self {
            commands: commands(&installation),
            page: Page::read(),
            installation,
            succeeded: BTreeSet::new(),
            failed: BTreeSet::new(),
        }
    }

    fn write_files(&self) {
        let at = |name: &str| self.installation.scratch().join(name);
        std::fs::write(at("FILE"), b"12345").unwrap();
        let user = "{name: ann, password_file: ann.password, generate_password: true, quota: 1GiB, enabled: false}";
        let buckets = "[{name: ann, copies: 3}, {name: lab, owner: ann, clusters: 2, quota: 1GiB, audit_reads: true}]";
        let sharing = "groups: [{name: lab, members: [bob]}]\n\
            grants: [{path: /lab, group: lab, rights: [read]}, {path: /lab, everyone: true, rights: [read]}]\n\
            keys: [{id: lab-key, user: bob, secret_env: KEY_SECRET}]";
        std::fs::write(at("USERS"), format!("users: [{user}]\nbuckets: {buckets}\n{sharing}\n")).unwrap();
        std::fs::create_dir(at("TREE")).unwrap();
        std::fs::write(at("TREE/a"), b"1").unwrap();
        std::os::unix::fs::symlink("a", at("TREE/link")).unwrap();
    }

    /// Expands a placeholder in a row's arguments. A word in capitals becomes a local file path, `@` becomes the
    /// address of a supernode, `@data` becomes the installation's directory, `@ca` that of its CA, `@key` the id of an
    /// access key, `@share` that of a share link, `@version` an earlier version, and `#` the fingerprint of the CA.
    fn expand_placeholder(&self, word: &str) -> String {
        let first = word.split('/').next().unwrap_or_default();
        if first.len() > 1 && first.chars().all(|c| c.is_ascii_uppercase()) {
            return self.local(word);
        }
        match word {
            "@data" => self.installation.data().display().to_string(),
            "@ca" => self.installation.data().join("ca").display().to_string(),
            "@key" => values(&self.run(&["key", "list"]).ok().out)[0]["access_key_id"].as_str().unwrap().to_owned(),
            "@version" => values(&self.run(&["versions", "list", "/past"]).ok().out)[1]["version"].to_string(),
            "@share" => values(&self.run(&["share", "list"]).ok().out)[0]["id"].as_str().unwrap().to_owned(),
            "@" => {
                let status = self.installation.status().unwrap();
                status["names"]["leader_control"].as_str().unwrap().to_owned()
            }
            "#" => {
                let ca = self.installation.data().join("ca/ca.pem");
                self.installation.run(["cert", "fingerprint", ca.to_str().unwrap()]).ok().out.trim().to_owned()
            }
            other => other.to_owned(),
        }
    }

    fn local(&self, name: &str) -> String {
        self.installation.scratch().join(name).display().to_string()
    }

    fn run(&self, arguments: &[&str]) -> Ran {
        let mut command = self.installation.command();
        command
            .arg("--json")
            .args(arguments.iter().map(|word| self.expand_placeholder(word)))
            .env("KEY_SECRET", "good-enough-for-anybody")
            .env("DBFS_NEW_PASSWORD", "good enough for anybody");
        if arguments.contains(&"--profile") || arguments.contains(&"login") {
            // Another user, with separate profiles.
            command.env("XDG_CONFIG_HOME", self.local("bob")).env("DBFS_PASSWORD", "good enough for anybody");
        }
        if arguments.first() == Some(&"import") {
            command.env("AWS_ACCESS_KEY_ID", S3Server::KEY_ID).env("AWS_SECRET_ACCESS_KEY", S3Server::SECRET);
        }
        if arguments.contains(&"restore-keys") {
            let password = std::fs::read_to_string(self.installation.data().join("admin.password")).unwrap();
            command.env("DBFS_USER", "admin").env("DBFS_PASSWORD", password).env("DBFS_CSI_KEY_SEED", rows::KEY);
        }
        Ran::from(command.output().unwrap())
    }

    /// The name of the command in `arguments`.
    fn command_of(&self, arguments: &[&str]) -> String {
        let found =
            (1..=arguments.len()).map(|words| arguments[..words].join("-")).rfind(|name| self.commands.contains(name));
        found.unwrap_or_else(|| panic!("there is no command {arguments:?}"))
    }

    /// Checks that stderr has only failures and notes.
    #[track_caller]
    fn check_stderr(&self, err: &str) -> Vec<Value> {
        let values = values(err);
        for value in &values {
            let is_failure = value.get("code").is_some();
            self.page.check(if is_failure { "failure" } else { "note" }, value);
        }
        values
    }

    #[track_caller]
    fn check_success(&mut self, section: &str, arguments: &[&str]) {
        let ran = self.run(arguments).ok();
        self.check_stderr(&ran.err);
        self.succeeded.insert(self.command_of(arguments));
        if section == "bytes" {
            assert_eq!(ran.out, "12345", "{arguments:?}");
            return;
        }
        let printed = values(&ran.out);
        assert!(!printed.is_empty(), "{arguments:?} printed nothing");
        let summary = if matches!(section, "sync" | "check" | "import" | "heal write-off") {
            &format!("{section} summary")
        } else {
            "summary"
        };
        for value in &printed {
            let is_summary = value.get("summary").is_some();
            self.page.check(if is_summary { summary } else { section }, value);
        }
    }

    #[track_caller]
    fn check_failure(&mut self, arguments: &[&str], path: &str) {
        let ran = self.run(arguments);
        assert_ne!(ran.code, 0, "{arguments:?}: {}", ran.out);
        assert_eq!(ran.out, "", "{arguments:?}");
        let said = self.check_stderr(&ran.err);
        let failure = said.last().unwrap_or_else(|| panic!("{arguments:?} says nothing"));
        self.page.check("failure", failure);
        assert_eq!(failure["exit"].as_i64(), Some(ran.code.into()), "{arguments:?}: {failure}");
        assert_eq!(failure["path"], self.expand_placeholder(path), "{arguments:?}: {failure}");
        self.failed.insert(self.command_of(arguments));
    }

    /// `doctor` prints its findings and then fails, because this installation has reduced durability.
    fn check_doctor(&mut self) {
        let ran = self.run(&["doctor"]);
        assert_eq!(ran.code, 1, "{}", ran.out);
        self.page.check("doctor", &serde_json::from_str(&ran.out).unwrap());
        assert_eq!(self.check_stderr(&ran.err).last().unwrap()["code"], "E_PROBLEMS");
        self.succeeded.insert("doctor".to_owned());
    }

    fn change_disks(&mut self) {
        let config = self.installation.data().join("beta-2/config.yaml").display().to_string();
        self.check_success("node disk add", &["node", "disk", "add", "DISK", "--config", &config]);
        self.check_success("node disk add", &["node", "disk", "remove", "-n", "DISK", "--config", &config]);
        // A configuration whose disk is an empty directory.
        let text = std::fs::read_to_string(&config).unwrap().replace(&self.local("DISK"), &self.local("EMPTY"));
        std::fs::write(self.local("CONFIG"), text).unwrap();
        self.check_success("node disk add", &["node", "disk", "replace", "-n", "EMPTY", "--config", "CONFIG"]);
    }

    fn mount(&mut self) {
        if std::fs::File::options().read(true).write(true).open("/dev/fuse").is_err() {
            skip("/dev/fuse is unavailable; run this test as a user who can mount FUSE file systems");
            return self
                .succeeded
                .extend(["mount", "unmount", "call-log", "lease-list", "lease-break"].map(str::to_owned));
        }
        std::fs::create_dir(self.local("MOUNTED")).unwrap();
        let mounted = self.run(&["mount", "/admin/t", "MOUNTED", "--detach"]).ok();
        let id = values(&mounted.out)[0]["id"].as_str().unwrap().to_owned();
        self.run(&["call-log", "MOUNTED", "on"]);
        std::fs::metadata(format!("{}/absent", self.local("MOUNTED"))).ok();
        // The output is checked only after the unmount, so that a failed check leaves no mount behind.
        let rows: [(&str, &[&str]); 8] = [
            ("call-log", &["call-log", "MOUNTED", "off", "-n"]),
            ("call-log", &["call-log", "MOUNTED", "off"]),
            ("call-log", &["call-log", "MOUNTED", "show"]),
            ("lease list", &["lease", "list"]),
            ("status", &["status"]),
            ("lease --dry-run", &["lease", "break", "-n", &id]),
            ("lease break", &["lease", "break", "--yes", &id]),
            ("unmount", &["unmount", "MOUNTED"]),
        ];
        let results = rows.map(|(section, arguments)| (section, arguments, self.run(arguments)));
        for (section, arguments, ran) in results.into_iter().chain([("mount", ["mount"].as_slice(), mounted)]) {
            let ran = ran.ok();
            self.check_stderr(&ran.err);
            self.page.check(section, &values(&ran.out)[0]);
            self.succeeded.insert(self.command_of(arguments));
        }
    }

    fn read_changes(&mut self) {
        self.run(&["bucket", "create", "feed", "--changes", "on", "--versioning", "on"]).ok();
        let start = self.run(&["watch", "/feed", "--print-cursor"]).ok().json();
        self.page.check("watch checkpoint", &start);
        self.run(&["cp", "/admin/t/a", "/feed/a"]).ok();
        self.run(&["mv", "/feed/a", "/feed/b"]).ok();
        self.check_success("watch", &["watch", "/feed", "--once", "--cursor", start["cursor"].as_str().unwrap()]);
        self.run(&["bucket", "delete", "--force", "--yes", "feed"]).ok();
    }

    /// `status --watch` prints until it is interrupted.
    fn watch(&self) {
        let mut command = self.installation.command();
        let mut command = interruptible(command.args(["status", "--watch", "--json"]));
        let mut watching = command.spawn().unwrap();
        let mut out = BufReader::new(watching.stdout.take().unwrap());
        for _ in 0..2 {
            let mut line = String::new();
            out.read_line(&mut line).unwrap();
            self.page.check("status", &serde_json::from_str(&line).unwrap());
        }
        signal(watching.id(), "INT");
        let said = self.wait_for_exit(watching, 130);
        assert_eq!(said.last().unwrap()["code"], "E_INTERRUPTED");
    }

    /// Waits for a process to exit, and returns its stderr.
    fn wait_for_exit(&self, process: Child, code: i32) -> Vec<Value> {
        let ran = Ran::from(process.wait_with_output().unwrap());
        assert_eq!((ran.code, ran.out.as_str()), (code, ""), "{}", ran.err);
        self.check_stderr(&ran.err)
    }

    /// Checks that a server prints only its log.
    fn serve(&mut self, role: &str, name: &str) {
        self.installation.process(name).kill();
        let config = self.installation.data().join(name).join("config.yaml");
        let mut command = self.installation.command();
        command.args(["--json", role, "--lifeline", "--config"]).arg(config);
        // `--lifeline` makes the server exit with this test, even if the test panics.
        let process = command.stdin(Stdio::piped()).spawn().unwrap();
        let probes = self.installation.process(name).metrics.clone();
        until(&format!("{name} to serve"), || {
            TcpStream::connect(&probes).ok()?;
            (self.installation.probe(name, "/readyz") == 200).then_some(())
        });
        signal(process.id(), "TERM");
        let said = self.wait_for_exit(process, 0);
        assert!(said.iter().any(|value| value.get("log").is_some()), "{said:?}");
        self.succeeded.insert(role.to_owned());
        self.installation.start_missing();
    }

    fn start_and_stop(&mut self) {
        let data = self.installation.data().display().to_string();
        let backups = format!("{data}/backups");
        self.check_success("backup create", &["backup", "create", &backups]);
        self.check_success("backup list", &["backup", "list"]);
        self.check_success("backup test", &["backup", "test", &backups]);
        self.check_success("findings", &["backup", "report"]);
        self.check_success("backup confirm", &["backup", "confirm", "--yes"]);
        self.installation.process("beta-1").kill();
        let config = format!("{data}/beta-1/config.yaml");
        until("the node to count as stopped", || {
            let ran = self.run(&["node", "accept-key", "beta-1", rows::KEY]);
            (ran.code == 0).then_some(())
        });
        self.check_success("node drain", &["node", "accept-key", "beta-1", rows::KEY]);
        self.check_success("node reset", &["node", "reset", "--keep-chunks", "-n", "--config", &config]);
        self.check_success("up", &["up", "--detach", "--data", &data]);
        self.check_success("up", &["up", "--detach", "--data", &data]);
        // The process was restarted, so read its new id.
        self.installation.processes.clear();
        self.installation.adopt();
        self.check_success("node drain", &["node", "drain", "--wait", "alpha-1"]);
        self.check_success("node drain", &["node", "decommission", "--yes", "alpha-1"]);
        for name in ["beta-1", "beta-2", "beta-3", "beta-4"] {
            self.installation.process(name).kill();
        }
        self.check_success("node recover", &["node", "recover", "-n", "--config", &config]);
        self.check_success("backup restore", &["backup", "restore", &backups, "-n", "--force", "--config", &config]);
        // A cluster counts as lost once it has not reported for a while.
        until("the cluster to be retired", || {
            let ran = self.run(&["cluster", "retire", "--yes", "beta"]);
            self.check_stderr(&ran.err);
            let printed = values(&ran.out);
            printed.iter().for_each(|value| self.page.check("cluster retire", value));
            (ran.code == 0).then_some(())
        });
        self.succeeded.insert("cluster-retire".to_owned());
        // With one cluster left, this file cannot be replicated and stays in the backlog.
        self.check_success("upload", &["upload", "FILE", "/lab/f"]);
        self.check_success("replication status", &["replication", "status", "--files"]);
        let refused = self.run(&["upload", "FILE", "/docs/f"]);
        assert!(refused.code == 5 && refused.err.contains("E_NOT_ENOUGH_CLUSTERS"), "a sync upload: {}", refused.err);
        self.check_success("down", &["down", "--data", &data]);
        self.installation.processes.clear();
        crate::upgrade::unpack(&crate::upgrade::fixtures().join("0.1.0.tar.gz"), self.local("OLD").as_ref());
        self.check_success("salvage", &["salvage", "OLD", "--to", "SALVAGED"]);
        self.check_success("down", &["down", "--purge", "--yes", "--data", &data]);
    }

    /// `dbfs server` starts its own installation. Its ports are fixed, so it gets its own loopback address.
    fn check_server(&mut self) {
        let [high, low] = dbfs_tests::own_ports(1).to_be_bytes();
        let address = format!("127.71.{high}.{low}");
        self.check_success("server --prepare", &["server", "--prepare", "--address", &address, "--first-port", "6001"]);
        let mut command = self.installation.command();
        let server = dbfs_tests::Foreground(command.arg("server").spawn().unwrap());
        dbfs_tests::until("the server", || self.run(&["server", "--check"]).code == 0);
        self.check_success("server", &["server", "--check"]);
        self.check_success("config set", &["config", "set", "log.filter", "warn", "--profile=server"]);
        let status = self.run(&["status", "--profile=server"]).json();
        let host = status["machines"][0]["name"].as_str().unwrap();
        let set = ["node", "set", "--host", host, "--roles", "supernode,chunkserver,gateway", "--profile=server"];
        self.check_success("node set", &set);
        let id = self.run(&["invite", "--profile=server"]).json()["id"].as_str().unwrap().to_owned();
        self.check_success("invite --withdraw", &["invite", "--withdraw", &id, "--profile=server"]);
        drop(server);
    }

    /// `dbfs demo` starts its own installation.
    fn check_demo(&mut self) {
        self.check_success("demo", &["demo", "--size", "64MiB"]);
    }
}
