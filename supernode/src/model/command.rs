//! The trait that declares a command of the log, and the one list of all commands.
//!
//! Invariant: nothing here has a default, so a command that omits a decision does not compile. Where the nested
//! changes of a command differ in their audit records or recalls, the match on them is exhaustive.
//!
//! `machine/apply.rs` runs the declared steps.

use consensus::{FeatureLevel, SpaceUse};
use prost::Message;
use prost::bytes::Bytes;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body;
use proto::names_log::v1::reply::Body as Reply;

use crate::model::access::review_shares::Cause;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::add_caller;
use crate::model::audit::event::Event;
use crate::model::delegations::commands::OnConflict;
use crate::model::delegations::terms::RightsLoss;
use crate::model::error::ApplyError;
use crate::model::names::change_time::OTHER_MOUNT;

pub(crate) type ApplyResult = Result<Reply, ApplyError>;
pub(crate) const DONE: Reply = Reply::Done(log::Done {});

pub(crate) trait LogCommand {
    /// Must be cheap, because proposers call it too. Queries and formatting belong in the closures.
    fn declare(&self) -> Declaration<'_>;

    /// Must be deterministic, and must run all checks before the first write.
    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult;
}

pub(crate) struct Declaration<'a> {
    /// The lowest level at which the command may be proposed (P12). Members of the previous release exit when they meet
    /// a new command or field. Everything that they know gets the first level, or an old log would be refused.
    pub(crate) level: FeatureLevel,
    /// How much of the disk reserve the command may use (P11).
    pub(crate) space: SpaceUse,
    /// The command is refused if the tables cannot hold this integer, because the failing statement would stop every
    /// member. Limits and time windows do not count if they are only compared, or clamped. Destructure the command in
    /// full, so that a new field does not compile until this is decided.
    pub(crate) largest_number: u64,
    pub(crate) audit: Audit<'a>,
    pub(crate) effects: Effects<'a>,
    pub(crate) reply: RpcReply<'a>,
}

impl<'a> Declaration<'a> {
    /// A command with [`Audit::None`] and [`RpcReply::Proposed`].
    pub(crate) fn without_record(
        level: FeatureLevel,
        space: SpaceUse,
        numbers: impl IntoIterator<Item = u64>,
        effects: Effects<'a>,
    ) -> Self {
        let largest_number = largest(None, numbers);
        Self { level, space, largest_number, audit: Audit::None, effects, reply: RpcReply::Proposed }
    }
}

/// The largest of `numbers` and of the integers in `caller`.
pub(crate) fn largest(caller: Option<log::Caller>, numbers: impl IntoIterator<Item = u64>) -> u64 {
    let log::Caller { user_id, token_generation, login_id } = caller.unwrap_or_default();
    numbers.into_iter().fold(user_id.max(token_generation).max(login_id), u64::max)
}

type Describe<'a> = dyn Fn(ApplyContext<'_>) -> rusqlite::Result<Option<Event>> + 'a;

/// The audit record of a command as a whole. Its strings are replicated state, so changing one needs a feature level.
pub(crate) enum Audit<'a> {
    /// There is none. `apply` may record each item or side effect.
    None,
    /// `apply` writes it, also for a denial.
    InApply,
    /// It is built before the command is applied, and stored if the command changes something or is denied.
    Described(Box<Describe<'a>>),
}

impl<'a> Audit<'a> {
    /// A record in the name of `caller`. The supernodes' own commands have no caller, and get no record.
    pub(crate) fn of(
        caller: Option<log::Caller>,
        describe: impl Fn(ApplyContext<'_>) -> rusqlite::Result<Event> + 'a,
    ) -> Self {
        let Some(caller) = caller else { return Self::None };
        Self::Described(Box::new(move |at| add_caller(at, caller, None, describe(at)?).map(Some)))
    }
}

/// How a command affects the delegations and reads of mounts, logins, and share links.
#[derive(Clone, Copy)]
pub(crate) struct Effects<'a> {
    pub(crate) on_conflict: OnConflict,
    /// The delegations that depend on a lost right are recalled (P9).
    pub(crate) rights_loss: Option<RightsLoss<'a>>,
    /// The proposer then discards its cache of valid logins.
    pub(crate) may_end_logins: bool,
    /// The mount that makes the change, and its login, if nothing moves. The only holder then cannot conflict.
    pub(crate) exempt_holder: Option<(u64, log::Caller)>,
    /// The reads of all mounts but this one wait for the command. With `None`, no read waits.
    pub(crate) writer: Option<u64>,
    /// With `None`, the share links are reviewed at the time of the request.
    pub(crate) link_review: Option<Cause>,
}

impl<'a> Effects<'a> {
    /// The command changes no file, directory or right, and states no demand. That saves a savepoint.
    pub(crate) const NONE: Self = Self {
        on_conflict: OnConflict::Keep,
        rights_loss: None,
        may_end_logins: false,
        exempt_holder: None,
        writer: None,
        link_review: None,
    };

    /// The command is undone if one of its demands meets a delegation. This is safe unless it takes a right away.
    pub(crate) const WATCHED: Self = Self { on_conflict: OnConflict::Undo, writer: Some(OTHER_MOUNT), ..Self::NONE };

    /// Like [`Effects::WATCHED`], for a command that changes rights or logins.
    pub(crate) const fn on_rights(rights_loss: Option<RightsLoss<'a>>) -> Self {
        Self { rights_loss, may_end_logins: true, ..Self::WATCHED }
    }
}

/// With `None`, the handler builds the reply at each attempt.
pub(crate) type EncodedReply = Result<Option<Bytes>, ApplyError>;
type Build<'a> = dyn Fn(ApplyContext<'_>, &Reply, Option<Bytes>) -> EncodedReply + 'a;

/// The reply to the caller's RPC that is stored with the command, for retries (P4).
///
/// Invariants: it has no secret, and all members store the same bytes. A map is therefore encoded in key order, and a
/// new field of a built reply needs a feature level.
pub(crate) enum RpcReply<'a> {
    /// The one that the proposer has sent, if any.
    Proposed,
    Built(Box<Build<'a>>),
}

impl<'a> RpcReply<'a> {
    /// `build` runs after the command has succeeded. It gets the command's reply and the proposed one.
    pub(crate) fn built(build: impl Fn(ApplyContext<'_>, &Reply, Option<Bytes>) -> EncodedReply + 'a) -> Self {
        Self::Built(Box::new(build))
    }
}

pub(crate) fn encode(reply: &impl Message) -> Bytes {
    reply.encode_to_vec().into()
}

/// Search for `impl LogCommand for log::NAME` to find a command.
pub(crate) fn of(body: &Body) -> &dyn LogCommand {
    match body {
        Body::CreateUser(it) => it,
        Body::SetPassword(it) => it,
        Body::SetRole(it) => it,
        Body::SetUserEnabled(it) => it,
        Body::SetQuota(it) => it,
        Body::Logout(it) => it,
        Body::SetBucket(it) => it,
        Body::ConfigureBucket(it) => it,
        Body::SetPathQuota(it) => it,
        Body::OpenUpload(it) => it,
        Body::AbortUpload(it) => it,
        Body::SaveProgress(it) => it,
        Body::PutFile(it) => it,
        Body::BeginMoves(it) => it,
        Body::ChangeReplication(it) => it,
        Body::ChangeTiers(it) => it,
        Body::ForgetTier(it) => it,
        Body::ChangeMachines(it) => it,
        Body::ChangeWebhook(it) => it,
        Body::AdvanceWebhook(it) => it,
        Body::SsoLogin(it) => it,
        Body::RequireEncryption(it) => it,
        Body::PlanCopies(it) => it,
        Body::LeaseFolds(it) => it,
        Body::TrimChanges(it) => it,
        Body::TrimPatches(it) => it,
        Body::LeaseCopies(it) => it,
        Body::Publish(it) => it,
        Body::AbandonedUploads(it) => it,
        Body::ExpireSessions(it) => it,
        Body::CloseUploads(it) => it,
        Body::ReserveUploads(it) => it,
        Body::RecordUploads(it) => it,
        Body::Forget(it) => it,
        Body::MakeDirectory(it) => it,
        Body::Rename(it) => it,
        Body::Delete(it) => it,
        Body::ChangeObjects(it) => it,
        Body::ChangeFiles(it) => it,
        Body::ChangeMounts(it) => it,
        Body::ChangeDelegations(it) => it,
        Body::ExpireObjects(it) => it,
        Body::ChangeSnapshot(it) => it,
        Body::MaintainSnapshots(it) => it,
        Body::ExpireTrash(it) => it,
        Body::RestoreTrash(it) => it,
        Body::EmptyTrash(it) => it,
        Body::ReleasesRecorded(it) => it,
        Body::RegisterCluster(it) => it,
        Body::RetireCluster(it) => it,
        Body::Recovery(it) => it,
        Body::RecordLosses(it) => it,
        Body::WriteOff(it) => it,
        Body::SettleRetired(it) => it,
        Body::ChangeAccess(it) => it,
        Body::ForgetStores(it) => it,
        Body::ExpireStores(it) => it,
        Body::StoreReply(it) => it,
        Body::AppendAudit(it) => it,
        Body::TrimAudit(it) => it,
        Body::DateKeys(it) => it,
        Body::RotateSigningKey(it) => it,
    }
}
