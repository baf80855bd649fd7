//! Registers, renews and removes mounts. The reply counts the mounts that began or ended.

use common::error::Kind;
use common::time::ClusterTime;
use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::mounts::v1::{DelegationKind, MountDescription, RegisterReply, RegisterRequest, Step, UnsavedFiles};
use proto::mounts::{QUOTA_REFUSAL_BYTES_MAX, UNSAVED_PATHS_MAX};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_mounts::Change;
use proto::names_log::v1::demand::Reach;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;
use raft_server::row::{self, Encoded, NUMBER_MAX, TableRow, sql};

use super::lock_path;
use crate::core::fingerprint::encode_in_order;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::rules;
use crate::model::apply_context::{ApplyContext, MountContext};
use crate::model::buckets::{bucket, kv_store};
use crate::model::command::{ApplyResult, Audit, Declaration, Effects, EncodedReply, LogCommand, RpcReply, largest};
use crate::model::error::ApplyError;
use crate::model::fields::{caller, parse_path};
use crate::model::mounts::path_lock::{self, Claim};
use crate::model::mounts::registration::{self, Mount};
use crate::model::mounts::{lease, read_lock};
use crate::model::names::entry;
use crate::model::trash::open_items;
use crate::model::{delegations, levels};
use crate::mounts::audit;
use crate::mounts::read::nodes;

const MOUNTS_PER_USER_MAX: usize = if cfg!(test) { 4 } else { 1000 };
/// Small, because each mount may have thousands of locks.
const FORGOTTEN_PER_COMMAND_MAX: u32 = 8;
const HOST_BYTES_MAX: usize = 255;
const DIRECTORY_BYTES_MAX: usize = 4096;

impl LogCommand for log::ChangeMounts {
    fn declare(&self) -> Declaration<'_> {
        // The changes check their ids, and clamp their times.
        let Self { caller, lease_millis: _, ref change } = *self;
        let (level, reply) = match change {
            Some(Change::Register(it)) => (level_of(it), RpcReply::built(move |at, _, _| first_reply(at, self, it))),
            Some(Change::BreakLease(_) | Change::ForgetSilentMillis(_)) | None => {
                (FeatureLevel::FIRST, RpcReply::Proposed)
            }
        };
        Declaration {
            level,
            space: SpaceUse::Frees,
            largest_number: largest(caller, []),
            audit: Audit::Described(Box::new(move |at| audit::describe(at, self))),
            // Renewals are frequent, and the command changes no file.
            effects: Effects { writer: None, ..Effects::WATCHED },
            reply,
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let count = match &self.change {
            Some(Change::Register(request)) => {
                register(at, caller(at, self.caller)?, request, self.lease_millis)?.into()
            }
            Some(Change::BreakLease(id)) => break_lease(at, caller(at, self.caller)?, *id).map(|()| 1)?,
            Some(Change::ForgetSilentMillis(millis)) => {
                let silent = registration::silent(at.tables, at.now, *millis, FORGOTTEN_PER_COMMAND_MAX)?;
                silent.iter().try_for_each(|id| registration::remove(at.tables, *id))?;
                silent.len() as u64
            }
            None => return Err(Refusal::invalid(ErrorCode::Invalid, "the command has no change").into()),
        };
        Ok(Reply::Worked(log::Worked { count, more: false, bytes: 0 }))
    }
}

fn level_of(request: &RegisterRequest) -> FeatureLevel {
    let is_fenced = request.mount.as_ref().is_some_and(|mount| mount.lock_epoch != 0);
    let has_refusal = request.mount.as_ref().is_some_and(|mount| !mount.quota_refusal.is_empty());
    levels::needed_if(is_fenced, levels::FENCED_WRITES)
        .max(levels::needed_if(has_refusal, levels::DIRECTORY_QUOTAS))
        .max(levels::needed_if(!request.closed_removals.is_empty(), levels::PURGE_RULES))
}

/// The stored reply to a mount that begins.
fn first_reply(at: ApplyContext<'_>, command: &log::ChangeMounts, request: &RegisterRequest) -> EncodedReply {
    let Some(mount) = request.mount.as_ref().filter(|mount| request.step() == Step::Begin && mount.lock.is_none())
    else {
        return Ok(None);
    };
    let caller = caller(at, command.caller)?.with_public(false);
    let path = parse_path(&mount.path)?;
    // Only the handler knows whether grants to everyone count (P9).
    if !path.is_root() && !rules::rules(at.tables, caller, &path)?.1.may_see_entry(caller) {
        return Ok(None);
    }
    let reply = RegisterReply { lease_millis: command.lease_millis, ..nodes::root(at.tables, caller, &path)? };
    Ok(Some(encode_in_order(reply, |reply| {
        &mut reply.root.get_or_insert_default().entry.get_or_insert_default().metadata
    })))
}

fn break_lease(at: ApplyContext<'_>, caller: Caller, id: u64) -> Result<(), ApplyError> {
    let missing = Refusal::new(Kind::NotFound, ErrorCode::MountNotFound, format!("there is no mount {id:016x}"))
        .hint("`dbfs lease list` shows the mounts");
    match registration::by_id(at.tables, id)? {
        Some(mount) if caller.controls(mount.user) || mount.belongs_to(at.tables, caller)? => {
            Ok(registration::remove(at.tables, id)?)
        }
        Some(mount) => Err(missing.mark_denied(&mount.description.0.path).into()),
        None => Err(missing.into()),
    }
}

/// Returns whether a mount began or ended.
fn register(
    at: ApplyContext<'_>,
    caller: Caller,
    request: &RegisterRequest,
    lease_millis: u64,
) -> Result<bool, ApplyError> {
    let tables = at.tables;
    let id = request.mount_id;
    let step = Step::try_from(request.step).map_err(|error| Refusal::invalid(ErrorCode::Invalid, error))?;
    let denied = |message| Err(Refusal::new(Kind::Denied, ErrorCode::Denied, message).into());
    let known = registration::by_id(tables, id)?;
    if registration::is_share_link(tables, caller)? {
        return denied("a share link cannot be mounted");
    }
    if known.as_ref().map(|mount| mount.belongs_to(tables, caller)).transpose()? == Some(false) {
        return denied("the mount belongs to another user or access key");
    }
    if step == Step::End {
        for own in delegations::table::of_mount(tables, id)?.iter().filter(|row| row.belongs_to(caller)) {
            delegations::table::lower(tables, own.id, DelegationKind::None)?;
        }
        known.as_ref().map(|mount| registration::remove(tables, mount.id)).transpose()?;
        return Ok(known.is_some());
    }
    // The delegations of a broken mount outlast its registration, and a mount with their id would not recall them.
    if known.is_none() && delegations::table::of_mount(tables, id)?.iter().any(|row| !row.belongs_to(caller)) {
        return denied("the mount belongs to another user or access key");
    }
    let lock_epoch = known.as_ref().map_or(0, |mount| mount.description.0.lock_epoch);
    let description = MountDescription { lock_epoch, ..request.mount.clone().unwrap_or_default() };
    validate(id, &description)?;
    let expires = ClusterTime::from_millis(at.now.as_millis().saturating_add(lease_millis).min(NUMBER_MAX));
    let lease = description.exclusive.then(|| format!("{}/", description.path));
    let mount = Mount {
        id,
        user: caller.id,
        lease,
        description: Encoded(description),
        renewed: at.now,
        expires,
        lock_count: 0,
    };
    if mount.is_path_lock() || known.as_ref().is_some_and(Mount::is_path_lock) {
        return lock_path::register(at, caller, step, known, mount);
    }
    match known {
        Some(known) if known.lease == mount.lease => {
            renew(at, caller, mount)?;
            Ok(open_items::close(tables, id, &request.closed_removals).map(|()| false)?)
        }
        _ if step == Step::Renew && mount.lease.is_some() => Err(registration::lost(id).into()),
        Some(_) => Err(Refusal::invalid(ErrorCode::Invalid, "the id belongs to a mount with another lease").into()),
        None => insert(at, caller, &mount, step).map(|()| true),
    }
}

fn validate(id: u64, description: &MountDescription) -> Result<(), Refusal> {
    if !(1..=NUMBER_MAX).contains(&id) {
        return Err(Refusal::invalid(ErrorCode::Number, "the id of a mount must be from 1 to 2^63 - 1"));
    }
    let fits = |text: &str, max| text.len() <= max && !text.chars().any(char::is_control);
    if !fits(&description.host, HOST_BYTES_MAX) || !fits(&description.directory, DIRECTORY_BYTES_MAX) {
        let message = format!(
            "a host may have {HOST_BYTES_MAX} bytes and a mount point {DIRECTORY_BYTES_MAX}, without control characters"
        );
        return Err(Refusal::invalid(ErrorCode::Invalid, message));
    }
    if let Some(UnsavedFiles { directory, paths, .. }) = &description.unsaved
        && (paths.len() > UNSAVED_PATHS_MAX || !paths.iter().chain([directory]).all(|it| fits(it, DIRECTORY_BYTES_MAX)))
    {
        let message = format!(
            "a mount may name {UNSAVED_PATHS_MAX} unsaved files, each in {DIRECTORY_BYTES_MAX} printable bytes"
        );
        return Err(Refusal::invalid(ErrorCode::Invalid, message));
    }
    if !fits(&description.quota_refusal, QUOTA_REFUSAL_BYTES_MAX) {
        let message = format!("a mount may describe a refusal in {QUOTA_REFUSAL_BYTES_MAX} printable bytes");
        return Err(Refusal::invalid(ErrorCode::Invalid, message));
    }
    if parse_path(&description.path)?.is_root() && description.exclusive {
        let refusal = Refusal::invalid(ErrorCode::Bucket, "/ cannot be mounted exclusively");
        return Err(refusal.hint("mount a bucket or a directory"));
    }
    Ok(())
}

fn renew(at: ApplyContext<'_>, caller: Caller, mount: Mount) -> Result<(), ApplyError> {
    // A user who has lost the rights must not keep the owner out.
    if mount.lease.is_some()
        && !rules::rights(at.tables, caller, &parse_path(&mount.description.0.path)?)?.contains(lease::RIGHTS)
    {
        return Err(registration::lost(mount.id).into());
    }
    let statement = "UPDATE mounts SET description = ?2, renewed_millis = ?3, expires_millis = ?4 WHERE mount_id = ?1";
    let Mount { id, description, renewed, expires, .. } = mount;
    Ok(row::execute(at.tables, statement, (sql(id), sql(description), sql(renewed), sql(expires)))?)
}

fn insert(at: ApplyContext<'_>, caller: Caller, mount: &Mount, step: Step) -> Result<(), ApplyError> {
    let at = ApplyContext { mount: MountContext { id: Some(mount.id), ..MountContext::default() }, ..at };
    let tables = at.tables;
    let path = parse_path(&mount.description.0.path)?;
    // At the limit, the longest silent mount makes room if it has expired.
    let own = registration::of_user(tables, caller.id)?.into_iter().filter(|mount| !mount.is_path_lock());
    let evicted = own.skip(MOUNTS_PER_USER_MAX - 1).last();
    if evicted.as_ref().is_some_and(|oldest| oldest.is_live(at.now)) {
        return Err(Refusal::access_limit(format!("you already have {MOUNTS_PER_USER_MAX} mounts")).into());
    }
    // A renewal skips these checks, because the directory of a shared mount may have moved.
    if step == Step::Begin && !path.is_root() {
        let caller = caller.with_public(mount.lease.is_none());
        if rules::has_any_below(tables, caller, &path, Rights::LIST.union(Rights::READ))?
            && let Some(bucket) = bucket::resolve(tables, &path)?
        {
            at.demand_read(&bucket, &path)?;
        }
        if entry::stat(tables, caller, &path)?.file.is_some() {
            return Err(Refusal::not_a_directory(path.as_str()).into());
        }
        if mount.lease.is_some() && bucket::resolve(tables, &path)?.is_some_and(|bucket| !bucket.view.is_live()) {
            return Err(Refusal::read_only(&path).hint("mount it without --exclusive").into());
        }
        let needs = if mount.lease.is_some() { lease::RIGHTS } else { Rights::NONE };
        let bucket = rules::authorize(tables, caller, &path, needs)?.bucket;
        kv_store::require_file_bucket(tables, &bucket)?;
        if mount.lease.is_some() {
            at.demand_change(&bucket, path.as_str(), Reach::Tree)?;
            let claim = Claim { path: &path, is_deep: true, is_shared: false };
            let locks = read_lock::conflicting_with_lease(tables, bucket.id, &path)?;
            path_lock::take_over(at, claim, &format!("a file in {path}"), &locks)?;
        }
    }
    evicted.map(|oldest| registration::remove(tables, oldest.id)).transpose()?;
    Ok(mount.insert(tables)?)
}
