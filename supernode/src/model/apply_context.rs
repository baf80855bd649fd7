//! The context in which commands of the names log are applied, and the conversion of their outcomes to replies.

use std::cell::{Cell, RefCell};

use common::ids::BucketId;
use common::time::ClusterTime;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::BUCKETS_PER_USER_MAX;
use rusqlite::Connection;

use crate::core::delegation::demand::Conflicts;
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;

/// The tables and the time with which a command is applied.
#[derive(Clone, Copy)]
pub(crate) struct ApplyContext<'a> {
    /// The transaction of the batch.
    pub(crate) tables: &'a Connection,
    /// Cluster time of the names group, the same on every member.
    pub(crate) now: ClusterTime,
    /// When the leader proposed the command, by its wall clock. Only for the times that mounts show.
    pub(crate) proposed_nanos: Option<i64>,
    /// Maximum number of files and directories per user ([`crate::core::metadata::entry_weight`]).
    pub(crate) entries_max: u64,
    /// Maximum number of buckets per user.
    pub(crate) buckets_max: u64,
    pub(crate) mount: MountContext,
    /// `None` if no delegation exists, or none can conflict.
    pub(crate) delegations: Option<&'a DelegationWatch>,
    /// Receives the `refusing_bucket` of the reply.
    pub(crate) refusing_bucket: Option<&'a Cell<Option<BucketId>>>,
    /// See [`log::Command::other_site_answers`].
    pub(crate) other_site_answers: Option<bool>,
    /// Receives the `awaits_other_site` of the reply.
    pub(crate) awaits_other_site: Option<&'a Cell<bool>>,
}

impl<'a> ApplyContext<'a> {
    pub(crate) fn new(tables: &'a Connection, now: ClusterTime, entries_max: u64) -> Self {
        Self {
            tables,
            now,
            proposed_nanos: None,
            entries_max,
            buckets_max: BUCKETS_PER_USER_MAX,
            mount: MountContext::default(),
            delegations: None,
            refusing_bucket: None,
            other_site_answers: None,
            awaits_other_site: None,
        }
    }

    pub(crate) const fn with_in_place(self, in_place: bool) -> Self {
        Self { mount: MountContext { in_place, ..self.mount }, ..self }
    }
}

/// Collects the delegations that conflict with a command (`delegations/commands.rs`).
pub(crate) struct DelegationWatch {
    /// Set if one mount has all delegations. Its changes then need no search.
    pub(super) only_holder: Option<u64>,
    pub(super) conflicts: RefCell<Conflicts>,
}

/// Describes a change that a mount makes. Other changes have the default.
#[derive(Clone, Copy, Default)]
pub(crate) struct MountContext {
    /// The registered mount whose lease and locks apply.
    pub(crate) id: Option<u64>,
    /// The time for the directories that change.
    pub(crate) time_nanos: Option<i64>,
    /// The change follows its file to a new name, and applies to all of its hard links.
    pub(crate) in_place: bool,
    /// See `MountDescription.lock_epoch`.
    pub(crate) lock_epoch: u64,
}

pub(crate) fn reply(outcome: Result<Reply, ApplyError>) -> rusqlite::Result<log::Reply> {
    match outcome {
        Ok(body) => Ok(log::Reply { body: Some(body), ..log::Reply::default() }),
        Err(ApplyError::Refused(refusal)) => {
            Ok(log::Reply { refusal: Some(encode_refusal(&refusal)), ..log::Reply::default() })
        }
        Err(ApplyError::Sql(error)) => Err(error),
    }
}

/// Converts a refusal for the reply of the log.
fn encode_refusal(refusal: &Refusal) -> log::Refusal {
    log::Refusal {
        kind: refusal.kind().code(),
        code: refusal.code().to_string(),
        message: refusal.message().to_owned(),
        hint: refusal.hint_text().to_owned(),
    }
}

/// The inverse of [`encode_refusal`].
pub(crate) fn decode_refusal(refusal: log::Refusal) -> Refusal {
    let kind = common::error::Kind::from_code(refusal.kind);
    Refusal::new(kind, refusal.code.into(), refusal.message).hint(refusal.hint)
}
