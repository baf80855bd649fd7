//! Derives the configuration of each process from the machine's record and the user's further settings.

use std::path::Path;

use cli::context::Context;
use cli::output::failure::Failure;
use client::machines::ServerRole;
use common::error::chain;
use proto::error::ErrorCode;

use super::address::{parse_host, to_bind};
use super::data_dir::DataDir;
use super::record::{Process, Record, without_duplicates};
use crate::config::{self, Config};
use crate::local::ready::ADMIN;

/// The keys that `dbfs server` sets itself, by section.
const MANAGED_KEYS: [(&str, &str); 4] = [
    ("metrics", "listen"),
    ("supernode", "name zone host data_dir identity_dir listen advertise found join"),
    (
        "chunkserver",
        "cluster node zone host data_dir identity_dir listen advertise found join supernodes store.directories \
         kv.listen kv.advertise",
    ),
    ("gateway", "name identity_dir supernodes"),
];

/// The user's settings for all processes of the machine.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) base: Config,
    data: DataDir,
}

impl Settings {
    /// Reads the file that `record` names, and the environment.
    pub(super) fn load(context: &Context, data: &DataDir, record: &Record) -> Result<Self, Failure> {
        let environment = &context.environment;
        let mut base = match &record.config {
            Some(file) => config::load(file, environment, &[])?,
            None => common::config::apply(Config::default(), &common::config::overrides_in(environment.pairs()))
                .map_err(|error| Failure::of(ErrorCode::Config, chain(&error)))?,
        };
        check_unmanaged(&base)?;
        let admin = &mut base.supernode.admin;
        match (environment.value("DBFS_ADMIN_ACCESS_KEY_ID"), environment.value("DBFS_ADMIN_SECRET_ACCESS_KEY")) {
            (None, None) => {}
            (Some(id), Some(secret)) => {
                proto::account::check_key_credentials(id, secret).map_err(|rule| {
                    Failure::usage(format!("DBFS_ADMIN_ACCESS_KEY_ID or DBFS_ADMIN_SECRET_ACCESS_KEY: {rule}"))
                })?;
                id.clone_into(&mut admin.access_key_id);
                secret.clone_into(&mut admin.secret_access_key);
            }
            _ => return Err(Failure::usage("set both DBFS_ADMIN_ACCESS_KEY_ID and DBFS_ADMIN_SECRET_ACCESS_KEY")),
        }
        if admin.user.is_empty() {
            ADMIN.clone_into(&mut admin.user);
        }
        if admin.password_file.as_os_str().is_empty() {
            admin.password_file = data.home.password_file();
        }
        Ok(Self { base, data: data.clone() })
    }

    /// Validates the configurations of all processes, and returns the addresses that they bind.
    pub(super) fn validate(&self, record: &Record) -> Result<Vec<String>, Failure> {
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
        let metrics_port = match process.role {
            ServerRole::Supernode => {
                config.supernode = self.supernode(record, process, &directory);
                record.ports.supernode_metrics(process.slot)
            }
            ServerRole::Chunkserver => {
                config.chunkserver = self.node(record, process, &directory);
                record.ports.node_metrics(process.slot)
            }
            ServerRole::Gateway => {
                config.gateway = self.gateway(record, process, &directory);
                record.ports.gateway_metrics()
            }
        };
        config.metrics.listen = to_bind(record, metrics_port);
        config
    }

    fn supernode(&self, record: &Record, process: &Process, directory: &Path) -> supernode::Config {
        let port = record.ports.supernode(process.slot);
        let mut own = self.base.supernode.clone();
        own.name.clone_from(&process.name);
        own.host.clone_from(&record.name);
        own.zone.clone_from(&record.zone);
        own.data_dir = directory.join("data");
        own.identity_dir = directory.join("identity");
        own.listen = to_bind(record, port);
        own.advertise = record.endpoint(port);
        own.join = record.supernodes();
        own.join.retain(|address| *address != own.advertise);
        if own.voters == supernode::Config::default().voters {
            own.voters = consensus::VOTERS_AUTOMATIC as u32;
        }
        if own.backup.directory.as_os_str().is_empty() {
            own.backup.directory = self.data.path().join("backups");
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
        own.data_dir = directory.join("data");
        own.identity_dir = directory.join("identity");
        own.listen.control = to_bind(record, ports.node_control(process.slot));
        own.listen.data = to_bind(record, ports.node_data(process.slot));
        own.kv.listen = to_bind(record, ports.node_redis(process.slot));
        own.advertise.control = record.endpoint(ports.node_control(process.slot));
        own.advertise.data = record.endpoint(ports.node_data(process.slot));
        own.join = record.nodes();
        own.join.retain(|address| *address != own.advertise.control);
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
        own.name.clone_from(&process.name);
        own.identity_dir = directory.join("identity");
        own.supernodes = record.supernodes();
        if record.plain_http {
            own.tls.enabled = false;
            own.tls.allow_plain_http = true;
        }
        if own.listen == gateway::Config::default().listen {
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

fn check_unmanaged(base: &Config) -> Result<(), Failure> {
    let given = serde_json::to_value(base).unwrap_or_default();
    let defaults = serde_json::to_value(Config::default()).unwrap_or_default();
    for (section, keys) in MANAGED_KEYS {
        for key in keys.split_whitespace() {
            let pointer = format!("/{section}/{}", key.replace('.', "/"));
            if given.pointer(&pointer) != defaults.pointer(&pointer) {
                return Err(Failure::of(ErrorCode::Config, format!("`dbfs server` sets {section}.{key} itself"))
                    .hint("remove the key; `dbfs server --help` lists the flags for names, addresses and disks"));
            }
        }
    }
    Ok(())
}
