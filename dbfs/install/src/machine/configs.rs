//! Derives the configuration of each process from the machine's record and its settings.

use std::path::Path;

use cli::output::failure::Failure;
use client::machines::ServerRole;
use common::error::chain;
use proto::error::ErrorCode;
use role::config::{self, Config};
use role::hardware;

use super::address::{parse_host, to_bind};
use super::record::{Process, Record, without_duplicates};
use super::settings::Settings;

impl Settings {
    /// Validates the configurations of all processes, and returns the addresses that they bind.
    pub(super) fn validate(&self, record: &Record) -> Result<Vec<String>, Failure> {
        common::telemetry::check_filter(&self.base.log.filter)
            .map_err(|reason| Failure::of(ErrorCode::Config, format!("log.filter is not a valid filter: {reason}")))?;
        let mut bound = Vec::new();
        for process in &record.processes {
            let Config { metrics, supernode, chunkserver, gateway, .. } = self.config_of(record, process);
            let (valid, own) = match process.role {
                ServerRole::Supernode => (supernode.validate().map_err(|error| chain(&error)), vec![supernode.listen]),
                ServerRole::Chunkserver => (
                    chunkserver.validate().map_err(|error| chain(&error)),
                    vec![chunkserver.listen.control, chunkserver.listen.data, chunkserver.kv.listen],
                ),
                ServerRole::Gateway => {
                    (gateway.validate().map_err(|error| chain(&error)), vec![gateway.listen, gateway.s3.listen])
                }
            };
            valid.map_err(|reason| Failure::of(ErrorCode::Config, reason))?;
            bound.extend(own);
            bound.push(metrics.listen);
        }
        Ok(bound)
    }

    /// The configuration of `process`, without the sections of other roles.
    pub(super) fn config_of(&self, record: &Record, process: &Process) -> Config {
        let Config { log, metrics, network, encryption, .. } = self.base.clone();
        let mut config = Config { log, metrics, network, encryption, ..Config::default() };
        let directory = record.directory_of(process, self.data.path());
        match process.role {
            ServerRole::Supernode => config.supernode = self.supernode(record, process, &directory),
            ServerRole::Chunkserver => config.chunkserver = self.node(record, process, &directory),
            ServerRole::Gateway => config.gateway = self.gateway(record, process, &directory),
        }
        config.metrics.listen = to_bind(record, record.metrics_port(process));
        // The port is open to the network, although the operator has not asked for it (P9).
        config.metrics.hide_stores = true;
        config.metrics.targets_file = self.data.targets_file();
        config
    }

    /// The flags that `process` needs in addition to its configuration.
    pub(super) fn flags_of(&self, record: &Record, process: &Process) -> Vec<String> {
        let role = process.role;
        let mut flags = vec![hardware::share_flag(role, record.of_role(role).count())];
        // The file leaves out default values, and the process would derive those keys.
        let explicit = hardware::assignments(&self.base, role, |key| self.is_set(key));
        flags.extend(explicit.iter().map(|assignment| format!("--set={assignment}")));
        if record.founds_with(process) {
            flags.push("--found".to_owned());
        }
        if record.metadata_disk_of(process).is_some() {
            flags.push("--require-metadata".to_owned());
        }
        flags
    }

    fn supernode(&self, record: &Record, process: &Process, directory: &Path) -> supernode::Config {
        let port = record.ports.supernode(process.slot);
        let mut own = self.base.supernode.clone();
        own.name.clone_from(&process.name);
        own.host.clone_from(&record.name);
        own.zone.clone_from(&record.zone);
        own.data_dir = record.state_directory_of(process, self.data.path());
        own.identity_dir = directory.join("identity");
        own.listen = to_bind(record, port);
        own.advertise = record.endpoint(port);
        own.join = record.supernodes();
        own.join.retain(|address| *address != own.advertise);
        if !self.is_set("supernode.voters") {
            own.voters = consensus::VOTERS_AUTOMATIC as u32;
        }
        if own.backup.directory.as_os_str().is_empty() {
            own.backup.directory = self.data.backups();
        }
        if !record.is_founding && own.admin.access_key_id.is_empty() {
            own.admin = supernode::Config::default().admin;
        }
        own
    }

    fn node(&self, record: &Record, process: &Process, directory: &Path) -> chunkserver::Config {
        let ports = record.ports;
        let mut own = self.base.chunkserver.clone();
        own.cluster.clone_from(&record.cluster);
        own.node.clone_from(&process.name);
        own.host.clone_from(&record.name);
        own.zone.clone_from(&record.zone);
        own.data_dir = record.state_directory_of(process, self.data.path());
        own.identity_dir = directory.join("identity");
        own.listen.control = to_bind(record, ports.node_control(process.slot));
        own.listen.data = to_bind(record, ports.node_data(process.slot));
        own.kv.listen = to_bind(record, ports.node_redis(process.slot));
        own.advertise.control = record.endpoint(ports.node_control(process.slot));
        own.advertise.data = record.endpoint(ports.node_data(process.slot));
        own.join = record.nodes();
        // A founder waits for every address in `join`, and no other node runs until the cluster has registered.
        own.join.retain(|address| *address != own.advertise.control && !record.awaits_cluster);
        own.supernodes = record.supernodes();
        own.durability = chunkserver::config::Durability::Automatic;
        if !own.cache.directory.as_os_str().is_empty() {
            own.cache.directory.push(&process.name);
        }
        if !process.is_arbiter() {
            let path = directory.join("chunks");
            own.store.directories = vec![chunkstore::config::DirectoryConfig { path, capacity_bytes: None }];
        }
        own
    }

    fn gateway(&self, record: &Record, process: &Process, directory: &Path) -> gateway::Config {
        let mut own = self.base.gateway.clone();
        own.host.clone_from(&record.name);
        own.name.clone_from(&process.name);
        own.identity_dir = directory.join("identity");
        own.supernodes = record.supernodes();
        if record.plain_http {
            own.tls.enabled = false;
            own.tls.allow_plain_http = true;
        }
        if !self.is_set("gateway.listen") {
            own.listen = to_bind(record, record.ports.console());
        }
        if own.s3.listen.is_empty() {
            own.s3.listen = to_bind(record, record.ports.s3());
        }
        let scheme = if own.tls.enabled { "https" } else { "http" };
        for (url, bound) in [(&mut own.public_url, &own.listen), (&mut own.s3.public_url, &own.s3.listen)] {
            if url.is_empty() {
                let port = common::address::parse(bound).map_or(0, |(_, port)| port);
                *url = format!("{scheme}://{}", record.endpoint(port));
            }
        }
        // IP addresses are always allowed.
        let names = self.hosts(record).into_iter().filter(|host| host.parse::<std::net::IpAddr>().is_err());
        own.allowed_hosts.extend(names.filter(|host| !host.contains('_')));
        own
    }

    /// The names and addresses for which the machine's certificates must be valid.
    pub(super) fn hosts(&self, record: &Record) -> Vec<String> {
        let gateway = &self.base.gateway;
        let host_of = |url: &String| Some(url.parse::<hyper::Uri>().ok()?.host()?.to_owned());
        let mut hosts = vec![record.address.clone(), config::host()];
        hosts.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
        hosts.extend([&gateway.public_url, &gateway.s3.public_url].into_iter().filter_map(host_of));
        hosts.extend(gateway.allowed_hosts.iter().cloned());
        without_duplicates(hosts.iter().filter_map(|host| parse_host(host).ok()))
    }
}
