//! The parts of an installation and the paths of its files.
//!
//! ```text
//! DIR/installation.json   the plan: written last, after all other files; without it there is nothing to start;
//!                         installation.copy.json replaces it if it is damaged
//! DIR/ca/                 the CA
//! DIR/admin.password      0600
//! DIR/master.key          0600; only after `dbfs up --encrypt`
//! DIR/NAME/config.yaml    one configuration per process, DIR/NAME/identity/, DIR/NAME/data/
//! DIR/backups/            scheduled backups
//! DIR/logs/NAME.log
//! DIR/running.json        the running processes: ids with start times (process.rs)
//! DIR/start-missing       asks the supervising `dbfs up` to start the missing processes
//! DIR/dbfs-local.lock     locked by `dbfs up` while it uses the directory; marks the directory as an installation
//! ```
//!
//! Invariant: addresses are chosen once and never change, so that processes and clients find each other after any
//! restart.

use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::output::failure::Failure;
use common::disk::write_durably;
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};

use super::process::RunningProcesses;

const FORMAT: u32 = 1;

const CLUSTER_NAMES: [&str; 6] = ["alpha", "beta", "gamma", "delta", "epsilon", "zeta"];

/// The maximum number of clusters that one command creates.
const CLUSTERS_MAX: u32 = 8;
/// The maximum number of nodes per cluster that one command creates.
const NODES_MAX: u32 = 12;
/// One port each for HTTP, metrics and S3.
pub(crate) const GATEWAY_PORTS: u32 = 3;
/// The name of a gateway is this prefix and a number.
pub(super) const GATEWAY_PREFIX: &str = "gateway-";

/// The guaranteed durability.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// Two copies on two nodes, also while one node is down.
    #[default]
    Full,
    /// Allows fewer copies if there are too few nodes. Receipts and status report this.
    Reduced,
}

/// The plan of an installation: its processes, their addresses and the durability.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    format: u32,
    /// The first entry is the founder of the group.
    pub(crate) supernodes: Vec<Process>,
    pub clusters: Vec<Cluster>,
    /// `None` if the plan was written by a release without gateways.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    gateways: Option<Vec<Process>>,
    pub(crate) durability: Durability,
    /// Whether every group has been founded. Founders start with `--found` only while this is false, so that a founder
    /// that lost its disk rejoins its group instead of founding a second one.
    pub(crate) founded: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    pub name: String,
    /// The first entry is the founder of the group.
    pub nodes: Vec<Process>,
    /// Whether `dbfs cluster add` has added the cluster, and it has not had a leader yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unfounded: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Process {
    /// The name of the process, which is also the name of its directory and its log.
    pub name: String,
    /// `host:port` of gRPC; empty for gateways.
    pub(crate) control: String,
    /// `host:port` of the data plane; empty for supernodes and gateways.
    pub(crate) data: String,
    /// `host:port` of metrics and probes.
    pub metrics: String,
    /// The URL of a gateway.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub web: String,
    /// The S3 endpoint of a gateway. Empty if a release without S3 wrote the plan.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) s3: String,
    /// `host:port` at which a node serves the Redis protocol. Empty if a release without key-value stores wrote the
    /// plan.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) resp: String,
}

impl Process {
    /// `host:port` of the main listener: HTTP for a gateway, and gRPC for the other roles.
    pub fn address(&self) -> &str {
        self.web.split_once("://").map_or(&self.control, |(_, address)| address)
    }

    /// `host:port` of the S3 listener; empty if there is none.
    pub(crate) fn s3_address(&self) -> &str {
        self.s3.split_once("://").map_or("", |(_, address)| address)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Size {
    pub supernodes: u32,
    pub clusters: u32,
    pub nodes: u32,
}

impl Size {
    /// The number of ports: two per supernode and four per node (a node adds the data plane and Redis protocol ports).
    pub(crate) const fn ports(self) -> u32 {
        2 * self.supernodes + 4 * self.clusters * self.nodes
    }

    /// Checks that the process counts are valid, and that the processes can provide `durability`.
    pub(crate) fn check(self, durability: Durability) -> Result<(), Failure> {
        if !matches!(self.supernodes, 1 | 3 | 5) {
            return Err(Failure::usage("the number of supernodes must be 1, 3 or 5"));
        }
        let in_bounds = |count: u32, most: u32| (1..=most).contains(&count);
        if !in_bounds(self.clusters, CLUSTERS_MAX) || !in_bounds(self.nodes, NODES_MAX) {
            return Err(Failure::usage(format!("use 1 to {CLUSTERS_MAX} clusters of 1 to {NODES_MAX} nodes")));
        }
        if durability == Durability::Full && (self.nodes < 3 || self.supernodes < 3) {
            let message = "fewer than 3 nodes or supernodes cannot keep two copies while one is down";
            return Err(Failure::of(ErrorCode::Durability, message));
        }
        Ok(())
    }
}

/// The number of voters among `nodes`: odd, at most five.
pub(crate) const fn voters(nodes: u32) -> u32 {
    match nodes {
        0..=2 => 1,
        3 | 4 => 3,
        _ => 5,
    }
}

/// The setting `chunkserver.voters` for a new cluster of `nodes`. A cluster that begins with three voters chooses their
/// number automatically, so that it can have five once it has grown.
pub(crate) const fn voters_setting(nodes: u32) -> u32 {
    match voters(nodes) {
        3 => consensus::VOTERS_AUTOMATIC as u32,
        fixed => fixed,
    }
}

/// The name of the cluster with the zero-based index `at`.
pub(crate) fn cluster_name(at: u32) -> String {
    let name = CLUSTER_NAMES.get(at as usize);
    name.map_or_else(|| format!("cluster-{}", at + 1), |name| (*name).to_owned())
}

impl Plan {
    /// Plans an installation of `size` with one address per port of `ports`; `None` if there are too few.
    pub(crate) fn new(size: Size, durability: Durability, mut ports: impl Iterator<Item = u16>) -> Option<Self> {
        let mut address = || ports.next().map(|port| format!("127.0.0.1:{port}"));
        let mut supernodes = Vec::new();
        for at in 1..=size.supernodes {
            supernodes.push(Process {
                name: format!("supernode-{at}"),
                control: address()?,
                metrics: address()?,
                ..Process::default()
            });
        }
        let mut clusters = Vec::new();
        for at in 0..size.clusters {
            let name = cluster_name(at);
            let mut nodes = Vec::new();
            for node in 1..=size.nodes {
                nodes.push(Process {
                    name: format!("{name}-{node}"),
                    control: address()?,
                    data: address()?,
                    metrics: address()?,
                    ..Process::default()
                });
            }
            clusters.push(Cluster { name, nodes, unfounded: false });
        }
        Some(Self { format: FORMAT, supernodes, clusters, gateways: None, durability, founded: false })
    }

    /// The addresses of those `ports` that the plan does not use yet.
    pub(super) fn unused_addresses(&self, ports: impl Iterator<Item = u16>) -> impl Iterator<Item = String> {
        let used = self.addresses();
        ports.map(|port| format!("127.0.0.1:{port}")).filter(move |one| !used.contains(&one.as_str()))
    }

    /// Plans a further cluster on those `ports` that the plan does not use yet; `None` if there are too few.
    pub(super) fn new_cluster(&self, name: &str, nodes: u32, ports: impl Iterator<Item = u16>) -> Option<Cluster> {
        let mut free = self.unused_addresses(ports);
        let node = |at| {
            let (control, data, metrics, resp) = (free.next()?, free.next()?, free.next()?, free.next()?);
            Some(Process { name: format!("{name}-{at}"), control, data, metrics, resp, ..Process::default() })
        };
        Some(Cluster { name: name.to_owned(), nodes: (1..=nodes).map(node).collect::<Option<_>>()?, unfounded: true })
    }

    /// Whether the group of a process of this `kind` has been founded.
    pub(crate) const fn is_founded(&self, kind: Kind<'_>) -> bool {
        self.founded && !matches!(kind, Kind::Chunkserver(Cluster { unfounded: true, .. }))
    }

    /// Records that the clusters `led` have had a leader. Returns whether the plan has changed.
    pub(super) fn record_founding(&mut self, led: &[String]) -> bool {
        let before = self.clone();
        self.founded |= led.len() == self.clusters.len();
        self.clusters.iter_mut().for_each(|cluster| cluster.unfounded &= !led.contains(&cluster.name));
        *self != before
    }

    /// Gives each node one of the unused `ports` for the Redis protocol; `None` if there are too few. These ports
    /// follow those of the gateways, because scripts may rely on the offsets of the other ports from `--first-port`.
    pub(crate) fn with_resp(&self, ports: impl Iterator<Item = u16>) -> Option<Self> {
        let (mut plan, mut free) = (self.clone(), self.unused_addresses(ports));
        for node in plan.clusters.iter_mut().flat_map(|cluster| &mut cluster.nodes) {
            node.resp = free.next()?;
        }
        Some(plan)
    }

    /// Adds `count` gateways on those `ports` that the plan does not use yet; `None` if there are too few.
    pub(crate) fn with_gateways(&self, count: u32, ports: impl Iterator<Item = u16>) -> Option<Self> {
        let mut free = self.unused_addresses(ports);
        let mut gateways = self.gateways().to_vec();
        for _ in 0..count {
            let (name, web) = (format!("{GATEWAY_PREFIX}{}", gateways.len() + 1), format!("http://{}", free.next()?));
            gateways.push(Process { name, web, metrics: free.next()?, ..Process::default() });
        }
        Some(Self { gateways: Some(gateways), ..self.clone() })
    }

    /// Gives each gateway one of the unused `ports` for S3; `None` if there are too few. These ports are assigned last.
    pub(crate) fn with_s3(&self, ports: impl Iterator<Item = u16>) -> Option<Self> {
        let (mut plan, mut free) = (self.clone(), self.unused_addresses(ports));
        for gateway in plan.gateways.iter_mut().flatten() {
            gateway.s3 = format!("http://{}", free.next()?);
        }
        Some(plan)
    }

    /// Returns a copy in which the gateway `name` has the S3 endpoint `url`.
    pub(super) fn with_s3_url(&self, name: &str, url: &str) -> Self {
        let mut plan = self.clone();
        for gateway in plan.gateways.iter_mut().flatten().filter(|gateway| gateway.name == name) {
            url.clone_into(&mut gateway.s3);
        }
        plan
    }

    pub(super) fn gateways_mut(&mut self) -> &mut [Process] {
        self.gateways.as_deref_mut().unwrap_or_default()
    }

    pub(super) fn s3_urls(&self) -> Vec<&str> {
        self.gateways().iter().map(|gateway| gateway.s3.as_str()).filter(|url| !url.is_empty()).collect()
    }

    pub fn gateways(&self) -> &[Process] {
        self.gateways.as_deref().unwrap_or_default()
    }

    pub(crate) const fn predates_gateways(&self) -> bool {
        self.gateways.is_none()
    }

    /// Every address that a process binds.
    pub(crate) fn addresses(&self) -> Vec<&str> {
        let processes = self.processes().into_iter();
        let all = processes.flat_map(|(one, ..)| [one.address(), &one.data, &one.metrics, &one.resp, one.s3_address()]);
        all.filter(|address| !address.is_empty()).collect()
    }

    pub(crate) fn size(&self) -> Size {
        let count = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
        Size {
            supernodes: count(self.supernodes.len()),
            clusters: count(self.clusters.len()),
            nodes: count(self.clusters.first().map_or(0, |cluster| cluster.nodes.len())),
        }
    }

    pub(crate) fn begins_at(&self, port: u16) -> bool {
        let first = self.supernodes.first();
        first.is_some_and(|first| first.control.ends_with(&format!(":{port}")))
    }

    /// Returns a name or address that occurs twice, if any.
    fn find_duplicate(&self) -> Option<&str> {
        let mut seen = std::collections::BTreeSet::new();
        let names = self.processes().into_iter().map(|(process, ..)| process.name.as_str());
        names.chain(self.addresses()).find(|text| !seen.insert(*text))
    }

    /// Control addresses of the supernodes.
    pub(crate) fn seeds(&self) -> Vec<String> {
        self.supernodes.iter().map(|process| process.control.clone()).collect()
    }

    /// All processes, founders first. The flag says whether the process founds its group.
    pub fn processes(&self) -> Vec<(&Process, Kind<'_>, bool)> {
        let supernodes = self.supernodes.iter().enumerate().map(|(at, process)| (process, Kind::Supernode, at == 0));
        let nodes = self.clusters.iter().flat_map(|cluster| {
            let each = cluster.nodes.iter().enumerate();
            each.map(move |(at, process)| (process, Kind::Chunkserver(cluster), at == 0))
        });
        let gateways = self.gateways().iter().map(|process| (process, Kind::Gateway, false));
        let mut all: Vec<_> = supernodes.chain(nodes).chain(gateways).collect();
        all.sort_by_key(|(_, _, founds)| !founds);
        all
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind<'a> {
    Supernode,
    Chunkserver(&'a Cluster),
    Gateway,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InstallationDir(PathBuf);

/// Threads for each runtime of each process. All processes share this machine.
pub(crate) fn threads_per_runtime() -> u32 {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    u32::try_from(cores / 4).unwrap_or(u32::MAX).max(1)
}

impl InstallationDir {
    pub fn new(directory: PathBuf) -> Self {
        Self(directory)
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) fn ca(&self) -> PathBuf {
        self.0.join("ca")
    }

    /// The file with the password of the first administrator.
    pub fn password_file(&self) -> PathBuf {
        self.0.join("admin.password")
    }

    /// The file with the master keys that `dbfs up --encrypt` creates.
    pub fn key_file(&self) -> PathBuf {
        self.0.join("master.key")
    }

    pub fn config(&self, name: &str) -> PathBuf {
        self.0.join(name).join("config.yaml")
    }

    /// The directory with the certificate and key of the process `name`.
    pub(crate) fn identity(&self, name: &str) -> PathBuf {
        self.0.join(name).join("identity")
    }

    pub(crate) fn data(&self, name: &str) -> PathBuf {
        self.0.join(name).join("data")
    }

    pub fn log(&self, name: &str) -> PathBuf {
        self.0.join("logs").join(format!("{name}.log"))
    }

    /// The file that lists the running processes ([`RunningProcesses`]).
    pub(crate) fn running_file(&self) -> PathBuf {
        self.0.join("running.json")
    }

    /// The file that a `dbfs up` locks while it uses the directory.
    pub(crate) fn lock_file(&self) -> PathBuf {
        self.0.join("dbfs-local.lock")
    }

    /// The file that another `dbfs up` creates to ask the supervisor to start the missing processes.
    pub(crate) fn start_request_file(&self) -> PathBuf {
        self.0.join("start-missing")
    }

    pub(crate) fn running_processes(&self, plan: &Plan) -> RunningProcesses {
        let all = plan.processes();
        let configs = all.iter().map(|(process, _, _)| {
            let config = self.config(&process.name);
            (process.name.clone(), config)
        });
        RunningProcesses::find(&self.running_file(), &configs.collect())
    }

    fn plan_file(&self) -> PathBuf {
        self.0.join("installation.json")
    }

    fn plan_copy(&self) -> PathBuf {
        self.0.join("installation.copy.json")
    }

    /// Whether the directory holds an installation.
    pub fn exists(&self) -> bool {
        self.plan_file().exists() || self.plan_copy().exists()
    }

    /// Reads the plan, or its copy if the file is damaged or missing. Returns `None` if there is no installation.
    pub fn plan(&self) -> Result<Option<Plan>, Failure> {
        match (read_plan(&self.plan_file()), read_plan(&self.plan_copy())) {
            (Ok(Some(plan)), _) | (Ok(None) | Err(_), Ok(Some(plan))) => Ok(Some(plan)),
            (Err(failure), _) | (Ok(None), Err(failure)) => Err(failure),
            (Ok(None), Ok(None)) => Ok(None),
        }
    }

    /// Restores a damaged or missing plan file from `plan`, which was read from the copy. Returns a warning if so.
    pub(super) fn repair_plan(&self, plan: &Plan) -> Option<String> {
        if matches!(read_plan(&self.plan_file()), Ok(Some(_))) {
            return None;
        }
        let result =
            self.save(plan).map_or_else(|failure| failure.message, |()| "restored it from its copy".to_owned());
        Some(format!("{} was damaged or missing; {result}", self.plan_file().display()))
    }

    /// Persists the plan and a copy of it: nothing can be started without this file.
    pub(crate) fn save(&self, plan: &Plan) -> Result<(), Failure> {
        for path in [self.plan_copy(), self.plan_file()] {
            let fail = |error: std::io::Error| Failure::local("cannot write", &path, &error);
            let text = serde_json::to_vec_pretty(plan).map_err(|error| fail(error.into()))?;
            write_durably(&path, &text, 0o600).map_err(fail)?;
        }
        Ok(())
    }
}

fn read_plan(path: &Path) -> Result<Option<Plan>, Failure> {
    let text = match std::fs::read(path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Failure::local("cannot read", path, &error)),
    };
    let damaged = |reason: String| {
        Failure::of(ErrorCode::DataDir, format!("cannot use {}: {reason}", path.display()))
            .hint("use another directory with --data; --reset deletes this one with all its files")
    };
    parse_plan(&text).map(Some).map_err(damaged)
}

fn parse_plan(text: &[u8]) -> Result<Plan, String> {
    let plan: Plan = serde_json::from_slice(text).map_err(|error| error.to_string())?;
    if plan.format != FORMAT {
        return Err(format!("it has format {}, but this build supports format {FORMAT}", plan.format));
    }
    plan.size().check(plan.durability).map_err(|failure| failure.message)?;
    match plan.find_duplicate() {
        Some(text) => Err(format!("'{text}' appears twice")),
        None => Ok(plan),
    }
}

/// The installation that commands connect to, if `dbfs up` created it.
pub(crate) fn connected_installation(context: &Context) -> Option<InstallationDir> {
    let target = context.target(None).ok()?;
    let home = InstallationDir::new(target.profile?.1.data_dir?);
    let plan = home.plan().ok()??;
    target.supernodes.iter().any(|address| plan.addresses().contains(&address.as_str())).then_some(home)
}

pub fn absolute(path: &Path) -> Result<PathBuf, Failure> {
    std::path::absolute(path).map_err(|error| Failure::local("cannot use", path, &error))
}

/// The directory that the user named, or the default directory.
pub fn installation_dir(context: &Context, named: Option<PathBuf>) -> Result<InstallationDir, Failure> {
    if let Some(directory) = named {
        return absolute(&directory).map(InstallationDir::new);
    }
    let base = context.environment.xdg("XDG_DATA_HOME", ".local/share").ok_or_else(|| {
        Failure::of(ErrorCode::NoHome, "neither HOME nor XDG_DATA_HOME is set").hint("pass a directory with --data")
    })?;
    Ok(InstallationDir::new(base.join("dbfs").join("local")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: Size = Size { supernodes: 3, clusters: 2, nodes: 3 };

    #[test]
    fn plan_assigns_all_addresses_and_is_validated_on_load() {
        let plan = Plan::new(SIZE, Durability::Full, 20_000..).unwrap().with_resp(20_000..).unwrap();
        assert_eq!(plan.size(), SIZE);
        let all = plan.processes();
        assert_eq!(all.len(), 9);
        assert!(all.iter().take(3).all(|(_, _, founds)| *founds));
        assert!(all.iter().skip(3).all(|(_, _, founds)| !*founds));
        let mut addresses: Vec<_> = all
            .iter()
            .flat_map(|(process, _, _)| [&process.control, &process.data, &process.metrics, &process.resp])
            .filter(|address| !address.is_empty())
            .collect();
        let count = addresses.len();
        addresses.sort();
        addresses.dedup();
        assert_eq!((addresses.len(), count), (30, 30));
        assert_eq!(SIZE.ports(), 30);
        assert!(plan.begins_at(20_000) && !plan.begins_at(20_001));
        let directory = tempfile::tempdir().unwrap();
        let home = InstallationDir::new(directory.path().to_owned());
        assert_eq!(home.plan().unwrap(), None);
        home.save(&plan).unwrap();
        assert_eq!(home.plan().unwrap().as_ref(), Some(&plan));
        // An installation survives one damaged or missing file.
        std::fs::write(home.plan_file(), "{").unwrap();
        assert_eq!(home.plan().unwrap().as_ref(), Some(&plan));
        assert!(home.repair_plan(&plan).unwrap().contains("restored"));
        assert_eq!(home.repair_plan(&plan), None);
        std::fs::remove_file(home.plan_file()).unwrap();
        assert_eq!(home.plan().unwrap(), Some(plan));
        std::fs::write(home.plan_copy(), "{").unwrap();
        assert_eq!(home.plan().unwrap_err().code, "E_DATA_DIR");
        // Invalid plans, such as manual edits may produce, are refused.
        let mut twice = Plan::new(SIZE, Durability::Full, 20_000..).unwrap();
        twice.clusters[1].nodes[0].name.clone_from(&twice.supernodes[0].name);
        home.save(&twice).unwrap();
        assert!(home.plan().unwrap_err().message.contains("'supernode-1' appears twice"));
        twice.supernodes.clear();
        home.save(&twice).unwrap();
        assert_eq!(home.plan().unwrap_err().exit, cli::output::failure::Exit::Usage);
        assert!(Plan::new(SIZE, Durability::Full, 1..10).is_none());
    }

    #[test]
    fn added_gateways_avoid_the_ports_of_stopped_processes() {
        let old = Plan::new(SIZE, Durability::Full, 20_000..).unwrap();
        let plan = old.with_gateways(1, 20_000..).unwrap().with_gateways(1, 20_000..).unwrap();
        let urls: Vec<_> = plan.gateways().iter().map(|one| &one.web).collect();
        assert_eq!(urls, ["http://127.0.0.1:20024", "http://127.0.0.1:20026"]);
        assert_eq!(plan.find_duplicate(), None);
        let grown = plan.with_resp(20_000..).unwrap().with_gateways(1, 20_000..).unwrap();
        assert_eq!(grown.clusters[0].nodes[0].resp, "127.0.0.1:20028");
        assert_eq!(grown.gateways()[2].web, "http://127.0.0.1:20034");
        let with_s3 = grown.with_s3(20_000..).unwrap();
        assert_eq!(with_s3.s3_urls(), [20_036, 20_037, 20_038].map(|port| format!("http://127.0.0.1:{port}")));
        assert_eq!(with_s3.with_gateways(1, 20_000..).unwrap().gateways()[3].web, "http://127.0.0.1:20039");
        assert!(old.predates_gateways() && !old.with_gateways(0, 0..0).unwrap().predates_gateways());
    }

    #[test]
    fn fewer_than_three_need_reduced_durability() {
        let size = |supernodes, nodes| Size { supernodes, clusters: 1, nodes };
        SIZE.check(Durability::Full).unwrap();
        assert_eq!(size(1, 3).check(Durability::Full).unwrap_err().code, "E_DURABILITY");
        assert_eq!(size(3, 2).check(Durability::Full).unwrap_err().code, "E_DURABILITY");
        size(1, 1).check(Durability::Reduced).unwrap();
        assert!(size(2, 3).check(Durability::Reduced).is_err());
        assert!(size(3, 0).check(Durability::Reduced).is_err());
        assert_eq!((voters(2), voters(4), voters(7)), (1, 3, 5));
    }

    #[test]
    fn mutated_plan_is_refused_or_round_trips() {
        let plan = Plan::new(SIZE, Durability::Full, 20_000..).unwrap();
        let (write, read) = (|plan: &Plan| serde_json::to_vec(plan).unwrap(), |bytes: &[u8]| parse_plan(bytes).ok());
        dbfs_tests::fuzz::run(&[dbfs_tests::fuzz::Target::new("plan of an installation", [plan], write, read)]);
    }
}
