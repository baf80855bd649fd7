//! Turns the flags and the stored record into a machine that can start: a new one, or one that has run before.
//!
//! Invariants:
//! - The record is written last. A failure before that leaves nothing that a later start would take for a machine.
//! - [`origin`] decides whether a machine is new. A machine that still runs elsewhere is not started again here.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::options::{SERVER_DATA, SERVICE_DATA_DIR};
use cli::output::failure::{Exit, Failure};
use cli::process::is_locked;
use client::machines::{JoinRequest, MachineKey, ServerRole};
use proto::error::ErrorCode;

use super::args::Args;
use super::data_dir::{DataDir, new_key, read_key, write_key};
use super::founding::FirstStart;
use super::join::{self, Inviter, Seed};
use super::origin::{self, Finding, Source};
use super::record::{self, Disk, Purpose, Record};
use super::settings::{Kept, Settings};
use super::{address, disks, later_token, master_key, roles};
use crate::local::layout::cluster_name;

/// The directory below which the manual mounts disks.
const USUAL_DISKS: &str = "/srv/dbfs";

/// A machine that is ready to start.
#[derive(Clone)]
pub(super) struct Machine {
    pub(super) data: DataDir,
    pub(super) record: Record,
    pub(super) key: MachineKey,
    pub(super) settings: Settings,
    /// The latest settings that have worked. Those in `settings` may still be on trial.
    pub(super) kept: Kept,
}

/// Returns the machine, and the lock of its data directory.
pub(super) async fn prepare(context: &Context, args: &Args) -> Result<(Machine, File), Failure> {
    let data = DataDir::choose(context, args.data.as_deref())?;
    if data.home.exists() {
        let message = format!("{} has an installation of `dbfs up`", data.path().display());
        return Err(Failure::of(ErrorCode::Exists, message).hint("use another directory with --data"));
    }
    if let Some(warning) = common::disk::ownership::root_warning(data.path()) {
        context.console.warn(&warning);
    }
    if args.data.is_none() && context.environment.get(SERVER_DATA).is_none() {
        check_no_service(&data)?;
    }
    let seed = args.join.as_deref().map(Seed::parse).transpose()?;
    match find_record(context, &data, &args.all_disks()?)? {
        Some(record) => Box::pin(resume(context, args, data, record, seed)).await,
        None => Box::pin(create(context, args, data, seed)).await,
    }
}

/// Fails if a start in the default directory would create a second machine beside the system service.
fn check_no_service(data: &DataDir) -> Result<(), Failure> {
    if data.path().join(record::FILE).exists() || !Path::new(SERVICE_DATA_DIR).join(record::FILE).exists() {
        return Ok(());
    }
    Err(Failure::of(ErrorCode::Exists, "this machine's server is the service dbfs-server")
        .hint("add --service to change and restart it; a second, separate server needs --data"))
}

/// The newest copy of the record, with the current paths of the disks.
fn find_record(context: &Context, data: &DataDir, given: &[PathBuf]) -> Result<Option<Record>, Failure> {
    let read = Record::read(data.path());
    let own = read.as_ref().ok().and_then(Option::as_ref);
    let findings = examine_disks(data, own, given);
    let Some(mut record) = origin::decide(own, &findings)? else { return read };
    disks::follow_moves(&mut record, &Vec::from_iter(findings.into_iter().map(|finding| finding.path)));
    let present = record.disks.iter().filter(|disk| disks::is_present(disk).unwrap_or(false));
    present.map(Disk::directory).chain([data.path().to_owned()]).try_for_each(|it| check_owner(&it))?;
    if own.is_none() {
        check_unused(&record, data.path())?;
        let directory = data.path().display();
        context.console.warn(&format!("{directory} has no usable record of {}; using the disks' copy", record.name));
    }
    Ok(Some(record))
}

fn examine_disks(data: &DataDir, own: Option<&Record>, given: &[PathBuf]) -> Vec<Finding> {
    let examine = |source| move |path: PathBuf| Finding { content: disks::examine(&path), path, source };
    let named = given.iter().cloned().chain([data.path().to_owned()]);
    let mut findings = Vec::from_iter(named.map(examine(Source::Given)));
    let known = own.or_else(|| findings.iter().find_map(Finding::record_in_service));
    let listed = Vec::from_iter(known.iter().flat_map(|record| &record.disks).map(|disk| disk.path.clone()));
    // If the service exists, the usual disks are its own.
    let has_service = !matches!(Path::new(SERVICE_DATA_DIR).join(record::FILE).try_exists(), Ok(false));
    if known.is_none() && given.is_empty() && !has_service {
        let below = std::fs::read_dir(USUAL_DISKS).into_iter().flatten().flatten().map(|entry| entry.path());
        findings.extend(below.chain([USUAL_DISKS.into()]).map(examine(Source::Nearby)));
    }
    findings.extend(listed.into_iter().map(examine(Source::Listed)));
    findings
}

/// Fails if another user's server has written the record in `directory`. It could not read this user's files.
fn check_owner(directory: &Path) -> Result<(), Failure> {
    let owner = directory.join(record::FILE).metadata().map(|metadata| metadata.uid());
    let Some(owner) = owner.ok().filter(|owner| *owner != rustix::process::geteuid().as_raw()) else { return Ok(()) };
    let message = format!("{} belongs to the server of the user with id {owner}", directory.display());
    Err(Failure::new(Exit::Denied, ErrorCode::LocalFile, message)
        .hint("run the server as that user, or add --service; to keep this user, change the owner with `chown -R`"))
}

/// Fails if a server runs on the disks.
pub(super) fn check_unused(record: &Record, data_dir: &Path) -> Result<(), Failure> {
    for node in record.of_role(ServerRole::Chunkserver) {
        let chunks = record.directory_of(node, data_dir).join("chunks");
        if is_locked(&chunks) {
            let message = format!("another `dbfs server` uses {}", chunks.display());
            return Err(Failure::of(ErrorCode::DataDirInUse, message).hint("stop it first, or use other disks"));
        }
    }
    Ok(())
}

/// Adds and returns the metadata disk in `args`, unless the machine knows it.
fn add_metadata_disk(context: &Context, args: &Args, record: &mut Record) -> Result<Option<Disk>, Failure> {
    let Some(path) = args.metadata_disk()? else { return Ok(None) };
    if let Some(known) = record.disks.iter().find(|disk| disks::is_same_path(&disk.path, &path)) {
        if known.purpose == Purpose::Metadata {
            return Ok(None);
        }
        return Err(Failure::usage(format!("{} is a disk for chunks", path.display()))
            .hint("name another directory with --metadata-disk"));
    }
    if record.removed_disks.iter().any(|removed| disks::is_same_path(removed, &path)) {
        context.console.warn(&format!("ignoring the former disk {}; name a new directory on it", path.display()));
        return Ok(None);
    }
    let added = disks::add_for_metadata(record, &path, &context.seams.random)?;
    if !record.processes.is_empty() {
        context.console.warn("the existing disks keep their metadata; only new disks use the metadata disk");
    }
    Ok(Some(added))
}

/// Adds the metadata disk in `args` and those of `paths` that the machine does not know, and returns them.
fn add_new_disks(context: &Context, args: &Args, record: &mut Record, paths: &[PathBuf]) -> Result<Vec<Disk>, Failure> {
    let mut added = Vec::from_iter(add_metadata_disk(context, args, record)?);
    for path in paths {
        if added.iter().any(|disk: &Disk| disks::is_same_path(&disk.path, path)) {
            return Err(Failure::usage(format!("the disk {} is given twice", path.display())));
        }
        if record.disks.iter().any(|disk| disks::is_same_path(&disk.path, path)) {
            continue;
        }
        if record.removed_disks.iter().any(|removed| disks::is_same_path(removed, path)) {
            let path = path.display();
            context.console.warn(&format!("ignoring the former disk {path}; `dbfs node disk add {path}` adds it"));
            continue;
        }
        added.push(disks::add(record, path, &context.seams.random)?);
    }
    Ok(added)
}

async fn create(context: &Context, args: &Args, data: DataDir, seed: Option<Seed>) -> Result<(Machine, File), Failure> {
    let key = read_key(data.path()).unwrap_or_else(|| new_key(&context.seams.random));
    let mut record = Record::new();
    record.id.clone_from(&key.id);
    args.remember(&mut record)?;
    let given = Some(args.disks()?).filter(|paths| !paths.is_empty());
    add_new_disks(context, args, &mut record, &given.unwrap_or_else(|| vec![data.path().to_owned()]))?;
    let settings = Settings::load(context, &data, &record, Kept::default())?;
    settings.base.encryption.load(context).await?;
    let mut machine = Machine { data, record, key, kept: settings.kept.clone(), settings };
    let created = match (seed, args.token(context)?) {
        (None, None) => found(context, &mut machine).await,
        (Some(seed), Some(token)) => join(context, &mut machine, &Inviter::connect(context, &seed, token).await?).await,
        (Some(_), None) => Err(Failure::usage("--join needs a token")
            .hint("run `dbfs invite` on that machine, and pass the token with --token-file or DBFS_JOIN_TOKEN")),
        (None, Some(_)) => Err(Failure::usage("DBFS_JOIN_TOKEN is set, but --join is missing")),
    };
    let lock = created.inspect_err(|_| machine.record.disks.iter().for_each(disks::uninitialize))?;
    machine.data.save(&mut machine.record)?;
    Ok((machine, lock))
}

async fn found(context: &Context, machine: &mut Machine) -> Result<File, Failure> {
    let first_start = FirstStart::from_environment(context, &machine.settings)?;
    let record = &mut machine.record;
    record.is_founding = true;
    record.cluster = cluster_name(0);
    record.roles = vec![ServerRole::Supernode, ServerRole::Chunkserver, ServerRole::Gateway];
    record.address = address::current(record);
    roles::add_missing(record, machine.data.path());
    let _listeners = address::listen(&machine.settings.validate(record)?)?;
    address::check_own(context, record).await?;
    let lock = create_directories(machine)?;
    machine.record.ca_pem = first_start.create_files(context, &machine.data)?;
    Ok(lock)
}

async fn join(context: &Context, machine: &mut Machine, inviter: &Inviter) -> Result<File, Failure> {
    machine.record.other_supernodes = vec![inviter.supernode.clone()];
    machine.record.address = address::current(&machine.record);
    let request = join::request(&machine.record, &machine.settings, &machine.key);
    let request = JoinRequest { site: machine.record.site.clone(), ..request };
    let mut expected = machine.record.clone();
    inviter.check(context, &mut expected, request.clone()).await?;
    if !machine.settings.base.encryption.is_set() {
        master_key::check_unencrypted(context, &inviter.supernode, &inviter.ca_pem).await?;
    }
    roles::add_missing(&mut expected, machine.data.path());
    let _listeners = address::listen(&machine.settings.validate(&expected)?)?;
    inviter.check_own_ports(&expected, request.clone()).await?;
    let lock = create_directories(machine)?;
    inviter.join(&mut machine.record, request).await?;
    roles::add_missing(&mut machine.record, machine.data.path());
    Ok(lock)
}

fn create_directories(machine: &Machine) -> Result<File, Failure> {
    machine.record.disks.iter().try_for_each(disks::initialize)?;
    let lock = machine.data.lock()?;
    write_key(machine.data.path(), &machine.key)?;
    Ok(lock)
}

async fn resume(
    context: &Context,
    args: &Args,
    data: DataDir,
    mut record: Record,
    seed: Option<Seed>,
) -> Result<(Machine, File), Failure> {
    let lock = data.lock()?;
    let mut stored_record = record.clone();
    args.remember(&mut record)?;
    let has_new_endpoint = record.address != stored_record.address || record.ports != stored_record.ports;
    let current = address::current(&record);
    address::move_to(&mut record, &current);
    if has_new_endpoint {
        let _listener = address::listen(&[address::to_bind(&record, record.ports.supernode(0))])?;
        address::check_own(context, &record).await?;
    }
    let added = add_new_disks(context, args, &mut record, &args.disks()?)?;
    if !added.is_empty() {
        roles::add_missing(&mut record, data.path());
    }
    // Clients expect a supernode at the first port, also after its disk was removed.
    let supernodes = record.processes.iter_mut().filter(|process| process.role == ServerRole::Supernode);
    if let Some(first) = supernodes.min_by_key(|process| process.slot) {
        first.slot = 0;
    }
    let mut settings = Settings::load(context, &data, &record, Kept::find(&data, &record))?;
    if record.is_founding {
        FirstStart::restore_access_key(&data, &mut settings);
    }
    settings.validate(&record)?;
    let directories = std::iter::once(data.path().to_owned()).chain(record.disks.iter().map(Disk::directory));
    let stored = directories.filter_map(|directory| read_key(&directory)).find(|key| key.id == record.id);
    let has_key = stored.is_some();
    let key = stored.unwrap_or_else(|| MachineKey { id: record.id.clone(), ..new_key(&context.seams.random) });
    let mut machine = Machine { data, record, key, kept: settings.kept.clone(), settings };
    if has_key && machine.record.address != stored_record.address {
        seed.iter().for_each(|seed| seed.add_to(&mut stored_record));
        let report = join::bare_report(&machine.record, &machine.settings, &machine.key);
        Box::pin(join::check_not_running(context, &report, &stored_record)).await?;
    }
    match seed {
        Some(seed) => Box::pin(join_again(context, args, &mut machine, &seed, has_key)).await?,
        None if !has_key => return Err(lost_key()),
        None if args.token(context).ok().flatten().is_some_and(|token| !join::has_used(&machine.record, &token)) => {
            later_token::warn_unused(context, "DBFS_JOIN_TOKEN is set, but --join is missing");
        }
        None => {}
    }
    if let Some(warning) = args.site_warning(&machine.record) {
        context.console.warn(&warning);
    }
    write_key(machine.data.path(), &machine.key)?;
    added.iter().try_for_each(disks::initialize)?;
    machine.data.save(&mut machine.record)?;
    Ok((machine, lock))
}

fn other_installation() -> Failure {
    Failure::of(ErrorCode::Exists, "this machine already belongs to another installation")
        .hint("start it without --join, or join with an empty --data directory and empty disks")
}

fn lost_key() -> Failure {
    Failure::of(ErrorCode::Identity, "this machine has lost its key with its data directory")
        .hint("run `dbfs invite`, and start with --join and the new token; the disks keep their data")
}

/// Handles `--join` on a machine that has run before. A token that it has used is skipped, so that the command of the
/// first start also works for later ones. Another adds roles, or admits a machine whose key the installation lacks.
async fn join_again(
    context: &Context,
    args: &Args,
    machine: &mut Machine,
    seed: &Seed,
    has_key: bool,
) -> Result<(), Failure> {
    let record = &mut machine.record;
    if record.other_supernodes.is_empty() && record.other_nodes.is_empty() && record.token_digest.is_empty() {
        return Err(other_installation());
    }
    let token = match args.token(context) {
        Err(failure) if has_key => {
            later_token::warn_unused(context, &failure.message);
            None
        }
        read => read?,
    };
    let Some(token) = token.filter(|token| !join::has_used(record, token)) else {
        seed.add_to(record);
        address::move_to(record, &address::current(record));
        return if has_key { Ok(()) } else { Err(lost_key()) };
    };
    if !token.pins(&record.ca_pem) {
        return Err(other_installation());
    }
    let inviter = match Inviter::connect(context, seed, token).await {
        // The other machines may be waiting for this one.
        Err(failure) if has_key => {
            later_token::warn_unused(context, &failure.message);
            return Ok(());
        }
        connected => connected?,
    };
    if has_key {
        let report = join::bare_report(record, &machine.settings, &machine.key);
        match inviter.client.machines().check_in(&report, None).await {
            Ok(_) => {
                let Machine { data, record, key, settings, .. } = machine;
                return later_token::add_roles(context, &inviter, data, record, key, settings).await;
            }
            Err(error) if error.error_code() == ErrorCode::MachineUnknown => {}
            Err(error) => {
                later_token::warn_unused(context, &Failure::from(error).message);
                return Ok(());
            }
        }
    }
    replace_key(context, &inviter, machine).await
}

/// Joins a machine under its old id, and keeps its data.
async fn replace_key(context: &Context, inviter: &Inviter, machine: &mut Machine) -> Result<(), Failure> {
    let record = &mut machine.record;
    let request = join::request(record, &machine.settings, &machine.key);
    let mut expected = record.clone();
    inviter.check(context, &mut expected, request.clone()).await?;
    if expected.cluster != record.cluster || record.roles.iter().any(|role| !expected.roles.contains(role)) {
        let cluster = if record.cluster.is_empty() { String::new() } else { format!(" --cluster {}", record.cluster) };
        return Err(Failure::of(ErrorCode::JoinToken, "the token does not grant the roles that this machine has")
            .hint(format!("run `dbfs invite --roles {}{cluster}`", ServerRole::join(&record.roles))));
    }
    let gains_supernode = expected.roles.contains(&ServerRole::Supernode) && !record.has_process(ServerRole::Supernode);
    if gains_supernode && !machine.settings.base.encryption.is_set() {
        master_key::check_unencrypted(context, &inviter.supernode, &inviter.ca_pem).await?;
    }
    // If the machine was retired, its keys are revoked. Only a gateway can take another key and keep its place.
    for gateway in record.of_role(ServerRole::Gateway) {
        let identity = record.directory_of(gateway, machine.data.path()).join("identity");
        if identity.exists() {
            std::fs::remove_dir_all(&identity).map_err(|error| Failure::local("cannot delete", &identity, &error))?;
        }
    }
    inviter.join(record, request).await?;
    roles::add_missing(record, machine.data.path());
    Ok(())
}
