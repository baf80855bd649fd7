//! What other commands read from the data directory of this machine's server.

use std::fs::File;
use std::path::{Path, PathBuf};

use cli::connection::Target;
use cli::context::Context;
use cli::options::server_profiles;
use cli::output::failure::Failure;
use client::Client;
use client::machines::ServerRole;
use client::names::ClusterState;
use proto::error::ErrorCode;
use proto::machines::v1::MachineMetrics;
use role::config::Config;
use serde::{Deserialize, Serialize};

use super::data_dir::DataDir;
use super::disks;
use super::hold::{self, Hold};
use super::record::{Process, Record};
use super::settings::{Kept, Settings};
use crate::local::provision::write_if_changed;

/// One machine in the format of Prometheus's service discovery.
#[derive(Serialize, Deserialize)]
struct TargetGroup {
    targets: Vec<String>,
    labels: Labels,
}

#[derive(Serialize, Deserialize)]
struct Labels {
    #[serde(rename = "__meta_dbfs_machine")]
    machine: String,
}

pub(super) fn write_targets(data: &DataDir, machines: &[MachineMetrics]) -> Result<(), Failure> {
    let group = |it: &MachineMetrics| TargetGroup {
        targets: it.addresses.clone(),
        labels: Labels { machine: it.machine.clone() },
    };
    let groups = Vec::from_iter(machines.iter().map(group));
    write_if_changed(&data.targets_file(), &serde_json::to_vec_pretty(&groups).unwrap_or_default(), 0o644)
}

/// The server on this machine, which may be stopped.
pub struct LocalMachine(DataDir);

/// The supernodes and nodes of a machine, whose server cannot start while this value exists.
pub struct StoppedMachine {
    pub configs: Vec<Config>,
    _lock: File,
}

impl LocalMachine {
    /// Looks in `named`, or else in the usual directories.
    pub fn find(context: &Context, named: Option<&Path>) -> Option<Self> {
        DataDir::find(context, named).ok().map(Self)
    }

    /// The data directory.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    pub fn is_running(&self) -> bool {
        self.0.is_in_use()
    }

    pub fn has_supernode(&self) -> bool {
        self.0.record().is_ok_and(|record| record.has_process(ServerRole::Supernode))
    }

    pub(crate) fn ca_file(&self) -> PathBuf {
        self.0.path().join("ca.pem")
    }

    /// For each machine of the installation, a metrics address that lists the targets of all machines.
    pub fn discovery_addresses(&self) -> Result<Vec<String>, Failure> {
        let groups: Vec<TargetGroup> = crate::text_file::read_json(&self.0.targets_file()).unwrap_or_default();
        let addresses = Vec::from_iter(groups.into_iter().filter_map(|group| group.targets.into_iter().next()));
        if addresses.is_empty() {
            return Err(Failure::of(ErrorCode::NotRunning, "the server has not received the list of machines yet")
                .hint("start it, and try again"));
        }
        Ok(addresses)
    }

    pub fn open_stopped(&self, context: &Context) -> Result<StoppedMachine, Failure> {
        let data = &self.0;
        let record = data.record()?;
        self.check_owner()?;
        let lock = data.lock().map_err(|failure| failure.hint("stop it first"))?;
        let settings = Settings::load(context, data, &record, Kept::find(data, &record))?;
        let configs = self.members(&record).into_iter().map(|process| settings.config_of(&record, process)).collect();
        Ok(StoppedMachine { configs, _lock: lock })
    }

    /// The configuration files with which the running server has started its supernodes and nodes.
    pub fn running_configs(&self) -> Result<Vec<PathBuf>, Failure> {
        self.check_owner()?;
        let record = self.0.record()?;
        let files = self.members(&record).into_iter().map(|process| self.0.home.config(&process.name));
        Ok(files.filter(|file| file.exists()).collect())
    }

    /// Has the running server stop the processes `names`.
    pub async fn hold(&self, context: &Context, names: &[String]) -> Result<Hold, Failure> {
        hold::take(context, &self.0, names).await
    }

    /// A client with the login that the server keeps. `None` until that login works, the supernodes have a leader, and
    /// the machine's cluster, if it has one, reports to that leader.
    pub async fn connect_once_reporting(&self, context: &Context) -> Option<Client> {
        let record = self.0.record().ok()?;
        let profile = server_profiles(self.path()).load().ok()?.profiles.into_values().next()?;
        let target = Target { supernodes: record.supernodes(), ca_pem: profile.ca_pem, profile: None };
        let client = context.connect(&target, profile.token).await.ok()?;
        client.connection().on_wait(|reason| tracing::debug!(reason, "waiting for the supernodes"));
        let report = client.monitoring().status().await.ok()?;
        let own = report.clusters.iter().find(|cluster| cluster.name == record.cluster);
        let is_reporting = own.is_none_or(ClusterState::has_fresh_report);
        (report.names.leader.is_some() && is_reporting).then_some(client)
    }

    fn check_owner(&self) -> Result<(), Failure> {
        role::check_owner(self.path())
            .map_err(|failure| failure.hint("run the command as the server's user, for example with `sudo -u dbfs`"))
    }

    /// Leaves out the members that have lost a disk or their identity. Those with a disk come first.
    fn members<'a>(&self, record: &'a Record) -> Vec<&'a Process> {
        let mut members = Vec::from_iter(record.processes.iter().filter(|process| {
            let mut needed = record.disk_of(process).into_iter().chain(record.metadata_disk_of(process));
            let has_disks = needed.all(|disk| disks::is_present(disk).unwrap_or(false));
            let identity = record.directory_of(process, self.path()).join("identity");
            process.role != ServerRole::Gateway && has_disks && common::tls::certificate_in(&identity).is_ok()
        }));
        members.sort_by_key(|process| process.disk.is_none());
        members
    }
}
