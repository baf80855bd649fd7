//! Creates the files of a new installation: CA, identities, the administrator's password, a configuration per
//! process, the plan.
//!
//! Invariant: the plan is written last. If a crash leaves no plan, the next `dbfs up` creates the files again and keeps
//! the CA and the password. The directory must be empty or already hold an installation, because `--purge` deletes the
//! whole directory.

use std::path::Path;

use cli::output::failure::Failure;
use common::disk::ownership::create_inheriting;
use common::disk::{create_directories, space_at, write_durably};
use common::random::Random;
use common::tls::{Authority, Role};
use common::units::ByteCount;
use proto::error::ErrorCode;
use role::config::{Config, host};
use serde_json::Value;

use super::layout::{Cluster, Durability, InstallationDir, Kind, Plan, Process, threads_per_runtime, voters_setting};
use super::ready::ADMIN;

/// The share of free disk space that all nodes together may use for chunks. The rest is left for metadata, logs and
/// other programs.
const SHARED_PERMILLE: u64 = 900;
const LOOPBACK: &str = "127.0.0.1";

/// Creates all files of `plan` in `home`. `tune` can change every configuration before it is written.
pub(crate) fn create_files(
    home: &InstallationDir,
    plan: &Plan,
    random: &Random,
    tune: impl Fn(&mut Config),
) -> Result<(), Failure> {
    create_private(home.path())?;
    let authority = Authority::open_or_create(&ensure_directory(home.ca())?)?;
    if !home.password_file().exists() {
        cli::secret::generate(&home.password_file(), random)?;
    }
    create_processes(home, &authority, plan, |_| true, tune)
}

/// Creates the files of the processes of `plan` whose kind `is_new`, and saves the plan.
pub(crate) fn create_processes(
    home: &InstallationDir,
    authority: &Authority,
    plan: &Plan,
    is_new: impl Fn(Kind<'_>) -> bool,
    tune: impl Fn(&mut Config),
) -> Result<(), Failure> {
    let capacity = node_capacity(home, plan)?;
    for (process, kind, _) in plan.processes().into_iter().filter(|(_, kind, _)| is_new(*kind)) {
        let (role, mut config) = match kind {
            Kind::Supernode => (Role::Supernode, supernode(home, plan, process)),
            Kind::Chunkserver(cluster) => {
                (Role::Chunkserver(cluster.name.clone()), chunkserver(home, plan, cluster, process, capacity))
            }
            Kind::Gateway => (Role::Gateway, gateway(home, plan, process)),
        };
        if kind != Kind::Gateway {
            ensure_directory(home.data(&process.name))?;
        }
        tune(&mut config);
        create_process(home, authority, &process.name, &role, &config)?;
    }
    home.save(plan)
}

/// Each node's share of the free disk space.
fn node_capacity(home: &InstallationDir, plan: &Plan) -> Result<ByteCount, Failure> {
    let nodes: u64 = plan.clusters.iter().map(|cluster| cluster.nodes.len() as u64).sum();
    Ok(ByteCount::new(free_space(home.path())?.get() / 1000 * SHARED_PERMILLE / nodes.max(1)))
}

/// Creates the files of the new gateways in `plan`, and saves the plan. `existing` is the number of old gateways.
pub(super) fn create_gateways(home: &InstallationDir, plan: &Plan, existing: usize) -> Result<(), Failure> {
    for process in plan.gateways().iter().skip(existing) {
        let authority = Authority::open(&home.ca())?;
        create_process(home, &authority, &process.name, &Role::Gateway, &gateway(home, plan, process))?;
    }
    home.save(plan)
}

fn create_process(
    home: &InstallationDir,
    authority: &Authority,
    name: &str,
    role: &Role,
    config: &Config,
) -> Result<(), Failure> {
    authority.issue(role, &[LOOPBACK.to_owned()], &ensure_directory(home.identity(name))?)?;
    let heading = format!("{name} of a local installation, created by `dbfs up`, which keeps your changes.");
    write_config(&home.config(name), &heading, config)
}

/// Checks that `home` is missing, empty, or an installation, and not a directory with other files.
pub(crate) fn check_directory(home: &InstallationDir) -> Result<(), Failure> {
    if home.lock_file().exists() {
        return Ok(());
    }
    let mut entries = match std::fs::read_dir(home.path()) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(Failure::local("cannot use", home.path(), &error)),
    };
    if entries.next().is_none() {
        return Ok(());
    }
    let message = format!("{} is neither empty nor an installation of `dbfs up`", home.path().display());
    Err(Failure::of(ErrorCode::Exists, message).hint("use another directory with --data"))
}

/// Creates `directory` with access for this user only.
pub(crate) fn create_private(directory: &Path) -> Result<(), Failure> {
    create_directories(directory, 0o700).map_err(|error| Failure::local("cannot create", directory, &error))
}

/// Like [`create_private`], but for the files of a server that may later run as another user. If root creates
/// `directory` inside another user's directory, that user becomes the owner of the new directory.
pub(crate) fn create_for_server(directory: &Path) -> Result<(), Failure> {
    let created = create_inheriting(directory, || create_directories(directory, 0o700));
    created.map_err(|error| Failure::local("cannot create", directory, &error))
}

fn ensure_directory(directory: std::path::PathBuf) -> Result<std::path::PathBuf, Failure> {
    create_private(&directory)?;
    Ok(directory)
}

/// The free space that an unprivileged user may use on the file system of `directory`.
pub fn free_space(directory: &Path) -> Result<ByteCount, Failure> {
    let space = space_at(directory);
    Ok(space.map_err(|error| Failure::local("cannot read the free space of", directory, &error))?.available)
}

fn peer_addresses(all: &[Process], own: &Process) -> Vec<String> {
    let others = all.iter().filter(|process| process.name != own.name);
    others.map(|process| process.control.clone()).collect()
}

fn supernode(home: &InstallationDir, plan: &Plan, process: &Process) -> Config {
    let mut config = Config::default();
    config.metrics.listen.clone_from(&process.metrics);
    let own = &mut config.supernode;
    own.name.clone_from(&process.name);
    own.host = host();
    own.data_dir = home.data(&process.name);
    own.identity_dir = home.identity(&process.name);
    own.listen.clone_from(&process.control);
    own.join = peer_addresses(&plan.supernodes, process);
    own.voters = plan.size().supernodes;
    own.admin.user = ADMIN.to_owned();
    own.admin.password_file = home.password_file();
    own.backup.directory = home.path().join("backups");
    config
}

fn chunkserver(
    home: &InstallationDir,
    plan: &Plan,
    cluster: &Cluster,
    process: &Process,
    capacity: ByteCount,
) -> Config {
    let mut config = Config::default();
    config.metrics.listen.clone_from(&process.metrics);
    let own = &mut config.chunkserver;
    own.cluster.clone_from(&cluster.name);
    own.node.clone_from(&process.name);
    own.host = host();
    own.data_dir = home.data(&process.name);
    own.identity_dir = home.identity(&process.name);
    own.listen.control.clone_from(&process.control);
    own.listen.data.clone_from(&process.data);
    own.kv.listen.clone_from(&process.resp);
    own.join = peer_addresses(&cluster.nodes, process);
    own.voters = voters_setting(cluster.nodes.len() as u32);
    let threads = threads_per_runtime();
    own.limits.control_threads = own.limits.control_threads.min(threads);
    own.limits.data_threads = own.limits.data_threads.min(threads);
    own.supernodes = plan.seeds();
    own.durability = match plan.durability {
        Durability::Full => chunkserver::config::Durability::Full,
        Durability::Reduced => chunkserver::config::Durability::Reduced,
    };
    own.store.directories =
        vec![chunkstore::config::DirectoryConfig { path: own.data_dir.join("chunks"), capacity_bytes: Some(capacity) }];
    config
}

fn gateway(home: &InstallationDir, plan: &Plan, process: &Process) -> Config {
    let mut config = Config::default();
    config.metrics.listen.clone_from(&process.metrics);
    let own = &mut config.gateway;
    own.name.clone_from(&process.name);
    own.identity_dir = home.identity(&process.name);
    own.supernodes = plan.seeds();
    process.address().clone_into(&mut own.listen);
    process.s3_address().clone_into(&mut own.s3.listen);
    // Serve plain HTTP, because browsers do not trust the installation's CA.
    own.tls.enabled = false;
    config
}

/// Writes the comment `heading` and the non-default keys of `config` to `path`.
pub(crate) fn write_config(path: &Path, heading: &str, config: &Config) -> Result<(), Failure> {
    let fail = |error: std::io::Error| Failure::local("cannot write", path, &error);
    let differing = non_default_values(config).map_err(|error| fail(error.into()))?;
    let text = common::config::to_yaml(&differing).map_err(|reason| fail(std::io::Error::other(reason)))?;
    let text = format!(
        "# {heading}\n# Missing keys have their defaults: `dbfs config-defaults` lists and explains every key.\n{text}"
    );
    write_if_changed(path, text.as_bytes(), 0o600)
}

/// Skips the write if nothing has changed, so that servers also start on a full disk.
pub(crate) fn write_if_changed(path: &Path, content: &[u8], mode: u32) -> Result<(), Failure> {
    if std::fs::read(path).is_ok_and(|stored| stored == content) {
        return Ok(());
    }
    write_durably(path, content, mode).map_err(|error| Failure::local("cannot write", path, &error))
}

/// The keys of `config` whose values are not the defaults.
fn non_default_values(config: &Config) -> serde_json::Result<Value> {
    let (own, default) = (serde_json::to_value(config)?, serde_json::to_value(Config::default())?);
    Ok(strip_defaults(own, &default).unwrap_or_else(|| Value::Object(serde_json::Map::new())))
}

/// `own` without the values that equal those in `default`; `None` if nothing is left.
fn strip_defaults(own: Value, default: &Value) -> Option<Value> {
    match (own, default) {
        (own, default) if own == *default => None,
        (Value::Object(own), Value::Object(default)) => {
            let kept = own.into_iter().filter_map(|(key, value)| {
                let other = default.get(&key).unwrap_or(&Value::Null);
                Some((key, strip_defaults(value, other)?))
            });
            Some(Value::Object(kept.collect()))
        }
        (own, _) => Some(own),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::layout::Size;

    #[test]
    fn a_new_installation_can_be_started() {
        let directory = tempfile::tempdir().unwrap();
        let home = InstallationDir::new(directory.path().join("local"));
        let size = Size { supernodes: 3, clusters: 1, nodes: 3 };
        let plan = Plan::new(size, Durability::Full, 20_000..).unwrap().with_gateways(1, 20_000..).unwrap();
        let plan = plan.with_resp(20_000..).unwrap().with_s3(20_000..).unwrap();
        create_files(&home, &plan, &Random::seeded(1), |_| ()).unwrap();
        let password = std::fs::read_to_string(home.password_file()).unwrap();
        assert_eq!(password.trim().len(), 24);
        for (process, kind, _) in plan.processes() {
            let config: Config = common::config::load(&home.config(&process.name)).unwrap();
            common::tls::Identity::load(&home.identity(&process.name)).unwrap();
            // The file has only keys that differ from the defaults, and no section of the other role.
            let text = std::fs::read_to_string(home.config(&process.name)).unwrap();
            let other = match kind {
                Kind::Supernode => "chunkserver:",
                Kind::Chunkserver(_) | Kind::Gateway => "supernode:",
            };
            assert!(!text.contains(other) && !text.contains("timings"), "{text}");
            assert_eq!(config.chunkserver.kv.listen, process.resp);
            assert_eq!(config.gateway.s3.listen, process.s3_address());
            match kind {
                Kind::Supernode => assert_eq!(config.supernode.join.len(), 2),
                Kind::Chunkserver(_) => assert_eq!(config.chunkserver.validate(), Ok(())),
                Kind::Gateway => config.gateway.validate().unwrap(),
            }
        }
        create_files(&home, &plan, &Random::seeded(2), |_| ()).unwrap();
        assert_eq!(std::fs::read_to_string(home.password_file()).unwrap(), password);
    }

    #[test]
    fn directory_with_unrelated_files_is_not_provisioned() {
        let directory = tempfile::tempdir().unwrap();
        let home = InstallationDir::new(directory.path().to_owned());
        check_directory(&home).unwrap();
        std::fs::write(directory.path().join("thesis.tex"), "x").unwrap();
        assert_eq!(check_directory(&home).unwrap_err().code, "E_EXISTS");
        std::fs::write(home.lock_file(), "").unwrap();
        check_directory(&home).unwrap();
        check_directory(&InstallationDir::new(directory.path().join("missing"))).unwrap();
    }
}
