//! Runs the pages that install and operate the package, on machines simulated by namespaces (`machines.sh`). Each
//! machine installs the package of this build and runs the commands of the package's systemd units.

use dbfs_tests::{Shape, Unavailable, dbfs_binary, skip, skip_unavailable};

use super::page::{Command, runnable_blocks};
use super::shell::Shell;
use super::{PageRunner, commands_to_run, read, root};

pub(super) const LINUX: &str = "docs/install/linux.md";
pub(super) const UNITS: &str = "docs/install/systemd-units.md";
pub(super) const NODES: &str = "docs/operate/nodes-and-disks.md";
pub(super) const RECOVERY: &str = "docs/operate/recovery.md";
pub(super) const ADD_CLUSTER: &str = "docs/operate/add-cluster.md";
pub(super) const BACKUP: &str = "docs/operate/backup.md";
pub(super) const SURVIVOR: &str = "docs/operate/recover-one-survivor.md";
pub(super) const TRIAL: &str = "docs/operate/trial-restore.md";
pub(super) const LOST_SITE: &str = "docs/operate/lost-site.md";

/// A command prefix that creates new namespaces. All processes in the namespaces exit when the command exits.
const ISOLATED: [&str; 6] = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"];
const PROGRAMS: &str = "ip nsenter setpriv hostname dpkg dpkg-shlibdeps strip systemd-sysusers systemd-tmpfiles";
/// The client load during the rolling restart. It must never fail.
const LOAD: &str = "dbfs upload holiday.mp4 /admin/load.mp4 && dbfs cat /admin/load.mp4 | cmp - holiday.mp4";

#[test]
fn one_command_per_machine_installs_three_machines() {
    // The first machine runs seven processes until the third has joined.
    let Some(mut site) = Site::create(LINUX, 15) else { return };
    let [install, first, invite, join, status, store] = site.blocks();
    for n in 1..=3 {
        site.run(&format!("create_machine {n}"));
        site.run_block_on(n, &install);
    }
    site.refuse(1, "sudo -u dbfs dbfs server --service", "error[E_DENIED]: only root ...");
    site.refuse(1, "DBFS__LOG__LEVEL=debug dbfs server --service", "error[E_USAGE]: DBFS__LOG__LEVEL is set, ...");
    site.refuse(1, "dbfs server --service --config /tmp/dbfs.yaml", "error[E_USAGE]: ... hides /tmp ...");
    site.run("export DBFS_BUCKETS=first");
    site.run_block_on(1, &first);
    site.run("unset DBFS_BUCKETS");
    site.run(&on_machine(1, "dbfs ls /first"));
    for n in 2..=3 {
        site.run_block_on(1, &invite);
        site.run_block_on(n, &join);
    }
    site.run_block_on(1, &status);
    site.run("cp $MACHINES/1/var/lib/dbfs/server/{ca.pem,admin.password} .");
    site.run_block(&store, str::to_owned);

    // The user dbfs cannot reach this disk. That shows only after the service has stopped.
    site.refuse(3, "mkdir -m 700 /srv/private; dbfs server --service --disk /srv/private/disk", "error[... denied ...");
    site.wait_for(&on_machine(3, "dbfs server --check --data /var/lib/dbfs/server"), "");
    site.run(&on_machine(3, "umask 077; dbfs server --service --disk /srv/more/disk3"));
    site.wait_for("dbfs status", "... machine3-disk-3 live ...");
    site.run("test $(ls $MACHINES/3/etc/systemd/system/dbfs-server.service.d | wc -l) = 3");
    site.read_back("holiday.mp4");

    site.refuse(2, "dbfs server --disk /srv/dbfs/disk3", "error[E_EXISTS]: this machine's server is the service ...");
    // After a reinstallation, the disks belong to another user id, and the data directory is gone.
    site.run(&on_machine(2, "systemctl stop dbfs-server.service"));
    site.run(&on_machine(2, "rm -r /var/lib/dbfs/server/*; chown -R 1234 /srv/dbfs/disk?"));
    site.refuse(2, "dbfs server --service", "error[E_EXISTS]: /srv/dbfs/disk... no --disk is given ...");
    site.run(&on_machine(2, "dbfs server --service --disk /srv/dbfs/disk1"));
    site.wait_for("dbfs status", "healthy ... machine2-disk-2 live ...");

    // This page shares the installation, because another one would cost more than its commands.
    site.machines = vec![1, 2, 3];
    site.run_page(NODES);
}

/// Also switches one machine off, and does a rolling restart under load.
#[test]
#[ignore = "soak"]
fn the_package_serves_from_three_machines_and_from_one() {
    let Some(mut site) = Site::create(UNITS, Shape::ONE_CLUSTER.processes()) else { return };
    let [install, identities, copy, configure, start, store, renew, start_alone, store_alone] = site.blocks();

    site.run_block(&identities, str::to_owned);
    for n in 1..=3 {
        site.run(&format!("create_machine {n}"));
        site.run_block_on(n, &install);
        site.run_block(&copy, |text| text.replace("host1", &format!("host{n}")).replace(".0.1", &format!(".0.{n}")));
        site.run_block_on(n, &configure);
    }
    (1..=3).for_each(|n| site.run_block_on(n, &start));
    site.run_block(&store, str::to_owned);
    // Simulate a login from before the other supernodes joined. The next command discovers those supernodes.
    site.run(r#"sed -zi 's/"supernodes": \[[^]]*]/"supernodes": ["10.0.0.1:7001"]/' "${XDG_CONFIG_HOME:-$HOME/.config}/dbfs/profiles.json""#);
    site.run_doctor();

    // Machine 1 founded both groups, and is the only machine whose address was given at login.
    site.run("switch_off 1");
    site.wait_for("dbfs upload holiday.mp4 /admin/second.mp4", "");
    site.read_back("holiday.mp4");
    site.run("switch_on 1");
    site.wait_for("dbfs status", "healthy ...");

    site.run_block(&renew, str::to_owned);
    site.run(&format!("(until [ -e stop ]; do {LOAD} || exit; done) > load.log 2>&1 & load=$!"));
    for n in 1..=3 {
        site.run(&on_machine(n, &format!("systemctl restart dbfs-supernode@s{n} dbfs-chunkserver@a{n}")));
        site.read_back("second.mp4");
        site.wait_for("dbfs status", "healthy ...");
    }
    site.run("touch stop; wait $load || { tail load.log; false; }");
    site.wait_for("dbfs doctor", "");
    site.run("switch_off 1 && switch_off 2 && switch_off 3 && create_machine 4");
    for block in [install, start_alone, store_alone] {
        site.run_block_on(4, &block);
    }
}

#[test]
#[ignore = "soak"]
fn recovery_and_backup_examples_work() {
    let Some(mut site) = Site::create(LINUX, 13) else { return };
    site.install(2);
    // The arbiter leaves once the second machine has joined. It would survive the loss of the disks' metadata.
    site.wait_for("test ! -e $MACHINES/1/var/lib/dbfs/server/machine1-arbiter", "");
    site.wait_for("dbfs status", "healthy ...");
    site.run_page(BACKUP);
    // The page switches the first machine off.
    site.machines = vec![2];
    site.run_page(SURVIVOR);
}

#[test]
#[ignore = "soak"]
fn node_reset_and_add_cluster_examples_work() {
    // The page adds a machine for the new cluster, and one with only a supernode.
    let Some(mut site) = Site::create(LINUX, 18) else { return };
    site.install(3);
    // The cluster must keep its majority while the page stops the first machine.
    site.wait_for("dbfs status", "healthy ... may fail: any one machine ...");
    site.run_page(RECOVERY);
    site.run_page(ADD_CLUSTER);
    site.wait_for("dbfs node ls beta", "... machine4-disk-2 ... live ...");
}

#[test]
#[ignore = "soak"]
fn trial_restore_and_lost_site_examples_work() {
    if std::process::Command::new("minio").arg("--version").output().is_err() {
        return skip("the tests of tiers need `minio`, for example from the conda-forge package minio-server");
    }
    // The trial adds three processes.
    let Some(mut site) = Site::create(LINUX, 10) else { return };
    site.run("start_s3_server");
    site.install(1);
    site.wait_for("is_s3_server_ready", "");
    site.run_page(TRIAL);
    // The page switches the first machine off.
    site.machines = vec![site.add_machine()];
    site.run_page(LOST_SITE);
}

fn can_create_machines() -> bool {
    let probe = format!(
        "PATH=$PATH:/usr/sbin:/sbin; hash {PROGRAMS}; setpriv --reuid 999 --regid 999 --clear-groups true; \
         ip link add name switch type bridge; ip link add name port type veth"
    );
    let probed = std::process::Command::new(ISOLATED[0]).args(&ISOLATED[1..]).args(["bash", "-ec", &probe]).output();
    probed.is_ok_and(|probed| probed.status.success())
}

/// The command that runs `text` on machine `n`.
fn on_machine(n: u32, text: &str) -> String {
    format!("on {n} '{}'", text.replace('\'', r"'\''"))
}

/// The machines, and the operator's shell in their network.
struct Site {
    page: &'static str,
    reader: PageRunner,
    /// The machines on which [`Site::run_page`] runs commands, the oldest first.
    machines: Vec<u32>,
}

impl Site {
    /// Creates the network, a file to store and the package of the binary under test. `None` if the test is skipped.
    fn create(page: &'static str, servers: u32) -> Option<Self> {
        if !can_create_machines() {
            skip(&format!(
                "{page} needs root, network namespaces and these programs: {PROGRAMS}; with them, run: \
                 cargo test -p dbfs --test real pages::machines -- --include-ignored"
            ));
            return None;
        }
        skip_unavailable(
            Unavailable::RunningSystemd,
            &format!("{page}: systemd does not run here, so the servers run without its sandbox and its journal"),
        );
        let replaced = vec![("amd64".to_owned(), "*".to_owned())];
        let reader = PageRunner { shell: Shell::open_in(&ISOLATED, servers), replaced };
        let mut site = Self { page, reader, machines: Vec::new() };
        let root = root().display().to_string();
        let program = dbfs_binary().display().to_string();
        site.run(&format!("umask 022 && . '{root}/tests/real/pages/machines.sh' && create_network"));
        site.run("head -c 1000000 /dev/urandom > holiday.mp4");
        site.run(&format!("DPKG_DEB_COMPRESSOR_TYPE=none '{root}/packaging/deb/build' '{program}' $PWD"));
        Some(site)
    }

    /// Installs `count` machines as [`LINUX`] does, and logs the operator's shell in.
    fn install(&mut self, count: u32) {
        let [_, first, invite, join, _, store] = runnable_blocks(&read(LINUX));
        self.add_machine();
        self.run_block_on(1, &first);
        for _ in 1..count {
            self.run_block_on(1, &invite);
            let n = self.add_machine();
            self.run_block_on(n, &join);
        }
        self.run("cp $MACHINES/1/var/lib/dbfs/server/{ca.pem,admin.password} .");
        self.run_block(&store, str::to_owned);
    }

    /// Creates a machine that has the package, and returns its number.
    fn add_machine(&mut self) -> u32 {
        let [install, ..] = runnable_blocks::<6>(&read(LINUX));
        let n = self.machines.last().map_or(1, |last| last + 1);
        self.run(&format!("create_machine {n}"));
        self.run_block_on(n, &install);
        self.machines.push(n);
        n
    }

    /// Runs a page for operators. A command with `sudo` runs on the machines that its comment names, or else on the
    /// oldest one. Other commands run in the operator's shell.
    fn run_page(&mut self, page: &str) {
        for command in commands_to_run(page, &read(page)) {
            let machines = match &command.text {
                text if !text.contains("sudo ") => {
                    self.reader.run_command(page, command);
                    continue;
                }
                text if text.contains("# on every machine") => self.machines.clone(),
                text if text.contains("# on every other machine") => self.machines[1..].to_vec(),
                text if text.contains("# on the new machine") => vec![self.add_machine()],
                _ => vec![self.machines[0]],
            };
            for n in machines {
                self.reader.run_command(page, Command { text: on_machine(n, &command.text), ..command.clone() });
            }
        }
    }

    fn blocks<const COUNT: usize>(&self) -> [Vec<Command>; COUNT] {
        runnable_blocks(&read(self.page))
    }

    /// Runs a command on machine `n` that must fail and print `shown`.
    fn refuse(&mut self, n: u32, text: &str, shown: &str) {
        self.reader.run_command(self.page, Command { text: on_machine(n, text), shown: shown.to_owned() });
    }

    fn run(&mut self, text: &str) {
        self.reader.run_command(self.page, Command::silent(text.to_owned()));
    }

    /// Repeats a command until it succeeds and prints `shown`.
    fn wait_for(&mut self, text: &str, shown: &str) {
        self.reader
            .run_command(self.page, Command { text: format!("{text} # after a few seconds"), shown: shown.to_owned() });
    }

    fn run_block(&mut self, block: &[Command], adapt: impl Fn(&str) -> String) {
        for command in block.iter().filter(|command| !command.text.starts_with("journalctl")) {
            self.reader.run_command(self.page, Command { text: adapt(&command.text), shown: command.shown.clone() });
        }
    }

    /// Takes the commands that the page shows for the first machine, and runs them on machine `n`.
    fn run_block_on(&mut self, n: u32, block: &[Command]) {
        let renumber = |text: String, stem| text.replace(&format!("{stem}1"), &format!("{stem}{n}"));
        self.run_block(block, |text| {
            on_machine(n, &["\nn=", "/a", "@a", "@s", "@g"].into_iter().fold(text.to_owned(), renumber))
        });
    }

    fn read_back(&mut self, name: &str) {
        self.wait_for(&format!("dbfs download /admin/{name} copy"), "");
        self.run("cmp copy holiday.mp4 && rm copy");
    }

    fn run_doctor(&mut self) {
        let shown = "... are on different ... run version ... their highest feature level: ... clocks of the servers are within ...";
        self.wait_for("dbfs doctor", shown);
        self.wait_for("dbfs status", "... g1 live ... g2 live ... g3 live ...");
        for server in ["s1", "a1"] {
            let check = on_machine(1, &format!("sudo -u dbfs dbfs doctor --config /etc/dbfs/{server}.yaml"));
            self.wait_for(&check, "... is in use, and the server runs ...");
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let mut tail = std::process::Command::new("sh");
            tail.args(["-c", "tail -n 30 machines/*/units/*.log machines/*/var/lib/dbfs/server/logs/*"])
                .current_dir(self.reader.shell.home());
            println!("{}", String::from_utf8_lossy(&tail.output().map(|ran| ran.stdout).unwrap_or_default()));
        }
    }
}
