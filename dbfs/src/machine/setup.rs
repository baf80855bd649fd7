//! Turns the flags and the stored record into a machine that can start: a new one, or one that has run before.
//!
//! Invariants:
//! - The record is written last. A failure before that leaves nothing that a later start would take for a machine.
//! - A machine is new only if neither its data directory nor any of its disks has a record.

use std::fs::File;
use std::path::PathBuf;

use cli::context::Context;
use cli::output::failure::Failure;
use client::machines::{CheckIn, MachineKey, ServerRole};
use proto::error::ErrorCode;

use super::args::Args;
use super::configs::Settings;
use super::data_dir::{DataDir, new_key, read_key, write_key};
use super::founding::FirstStart;
use super::join::{self, Inviter, Seed};
use super::record::{DISK_DIRECTORY, Disk, Record};
use super::{address, disks, roles};
use crate::local::layout::cluster_name;
use crate::local::process::is_locked;

/// A machine that is ready to start.
#[derive(Clone)]
pub(super) struct Machine {
    pub(super) data: DataDir,
    pub(super) record: Record,
    pub(super) key: MachineKey,
    pub(super) settings: Settings,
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
    let seed = args.join.as_deref().map(Seed::parse).transpose()?;
    match find_record(context, &data, &args.disks()?)? {
        Some(record) => Box::pin(resume(context, args, data, record, seed)).await,
        None => Box::pin(create(context, args, data, seed)).await,
    }
}

/// The newest copy of the record, with the current paths of the disks.
fn find_record(context: &Context, data: &DataDir, given: &[PathBuf]) -> Result<Option<Record>, Failure> {
    let own = Record::read(data.path());
    let copy_at = |path: &PathBuf| Record::read(&path.join(DISK_DIRECTORY)).ok().flatten();
    let mut paths = [given, &[data.path().to_owned()]].concat();
    let Some(first) = own.clone().ok().flatten().or_else(|| paths.iter().find_map(copy_at)) else {
        return own;
    };
    paths.extend(first.disks.iter().map(|disk| disk.path.clone()));
    let newer = paths.iter().filter_map(copy_at).filter(|copy| copy.id == first.id && copy.revision > first.revision);
    let mut record = newer.max_by_key(|copy| copy.revision).unwrap_or(first);
    disks::follow_moves(&mut record, &paths);
    if !matches!(own, Ok(Some(_))) {
        check_unused(&record, data)?;
        let directory = data.path().display();
        context.console.warn(&format!("{directory} has no usable record of {}; using the disks' copy", record.name));
    }
    Ok(Some(record))
}

/// Fails if a server with another data directory runs on the disks.
fn check_unused(record: &Record, data: &DataDir) -> Result<(), Failure> {
    for node in record.of_role(ServerRole::Chunkserver) {
        let chunks = record.directory_of(node, data.path()).join("chunks");
        if is_locked(&chunks) {
            let message = format!("another `dbfs server` uses {}", chunks.display());
            return Err(Failure::of(ErrorCode::DataDirInUse, message).hint("stop it first, or use other disks"));
        }
    }
    Ok(())
}

/// Adds those of `paths` that the machine does not know, and returns them.
fn add_new_disks(context: &Context, record: &mut Record, paths: &[PathBuf]) -> Result<Vec<Disk>, Failure> {
    let mut added = Vec::new();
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
    add_new_disks(context, &mut record, &given.unwrap_or_else(|| vec![data.path().to_owned()]))?;
    let settings = Settings::load(context, &data, &record)?;
    settings.base.encryption.load(context).await?;
    let mut machine = Machine { data, record, key, settings };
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
    let mut expected = machine.record.clone();
    inviter.check(context, &mut expected, request.clone()).await?;
    if !machine.settings.base.encryption.is_set() {
        inviter.check_unencrypted(context).await?;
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
    let earlier = record.endpoint(record.ports.supernode(0));
    args.remember(&mut record)?;
    let has_new_endpoint = earlier != record.endpoint(record.ports.supernode(0));
    record.address = address::current(&record);
    if has_new_endpoint {
        let _listener = address::listen(&[address::to_bind(&record, record.ports.supernode(0))])?;
        address::check_own(context, &record).await?;
    }
    let added = add_new_disks(context, &mut record, &args.disks()?)?;
    if !added.is_empty() {
        roles::add_missing(&mut record, data.path());
    }
    // Clients expect a supernode at the first port, also after its disk was removed.
    let supernodes = record.processes.iter_mut().filter(|process| process.role == ServerRole::Supernode);
    if let Some(first) = supernodes.min_by_key(|process| process.slot) {
        first.slot = 0;
    }
    let mut settings = Settings::load(context, &data, &record)?;
    if record.is_founding {
        FirstStart::restore_access_key(&data, &mut settings);
    }
    settings.validate(&record)?;
    let directories = std::iter::once(data.path().to_owned()).chain(record.disks.iter().map(Disk::directory));
    let stored = directories.filter_map(|directory| read_key(&directory)).find(|key| key.id == record.id);
    let has_key = stored.is_some();
    let key = stored.unwrap_or_else(|| MachineKey { id: record.id.clone(), ..new_key(&context.seams.random) });
    let mut machine = Machine { data, record, key, settings };
    match seed {
        Some(seed) => join_again(context, args, &mut machine, &seed, has_key).await?,
        None if has_key => {}
        None => return Err(lost_key()),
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

/// Handles `--join` on a machine that has run before. The token is used only if the installation no longer knows the
/// machine's key, so that the command of the first start also works for later ones.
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
    let token = if has_key { args.token(context).ok().flatten() } else { args.token(context)? };
    let Some(token) = token.filter(|token| join::digest_of(token) != record.token_digest) else {
        seed.add_to(record);
        record.address = address::current(record);
        return if has_key { Ok(()) } else { Err(lost_key()) };
    };
    if !token.pins(&record.ca_pem) {
        return Err(other_installation());
    }
    let inviter = match Inviter::connect(context, seed, token).await {
        // The other machines may be waiting for this one.
        Err(_) if has_key => return Ok(()),
        connected => connected?,
    };
    let request = join::request(record, &machine.settings, &machine.key);
    let report = CheckIn {
        key: machine.key.clone(),
        address: record.address.clone(),
        hosts: request.hosts.clone(),
        ca_pem: record.ca_pem.clone(),
        processes: Vec::new(),
        certificates: Vec::new(),
    };
    let is_unknown = |error: client::Error| error.error_code() == ErrorCode::MachineUnknown;
    if has_key && !inviter.client.check_in(&report).await.is_err_and(is_unknown) {
        return Ok(());
    }
    let mut expected = record.clone();
    inviter.check(context, &mut expected, request.clone()).await?;
    if expected.cluster != record.cluster || record.roles.iter().any(|role| !expected.roles.contains(role)) {
        let roles = Vec::from_iter(record.roles.iter().map(ToString::to_string)).join(",");
        return Err(Failure::of(ErrorCode::JoinToken, "the token does not grant the roles that this machine has")
            .hint(format!("run `dbfs invite --roles {roles} --cluster {}`", record.cluster)));
    }
    inviter.join(record, request).await?;
    roles::add_missing(record, machine.data.path());
    Ok(())
}
