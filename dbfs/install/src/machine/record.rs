//! The record of a machine (`server.json`): its remembered flags, its disks and its processes.
//!
//! The data directory and every disk have a copy, so that the machine starts after the loss of any of them. The copy
//! with the highest revision is the current one. The record contains no secret. Later fields are left out while they
//! have their defaults, so that earlier releases refuse only the record of a machine that needs them.

use std::path::{Path, PathBuf};

use cli::output::failure::Failure;
use client::machines::{Dismissals, Membership, Peer, ServerRole};
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};

use super::ports::{DISKS_MAX, Ports};

const FORMAT: u32 = 1;
pub(super) const FILE: &str = "server.json";
/// The directory that DBFS creates on a disk.
pub(super) const DISK_DIRECTORY: &str = "dbfs-disk";

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Record {
    format: u32,
    pub(super) revision: u64,
    pub(super) id: String,
    pub(super) name: String,
    pub(super) zone: String,
    /// Empty for a machine without a cluster.
    pub(super) cluster: String,
    /// Whether the machine has not seen its cluster register yet. Only the founder's first node may then run.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) awaits_cluster: bool,
    /// The value of `--site` until the machine has joined, and then a copy of the site on the supernodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) site: String,
    /// A copy of the roles that the supernodes have stored.
    pub(super) roles: Vec<ServerRole>,
    /// The losses of roles whose processes the machine has deleted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) dismissals: Dismissals,
    /// The digest of the token with which the machine joined; empty on the first machine.
    pub(super) token_digest: String,
    /// The digests of the other tokens that the machine has used.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) other_token_digests: Vec<String>,
    /// Whether the machine still has to create the installation.
    pub(super) is_founding: bool,
    /// The host name or IP address at which others reach the machine.
    pub(super) address: String,
    /// Whether the user chose the address. Otherwise it follows the machine's network.
    pub(super) is_address_fixed: bool,
    /// The detected address that the machine has lost. It returns there once it has that address again.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) former_address: String,
    pub(super) ports: Ports,
    pub(super) plain_http: bool,
    /// The file with further settings.
    pub(super) config: Option<PathBuf>,
    pub(super) ca_pem: String,
    pub(super) disks: Vec<Disk>,
    /// A `--disk` flag that is left in a script must not initialize these paths again.
    pub(super) removed_disks: Vec<PathBuf>,
    pub(super) processes: Vec<Process>,
    /// The control addresses of the supernodes on other machines.
    pub(super) other_supernodes: Vec<String>,
    /// The control addresses of the cluster's nodes on other machines.
    pub(super) other_nodes: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Disk {
    pub(super) number: u16,
    pub(super) path: PathBuf,
    /// The name of the empty file that identifies the disk.
    pub(super) label: String,
    /// Whether `dbfs node disk remove` has begun.
    pub(super) is_leaving: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) purpose: Purpose,
}

/// The data of nodes that a disk holds. It is fixed when the disk is added, so no flag can move a node's Raft state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Purpose {
    /// The identity, the chunks and the `data_dir` of one node.
    #[default]
    WholeNode,
    /// The identity and the chunks of one node, whose `data_dir` is on the metadata disk.
    Chunks,
    /// The `data_dir` of the node of each `Chunks` disk. A machine has at most one such disk.
    Metadata,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Disk {
    pub(super) fn directory(&self) -> PathBuf {
        self.path.join(DISK_DIRECTORY)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Process {
    pub(super) name: String,
    pub(super) role: ServerRole,
    /// Selects the ports of the process among those of its role.
    pub(super) slot: u16,
    /// The number of the disk that holds its identity and its data; `None` for the data directory.
    pub(super) disk: Option<u16>,
}

impl Process {
    /// Whether this is a node that votes, but stores no chunks.
    pub(super) fn is_arbiter(&self) -> bool {
        self.role == ServerRole::Chunkserver && self.disk.is_none()
    }
}

impl Record {
    pub(super) fn new() -> Self {
        Self { format: FORMAT, ..Self::default() }
    }

    /// Reads the record in `directory`; `None` if there is none.
    pub(super) fn read(directory: &Path) -> Result<Option<Self>, Failure> {
        let path = directory.join(FILE);
        let text = match common::text::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Failure::local("cannot read", &path, &error)),
        };
        Self::parse(text.as_bytes()).map(Some).map_err(|reason| {
            Failure::of(ErrorCode::DataDir, format!("cannot use {}: {reason}", path.display()))
                .hint("pass the machine's disks with --disk: each has a copy of this file")
        })
    }

    fn parse(text: &[u8]) -> Result<Self, String> {
        let record: Self = serde_json::from_slice(text).map_err(|error| error.to_string())?;
        if record.format != FORMAT {
            return Err(format!("it has format {}, but this build supports format {FORMAT}", record.format));
        }
        if record.needs_metadata_disk() && record.metadata_disk().is_none() {
            return Err("the entry of the metadata disk is missing".to_owned());
        }
        let is_valid = |process: &Process| {
            let is_file_name = Path::new(&process.name).file_name().is_some_and(|name| name == process.name.as_str());
            let has_disk = process.disk.is_none() || record.disk_of(process).is_some();
            is_file_name && has_disk && usize::from(process.slot) <= DISKS_MAX
        };
        match record.processes.iter().find(|process| !is_valid(process)) {
            Some(process) => Err(format!("the entry of the process '{}' is invalid", process.name)),
            None => Ok(record),
        }
    }

    pub(super) fn to_bytes(&self) -> std::io::Result<Vec<u8>> {
        Ok(serde_json::to_vec_pretty(self)?)
    }

    pub(super) fn disk_of(&self, process: &Process) -> Option<&Disk> {
        self.disks.iter().find(|disk| Some(disk.number) == process.disk)
    }

    pub(super) fn metadata_disk(&self) -> Option<&Disk> {
        self.disks.iter().find(|disk| disk.purpose == Purpose::Metadata)
    }

    pub(super) fn needs_metadata_disk(&self) -> bool {
        self.disks.iter().any(|disk| disk.purpose == Purpose::Chunks)
    }

    /// The metadata disk, if `process` is a node that needs it in addition to its own disk.
    pub(super) fn metadata_disk_of(&self, process: &Process) -> Option<&Disk> {
        let is_split = self.disk_of(process).is_some_and(|disk| disk.purpose == Purpose::Chunks);
        self.metadata_disk().filter(|_| is_split && process.role == ServerRole::Chunkserver)
    }

    pub(super) fn is_leaving(&self, process: &Process) -> bool {
        self.disk_of(process).is_some_and(|disk| disk.is_leaving)
    }

    pub(super) fn of_role(&self, role: ServerRole) -> impl Iterator<Item = &Process> {
        self.processes.iter().filter(move |process| process.role == role)
    }

    pub(super) fn has_process(&self, role: ServerRole) -> bool {
        self.of_role(role).next().is_some()
    }

    /// The directory with the identity and the chunks of `process`.
    pub(super) fn directory_of(&self, process: &Process, data_dir: &Path) -> PathBuf {
        self.disk_of(process).map_or_else(|| data_dir.to_owned(), Disk::directory).join(&process.name)
    }

    /// The `data_dir` of `process`. On the metadata disk, it is named after the label of the node's own disk, so that
    /// the node of a replaced disk does not inherit the Raft state of its predecessor.
    pub(super) fn state_directory_of(&self, process: &Process, data_dir: &Path) -> PathBuf {
        match self.metadata_disk_of(process).zip(self.disk_of(process)) {
            Some((metadata, own)) => metadata.directory().join(&process.name).join(&own.label),
            None => self.directory_of(process, data_dir).join("data"),
        }
    }

    pub(super) const fn metrics_port(&self, process: &Process) -> u16 {
        match process.role {
            ServerRole::Supernode => self.ports.supernode_metrics(process.slot),
            ServerRole::Chunkserver => self.ports.node_metrics(process.slot),
            ServerRole::Gateway => self.ports.gateway_metrics(),
        }
    }

    /// `host:port` at which others reach `port` of this machine.
    pub(super) fn endpoint(&self, port: u16) -> String {
        endpoint(&self.address, port)
    }

    /// The control addresses of all supernodes, those of this machine first.
    pub(super) fn supernodes(&self) -> Vec<String> {
        let own = self.of_role(ServerRole::Supernode).map(|process| self.ports.supernode(process.slot));
        without_duplicates(own.map(|port| self.endpoint(port)).chain(self.other_supernodes.clone()))
    }

    /// The control addresses of the cluster's nodes, those of this machine first.
    pub(super) fn nodes(&self) -> Vec<String> {
        let own = self.of_role(ServerRole::Chunkserver).map(|process| self.ports.node_control(process.slot));
        without_duplicates(own.map(|port| self.endpoint(port)).chain(self.other_nodes.clone()))
    }

    /// Whether `process` starts with `--found`.
    pub(super) fn founds_with(&self, process: &Process) -> bool {
        let is_due = match process.role {
            ServerRole::Supernode => self.is_founding,
            ServerRole::Chunkserver => self.is_founding || self.awaits_cluster,
            ServerRole::Gateway => false,
        };
        is_due && self.of_role(process.role).next() == Some(process)
    }

    /// The names of the processes whose role an administrator has taken away, even if it was granted again since.
    pub(super) fn dismissed(&self, membership: &Membership) -> Vec<String> {
        let is_dismissed = |process: &&Process| match process.role {
            ServerRole::Supernode => membership.dismissals.supernodes > self.dismissals.supernodes,
            ServerRole::Gateway => membership.dismissals.gateways > self.dismissals.gateways,
            ServerRole::Chunkserver => false,
        };
        self.processes.iter().filter(is_dismissed).map(|process| process.name.clone()).collect()
    }

    /// Takes over the roles, the site, the CA and the addresses of the other machines' servers.
    pub(super) fn follow(&mut self, membership: &Membership) {
        self.ca_pem.clone_from(&membership.ca_pem);
        self.roles.clone_from(&membership.roles);
        self.site.clone_from(&membership.site);
        if self.cluster.is_empty() {
            self.cluster.clone_from(&membership.cluster);
        }
        // A machine that has seen its cluster never waits or founds again, even if an older backup is restored.
        let is_new = self.awaits_cluster || !self.has_process(ServerRole::Chunkserver);
        let has_nodes = membership.peers.iter().any(|peer| peer.role == ServerRole::Chunkserver);
        let is_unfounded = membership.awaits_cluster || !has_nodes;
        self.awaits_cluster = is_new && is_unfounded && self.roles.contains(&ServerRole::Chunkserver);
        let own_nodes = self.of_role(ServerRole::Chunkserver).map(|it| self.endpoint(self.ports.node_control(it.slot)));
        let own_nodes = Vec::from_iter(own_nodes);
        let is_own = |peer: &Peer| peer.host == self.name || peer.host.is_empty() && own_nodes.contains(&peer.control);
        for (role, known) in
            [(ServerRole::Supernode, &mut self.other_supernodes), (ServerRole::Chunkserver, &mut self.other_nodes)]
        {
            let peers = || membership.peers.iter().filter(|peer| peer.role == role);
            // A new supernode leader knows the hosts of the nodes only after their cluster's next heartbeat. New
            // nodes need the addresses even so, because the cluster may be down.
            if peers().all(|peer| peer.host.is_empty()) && !(is_new && role == ServerRole::Chunkserver) {
                continue;
            }
            let others = without_duplicates(peers().filter(|it| !is_own(it)).map(|it| it.control.clone()));
            if others.len() != known.len() || others.iter().any(|address| !known.contains(address)) {
                *known = others;
            }
        }
    }
}

pub(crate) fn endpoint(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

pub(super) fn without_duplicates(all: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut seen = std::collections::BTreeSet::new();
    all.into_iter().filter(|one| seen.insert(one.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT_1: &str = r#"{
        "format": 1, "revision": 4, "id": "00ff", "name": "m1", "zone": "", "cluster": "alpha",
        "roles": ["supernode", "chunkserver", "gateway"], "token_digest": "", "is_founding": false,
        "address": "fd00::1", "is_address_fixed": true, "ports": 7001, "plain_http": false, "config": null,
        "ca_pem": "", "removed_disks": [],
        "disks": [{"number": 1, "path": "/srv/d1", "label": "label-1", "is_leaving": false}],
        "processes": [{"name": "m1-disk-1", "role": "chunkserver", "slot": 1, "disk": 1}],
        "other_supernodes": ["m2:7001"], "other_nodes": ["m2:7101", "[fd00::1]:7105"]
    }"#;

    #[test]
    fn format_1_is_read() {
        let record = Record::parse(FORMAT_1.as_bytes()).unwrap();
        assert_eq!(record.nodes(), ["[fd00::1]:7105", "m2:7101"]);
        let directory = record.directory_of(&record.processes[0], Path::new("/data"));
        assert_eq!(directory, Path::new("/srv/d1/dbfs-disk/m1-disk-1"));
    }

    #[test]
    fn record_without_a_metadata_disk_keeps_its_fields() {
        let written = Record::parse(FORMAT_1.as_bytes()).unwrap().to_bytes().unwrap();
        let parse = |bytes: &[u8]| serde_json::from_slice::<serde_json::Value>(bytes).unwrap();
        assert_eq!(parse(&written), parse(FORMAT_1.as_bytes()));
    }

    fn membership(nodes: &[&str]) -> Membership {
        let peer = |control: &&str| Peer { control: (*control).to_owned(), ..Peer::default() };
        Membership {
            roles: ServerRole::ALL.into(),
            awaits_cluster: nodes.is_empty(),
            peers: nodes.iter().map(peer).collect(),
            ..Membership::default()
        }
    }

    #[test]
    fn machine_waits_until_it_has_seen_its_cluster_and_never_again() {
        let mut record = Record::parse(FORMAT_1.as_bytes()).unwrap();
        let processes = std::mem::take(&mut record.processes);
        record.follow(&membership(&[]));
        record.processes = processes;
        record.follow(&membership(&[]));
        assert!(record.founds_with(&record.processes[0]));
        record.follow(&membership(&["[fd00::1]:7105", "m3:7101"]));
        assert_eq!(record.other_nodes, ["m3:7101"]);
        record.follow(&membership(&[]));
        assert!(!record.awaits_cluster && !record.founds_with(&record.processes[0]));
    }

    #[test]
    fn only_a_dismissal_deletes_a_process() {
        let mut record = Record::parse(FORMAT_1.as_bytes()).unwrap();
        record.processes[0].role = ServerRole::Supernode;
        assert!(record.dismissed(&Membership::default()).is_empty(), "a restored backup may lack the role");
        let regained = Membership { dismissals: Dismissals { supernodes: 1, gateways: 0 }, ..membership(&[]) };
        assert_eq!(record.dismissed(&regained), ["m1-disk-1"]);
        record.dismissals = regained.dismissals;
        assert!(record.dismissed(&regained).is_empty());
    }

    #[test]
    fn process_outside_the_machine_is_refused() {
        for (good, bad) in [("m1-disk-1", "../x"), ("m1-disk-1", ""), (r#""disk": 1"#, r#""disk": 2"#)] {
            assert!(Record::parse(FORMAT_1.replace(good, bad).as_bytes()).is_err(), "{bad}");
        }
    }

    mod fuzz {
        use dbfs_tests::fuzz::{Target, run};

        use super::*;

        #[test]
        fn mutated_records_are_refused_or_round_trip() {
            let read = |bytes: &[u8]| Record::parse(bytes).ok().inspect(|record| drop(record.nodes()));
            let target = Target::new("machine record", [], |record: &Record| record.to_bytes().unwrap(), read);
            run(&[target.with(FORMAT_1.as_bytes())]);
        }
    }
}
