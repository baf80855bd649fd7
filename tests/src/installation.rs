//! A whole installation of real processes.
//!
//! `dbfs up --detach` creates the installation in a temporary directory, with its own ports. Dropping an
//! [`Installation`] kills every process and deletes every file, whatever state the test left them in.

use std::ffi::{OsStr, OsString};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::binary::dbfs_binary;
use crate::budget::{Reservation, reserve};
use crate::cleanup::Cleanup;
use crate::ports::own_ports;
use crate::process::{Process, Role, signal};
use crate::tier::count_installation;
use crate::wait::{transient, until};

/// The number of final lines of each log that a failed test prints.
const LOG_LINES: usize = 40;

/// The installation's directory, inside the temporary one.
const DATA: &str = "installation";

/// The ports reserved for one installation.
const PORTS_MAX: u32 = 64;

/// How many supernodes, clusters and nodes per cluster an installation has.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub supernodes: u32,
    pub clusters: u32,
    pub nodes: u32,
}

impl Shape {
    /// Three supernodes and two clusters of three nodes: the default of `dbfs up`.
    pub const FULL: Shape = Shape { supernodes: 3, clusters: 2, nodes: 3 };
    /// Three supernodes and one cluster of three nodes.
    pub const ONE_CLUSTER: Shape = Shape { supernodes: 3, clusters: 1, nodes: 3 };
    /// One supernode and one node.
    pub const SMALLEST: Shape = Shape { supernodes: 1, clusters: 1, nodes: 1 };

    /// The total number of server processes.
    pub const fn processes(self) -> u32 {
        self.supernodes + self.clusters * self.nodes
    }
}

/// The output and the exit code of a command.
#[derive(Debug)]
pub struct Ran {
    /// The exit code; -1 if a signal ended the command.
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Ran {
    /// Runs `command` to its end.
    ///
    /// # Panics
    /// The command cannot be started.
    #[track_caller]
    pub fn of(command: &mut Command) -> Self {
        Self::from(command.output().expect("the command starts"))
    }

    /// # Panics
    /// The command did not exit with 0. The message contains its output.
    #[track_caller]
    pub fn ok(self) -> Self {
        assert_eq!(self.code, 0, "stdout: {}\nstderr: {}", self.out, self.err);
        self
    }

    /// # Panics
    /// The command did not exit with `code`, or stderr does not contain `text`.
    #[track_caller]
    pub fn fails(self, code: i32, text: &str) -> Self {
        assert!(self.code == code && self.err.contains(text), "expected status {code} and '{text}': {self:?}");
        self
    }

    /// Like [`Ran::fails`], for any exit code but 0.
    #[track_caller]
    pub fn refuses(self, text: &str) -> Self {
        assert!(self.code != 0 && self.err.contains(text), "expected a failure with '{text}': {self:?}");
        self
    }

    /// Parses stdout as one JSON document per line.
    ///
    /// # Panics
    /// A line is not valid JSON.
    pub fn rows(&self) -> Vec<Value> {
        let parse = |line: &str| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        self.out.lines().map(parse).collect()
    }

    /// Parses stdout as one JSON document.
    ///
    /// # Panics
    /// Stdout is not valid JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {}\n{}", self.out, self.err))
    }
}

impl From<Output> for Ran {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// Runs commands with the profile of an installation.
#[derive(Clone, Debug)]
pub struct Caller {
    home: PathBuf,
    program: PathBuf,
}

impl Caller {
    /// Runs this build with the profiles below `home`.
    pub fn new(home: &Path) -> Self {
        Self { home: home.to_owned(), program: dbfs_binary() }
    }

    /// Uses another build of the command.
    #[must_use]
    pub fn with_program(self, program: &Path) -> Self {
        Self { program: program.to_owned(), ..self }
    }

    /// Runs a command against the installation.
    ///
    /// # Panics
    /// The command cannot be started.
    pub fn run<I, S>(&self, arguments: I) -> Ran
    where
        I: IntoIterator<Item = S>,
        S: AsRef<OsStr>,
    {
        Ran::of(self.command().args(arguments))
    }

    /// The command with the installation's profile.
    pub fn command(&self) -> Command {
        self.command_of(&self.program)
    }

    fn command_of(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env("XDG_CONFIG_HOME", self.home.join("config"));
        command.env("XDG_DATA_HOME", self.home.join("share"));
        command.env("XDG_STATE_HOME", self.home.join("state"));
        command.env_remove("DBFS_FAIL_POINTS");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }
}

/// A running installation. Dropping it kills every process and deletes every file.
pub struct Installation {
    directory: TempDir,
    /// All processes, supernodes first.
    pub processes: Vec<Process>,
    /// Environment variables that every process gets whenever it starts.
    environment: Vec<(String, String)>,
    _reservation: Reservation<'static>,
    _cleanup: Cleanup,
}

impl Installation {
    /// Starts an installation without gateways and waits until all of its processes are ready.
    pub fn start(shape: Shape) -> Self {
        Self::start_with(shape, &[])
    }

    /// Like [`Installation::start`], with configuration overrides for every process (`DBFS__...` variables).
    ///
    /// # Panics
    /// The installation does not start.
    pub fn start_with(shape: Shape, environment: &[(&str, &str)]) -> Self {
        Self::start_with_gateways(shape, 0, environment)
    }

    /// Like [`Installation::start_with`], with `count` gateways: `gateway-1` and so on.
    ///
    /// # Panics
    /// The installation does not start.
    pub fn start_with_gateways(shape: Shape, count: u32, environment: &[(&str, &str)]) -> Self {
        count_installation();
        Self::start_shared(shape, count, environment)
    }

    /// Like [`Installation::start_with_gateways`], for an installation that many tests use at once. How often it starts
    /// depends on their timing, so it does not count toward the limit of the first tier.
    ///
    /// # Panics
    /// The installation does not start.
    pub fn start_shared(shape: Shape, count: u32, environment: &[(&str, &str)]) -> Self {
        let mut installation = Self::prepare(shape.processes() + count, environment);
        let mut up = installation.command();
        up.args(installation.up_arguments(shape)).envs(environment.iter().copied());
        installation.launch(up.args(["--gateways", &count.to_string()]));
        installation
    }

    /// The URL of a gateway, without a trailing slash. Index 0 is `gateway-1`.
    ///
    /// # Panics
    /// There is no such gateway.
    pub fn gateway_url(&self, index: usize) -> String {
        let mut gateways = self.processes.iter().filter(|process| process.role == Role::Gateway);
        gateways.nth(index).expect("the gateway exists").web.clone()
    }

    /// Like [`Installation::gateway_url`], for the gateway's S3 endpoint.
    ///
    /// # Panics
    /// There is no such gateway.
    pub fn s3_url(&self, index: usize) -> String {
        let mut gateways = self.processes.iter().filter(|process| process.role == Role::Gateway);
        gateways.nth(index).expect("the gateway exists").s3.clone()
    }

    /// Like [`Installation::start_with`], but with one supernode, for tests of the clusters. The clusters keep their
    /// full durability, so each needs three nodes. No file is stored inline.
    ///
    /// # Panics
    /// The installation does not start.
    pub fn with_one_supernode(shape: Shape, environment: &[(&str, &str)]) -> Self {
        // `dbfs up` accepts a single supernode only with reduced durability, and applies that setting to the nodes too.
        // Restore full durability for the nodes.
        let mut all = vec![("DBFS__CHUNKSERVER__DURABILITY", "full")];
        all.extend_from_slice(environment);
        Self::start_with(Shape { supernodes: 1, ..shape }, &all)
    }

    /// Like [`Installation::start`], with a limit of `descriptors` open files for every process.
    ///
    /// # Panics
    /// The installation does not start.
    pub fn start_limited(shape: Shape, descriptors: u32) -> Self {
        count_installation();
        let mut installation = Self::prepare(shape.processes(), &[]);
        let mut up = installation.command_of(Path::new("sh"));
        // `ulimit` sets the soft and the hard limit; `exec` then replaces the shell by the command.
        up.args(["-c", "ulimit -n \"$0\" && exec \"$@\"", &descriptors.to_string()]);
        up.arg(dbfs_binary()).args(installation.up_arguments(shape));
        installation.launch(up.args(["--gateways", "0"]));
        installation
    }

    /// Prepares an installation that the test starts itself with [`Installation::up`]. It counts as
    /// [`Shape::ONE_CLUSTER`] against the process limit.
    ///
    /// # Panics
    /// The temporary directory cannot be created.
    pub fn nothing_yet(environment: &[(&str, &str)]) -> Self {
        count_installation();
        Self::prepare(Shape::ONE_CLUSTER.processes(), environment)
    }

    fn prepare(processes: u32, environment: &[(&str, &str)]) -> Self {
        let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let reservation = reserve(processes);
        let parent = std::env::var_os("DBFS_TEST_INSTALLATIONS").map_or_else(std::env::temp_dir, PathBuf::from);
        let directory = tempfile::tempdir_in(parent).expect("a temporary folder");
        Self {
            _cleanup: Cleanup::at_exit(&directory.path().join(DATA), directory.path()),
            directory,
            processes: Vec::new(),
            environment: environment.iter().map(own).collect(),
            _reservation: reservation,
        }
    }

    /// The command for the first `dbfs up` of this installation, with the binary `program`.
    pub fn up(&self, program: &Path, shape: Shape) -> Command {
        self.up_with_gateways(program, shape, 0)
    }

    /// Like [`Installation::up`], with `count` gateways.
    pub fn up_with_gateways(&self, program: &Path, shape: Shape, count: u32) -> Command {
        let mut up = self.command_of(program);
        up.args(self.up_arguments(shape)).envs(self.environment.iter().cloned());
        up.args(["--gateways", &count.to_string()]);
        up
    }

    fn up_arguments(&self, shape: Shape) -> Vec<OsString> {
        let numbers = [
            ("--supernodes", shape.supernodes),
            ("--clusters", shape.clusters),
            ("--nodes", shape.nodes),
            ("--first-port", u32::from(own_ports(PORTS_MAX))),
        ];
        let mut all = vec!["up".into(), "--data".into(), self.data().into()];
        for (name, number) in numbers {
            all.extend([name.into(), number.to_string().into()]);
        }
        if shape.nodes < 3 || shape.supernodes < 3 {
            all.extend(["--durability".into(), "reduced".into()]);
        }
        all
    }

    /// Runs the command `up` with `--detach`, and adopts the processes that it starts.
    ///
    /// # Panics
    /// The installation does not start.
    pub fn launch(&mut self, up: &mut Command) {
        let ran = Ran::of(up.arg("--detach"));
        self.adopt();
        ran.ok();
    }

    /// The directory of the installation.
    pub fn data(&self) -> PathBuf {
        self.directory.path().join(DATA)
    }

    /// The password of the user `admin`.
    pub fn admin_password(&self) -> String {
        std::fs::read_to_string(self.data().join("admin.password")).expect("the password exists").trim().to_owned()
    }

    /// A directory for files of the test itself.
    pub fn scratch(&self) -> &Path {
        self.directory.path()
    }

    /// Returns a [`Caller`] with the installation's profile, which other threads can use too.
    pub fn caller(&self) -> Caller {
        Caller::new(self.directory.path())
    }

    /// The `dbfs` command with the installation's profile.
    pub fn command(&self) -> Command {
        self.command_of(&dbfs_binary())
    }

    fn command_of(&self, program: &Path) -> Command {
        self.caller().command_of(program)
    }

    /// Runs a command against the installation.
    pub fn run<I, S>(&self, arguments: I) -> Ran
    where
        I: IntoIterator<Item = S>,
        S: AsRef<OsStr>,
    {
        self.caller().run(arguments)
    }

    /// Runs a command inside a polling condition such as [`until`]. Returns `None` if the command fails. If polling
    /// later times out, the timeout message includes that failure.
    pub fn try_run<I, S>(&self, arguments: I) -> Option<Ran>
    where
        I: IntoIterator<Item = S>,
        S: AsRef<OsStr>,
    {
        let ran = self.run(arguments);
        transient(if ran.code == 0 { Ok(ran) } else { Err(ran) })
    }

    /// `dbfs status --json`.
    pub fn status(&self) -> Option<Value> {
        Some(self.try_run(["status", "--json"])?.json())
    }

    /// Waits until `holds` is true of the status, and returns that status.
    #[track_caller]
    pub fn wait_for_status(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        until(what, || {
            let status = self.status()?;
            transient(if holds(&status) { Ok(status) } else { Err(status.to_string()) })
        })
    }

    /// The status of the nodes of all clusters.
    pub fn nodes(&self) -> Option<Vec<Value>> {
        let status = self.status()?;
        let nodes = status["clusters"].as_array()?.iter().filter_map(|cluster| cluster["nodes"].as_array());
        Some(nodes.flatten().cloned().collect())
    }

    /// The status of the first node named `name`. After a node has lost its data, two nodes have its name.
    pub fn node(&self, name: &str) -> Option<Value> {
        self.nodes()?.into_iter().find(|node| node["name"] == name)
    }

    /// The process `name`.
    ///
    /// # Panics
    /// There is none.
    pub fn process(&mut self, name: &str) -> &mut Process {
        self.processes.iter_mut().find(|process| process.name == name).expect("the process exists")
    }

    /// Like [`Installation::process`], for reading.
    pub fn find(&self, name: &str) -> &Process {
        self.processes.iter().find(|process| process.name == name).expect("the process exists")
    }

    /// The names of the processes that begin with `prefix`, such as `supernode` or the name of a cluster.
    pub fn names(&self, prefix: &str) -> Vec<String> {
        self.processes.iter().map(|process| process.name.clone()).filter(|name| name.starts_with(prefix)).collect()
    }

    /// Kills the processes whose names begin with `prefix`.
    pub fn kill(&mut self, prefix: &str) {
        self.names(prefix).iter().for_each(|name| self.process(name).kill());
    }

    /// Kills the process `name`, and deletes its data directory.
    pub fn wipe(&mut self, name: &str) {
        self.process(name).kill();
        std::fs::remove_dir_all(self.data().join(name).join("data")).expect("the data directory can be deleted");
    }

    /// Stops the process `name` with SIGTERM, and waits for it to exit.
    pub fn terminate(&mut self, name: &str) {
        let process = self.process(name);
        signal(process.pid.expect("the process is running"), "TERM");
        until(&format!("{name} to exit"), || process.has_exited());
    }

    /// Kills every process with SIGKILL.
    pub fn kill_all(&mut self) {
        self.processes.iter_mut().for_each(Process::kill);
    }

    /// Waits until the installation is healthy and the processes that the test restarted are ready.
    pub fn wait_until_healthy(&self) {
        until("the installation to be healthy", || {
            // The status does not show a restart until the process has missed several heartbeats.
            if let Some(process) = self.processes.iter().find(|process| process.is_restarting()) {
                return transient(Err(format!("{} is not ready", process.name)));
            }
            let status = self.status()?;
            transient(if status["health"] == "healthy" { Ok(()) } else { Err(status["problems"].to_string()) })
        });
    }

    /// Waits for a leader of `group` and returns its name. `group` is a cluster, or `names` for the names group.
    pub fn leader_of(&self, group: &str) -> String {
        until(&format!("a leader of {group}"), || {
            let status = self.status()?;
            let leader = if group == "names" {
                status["names"]["leader"].clone()
            } else {
                let clusters = status["clusters"].as_array()?;
                clusters.iter().find(|cluster| cluster["name"] == group)?["leader"].clone()
            };
            leader.as_str().map(str::to_owned)
        })
    }

    /// Waits for a leader of `group`, and returns the name of the first other member.
    pub fn follower_of(&self, group: &str) -> String {
        let leader = self.leader_of(group);
        let members = self.names(if group == "names" { "supernode" } else { group });
        members.into_iter().find(|name| *name != leader).expect("the group has a follower")
    }

    /// The log of the process `name`.
    pub fn log_of(&self, name: &str) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.find(name).log).expect("the log exists")).into_owned()
    }

    /// The logs of all processes.
    pub fn logs(&self) -> String {
        self.processes.iter().map(|process| self.log_of(&process.name)).collect()
    }

    /// Restarts the process `name`, with `more` added to its environment.
    pub fn restart(&mut self, name: &str, more: &[(&str, &str)]) {
        let environment = self.environment_with(more);
        let process = self.process(name);
        process.kill();
        process.start(&environment);
    }

    /// Restarts every process that is not running, and returns how many were restarted.
    pub fn start_missing(&mut self) -> usize {
        let environment = self.environment_with(&[]);
        let mut started = 0;
        for process in &mut self.processes {
            if process.has_exited() {
                process.start(&environment);
                started += 1;
            }
        }
        started
    }

    /// Runs a command and meanwhile restarts processes that exit, as a supervisor would. Also returns the number of
    /// restarts.
    pub fn run_supervised(&mut self, arguments: &[&str]) -> (Ran, usize) {
        let child = self.command().args(arguments).spawn().expect("dbfs runs");
        self.supervise(child, &format!("dbfs {}", arguments.join(" ")))
    }

    /// Like [`Installation::run_supervised`], for a command that is already running.
    pub fn supervise(&mut self, mut child: Child, name: &str) -> (Ran, usize) {
        let mut ended = 0;
        until(&format!("{name} to end"), || {
            ended += self.start_missing();
            child.try_wait().expect("a child can be waited for").map(|_| ())
        });
        (Ran::from(child.wait_with_output().expect("a child can be waited for")), ended)
    }

    fn environment_with(&self, more: &[(&str, &str)]) -> Vec<(String, String)> {
        let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        self.environment.iter().cloned().chain(more.iter().map(own)).collect()
    }

    /// Returns all metrics of the process `name`, as its endpoint shows them.
    ///
    /// # Panics
    /// The endpoint does not answer.
    pub fn metrics(&self, name: &str) -> String {
        let answer = until("the metrics endpoint", || http_get(&self.find(name).metrics, "/metrics"));
        answer.split_once("\r\n\r\n").map(|(_, body)| body.to_owned()).unwrap_or_default()
    }

    /// Reads a metric of the process `name` from its endpoint, and returns the sum of its samples.
    ///
    /// # Panics
    /// The endpoint does not answer, or `docs/reference/metrics.md` does not list the metric (a misspelled name would
    /// always read 0).
    pub fn metric(&self, name: &str, metric: &str) -> f64 {
        self.metric_with(name, metric, "")
    }

    /// Like [`Installation::metric`], for the series whose labels contain the text `label`.
    pub fn metric_with(&self, name: &str, metric: &str, label: &str) -> f64 {
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md"));
        let listed = format!("`{}`", metric.trim_end_matches("_count").trim_end_matches("_sum"));
        assert!(page.is_ok_and(|page| page.contains(&listed)), "there is no metric {metric}");
        self.metrics(name)
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter(|line| line.split(['{', ' ']).next() == Some(metric) && line.contains(label))
            .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
            .sum()
    }

    /// The sum of a metric over the running nodes of all clusters.
    pub fn metric_sum(&self, metric: &str) -> f64 {
        let nodes = self.processes.iter().filter(|it| it.role == Role::Chunkserver && it.is_running());
        nodes.map(|node| self.metric(&node.name, metric)).sum()
    }

    /// Returns the HTTP status with which the process `name` answers a probe of `path`.
    ///
    /// # Panics
    /// The process does not answer.
    pub fn probe(&self, name: &str, path: &str) -> u16 {
        let text = http_get(&self.find(name).metrics, path).expect("the process answers");
        let code = text.split(' ').nth(1).and_then(|code| code.parse().ok());
        code.expect("an HTTP status")
    }

    /// Fills `processes`, if it is empty, from the files that `dbfs up` wrote.
    pub fn adopt(&mut self) {
        if !self.processes.is_empty() {
            return;
        }
        let read = |name: &str| -> Option<Value> {
            serde_json::from_str(&std::fs::read_to_string(self.data().join(name)).ok()?).ok()
        };
        let (Some(plan), Some(running)) = (read("installation.json"), read("running.json")) else {
            return;
        };
        let process = |row: &Value, role, cluster: &Value| {
            let name = row["name"].as_str().unwrap_or_default().to_owned();
            let pid = running["processes"][&name]["pid"].as_u64().unwrap_or(0);
            Process {
                config: self.data().join(&name).join("config.yaml"),
                program: dbfs_binary(),
                log: self.data().join("logs").join(format!("{name}.log")),
                metrics: row["metrics"].as_str().unwrap_or_default().to_owned(),
                control: row["control"].as_str().unwrap_or_default().to_owned(),
                data: row["data"].as_str().unwrap_or_default().to_owned(),
                web: row["web"].as_str().unwrap_or_default().to_owned(),
                s3: row["s3"].as_str().unwrap_or_default().to_owned(),
                cluster: cluster.as_str().unwrap_or_default().to_owned(),
                environment: Vec::new(),
                pid: u32::try_from(pid).ok().filter(|pid| *pid != 0),
                network_namespace: None,
                child: None,
                name,
                role,
            }
        };
        let rows = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let mut found = Vec::new();
        for row in rows(&plan["supernodes"]) {
            found.push(process(&row, Role::Supernode, &Value::Null));
        }
        for cluster in rows(&plan["clusters"]) {
            for row in rows(&cluster["nodes"]) {
                found.push(process(&row, Role::Chunkserver, &cluster["name"]));
            }
        }
        found.extend(rows(&plan["gateways"]).iter().map(|row| process(row, Role::Gateway, &Value::Null)));
        self.processes = found;
    }

    /// Prints the end of each process's log.
    pub fn show_logs(&self) {
        for process in &self.processes {
            let log = std::fs::read_to_string(&process.log).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let tail = &lines[lines.len().saturating_sub(LOG_LINES)..];
            eprintln!("---- {} ----\n{}", process.name, tail.join("\n"));
        }
    }
}

/// Sends a GET request for `path` to `address` and returns the whole answer.
///
/// # Errors
/// The connection or the request fails.
pub fn http_get(address: &str, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Whether the process with the metrics endpoint `address` is ready.
pub fn is_ready(address: &str) -> bool {
    http_get(address, "/readyz").is_ok_and(|answer| answer.split(' ').nth(1) == Some("200"))
}

impl Drop for Installation {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.show_logs();
        }
        self.adopt();
        self.kill_all();
    }
}
