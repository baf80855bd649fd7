//! The errors that a group returns.

use std::path::PathBuf;

use common::error::Kind;
use common::ids::{Epoch, NodeId};
use proto::error::ErrorCode;

use crate::machine::FeatureLevel;
use crate::status::Member;

/// A group could not be opened, or refused a request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// This member is not the leader. Nothing was proposed.
    #[error("this member is not the leader{}", leader.as_ref().map(|leader| format!(": ask {}", leader.control)).unwrap_or_default())]
    NotLeader {
        /// The leader, if this member knows it.
        leader: Option<Box<Member>>,
    },
    /// A queue is full. Nothing was proposed.
    #[error("too many requests are queued for the group")]
    Busy,
    /// A temporary failure: no quorum, an election, a slow peer. Nothing was proposed.
    #[error("the group cannot answer now: {reason}")]
    Retry {
        /// The cause.
        reason: String,
    },
    /// The command may have been applied, or may be applied later. Retry only if the state machine detects duplicate
    /// commands.
    #[error("the outcome of the command is unknown")]
    OutcomeUnknown,
    /// The command changed nothing, because its epoch was no longer current when the command was applied.
    #[error("epoch {asked} is not the current epoch")]
    Stale {
        /// The epoch of the proposal.
        asked: Epoch,
    },
    /// The command is larger than a log entry may be.
    #[error("the command has {bytes} bytes, the limit is {limit_bytes}")]
    TooLarge {
        /// Size of the command.
        bytes: usize,
        /// The largest size allowed.
        limit_bytes: usize,
    },
    /// The command needs a feature level that the group has not reached. Nothing was proposed.
    #[error("this needs feature level {needed}, but the group is at level {level}: upgrade all of its members")]
    Level {
        /// The level that the command needs.
        needed: FeatureLevel,
        /// The group's current level.
        level: FeatureLevel,
    },
    /// This member's tables are below [`Machine::FLOOR`](crate::Machine::FLOOR). Nothing was proposed.
    #[error(
        "this server's metadata is at feature level {level}, and must reach level {floor} first: if that lasts, start \
         a majority of its group's voters, and upgrade or stop the members that run an earlier release"
    )]
    BelowFloor {
        /// The level of the tables.
        level: FeatureLevel,
        /// The lowest level at which this build serves.
        floor: FeatureLevel,
    },
    /// The disk that holds a voter's log is nearly full. Nothing was proposed.
    #[error(
        "the metadata disk of member {node} ({name}) is nearly full: free space on that disk, or delete files from DBFS"
    )]
    Full {
        /// The member whose disk is nearly full.
        node: NodeId,
        /// Human-readable name of that member.
        name: String,
    },
    /// A query failed or exceeded its time limit.
    #[error("the query failed: {reason}")]
    Query {
        /// The message of SQLite.
        reason: String,
    },
    /// The data directory cannot be used: another process uses it, it belongs to another group, or a file is missing
    /// or damaged. The directory is unchanged.
    #[error("data directory {path}: {reason}")]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The problem.
        reason: String,
        /// The remedy, if the directory may be damaged.
        hint: Option<&'static str>,
    },
    /// The key of the encrypted data directory is unavailable. The directory is unchanged.
    #[error("cannot unlock the data directory")]
    Encryption(#[from] common::encryption::Error),
    /// The settings are invalid.
    #[error("settings: {reason}")]
    Settings {
        /// Which setting is invalid, and why.
        reason: String,
    },
    /// The group refuses this process as a member.
    #[error("the group refuses this member: {reason}")]
    Refused {
        /// The reason that the group gave.
        reason: String,
    },
    /// A voter of the group runs a program from before the previous release. That program can still open the directory.
    #[error("{reason}")]
    OldVoter {
        /// The voter, its release and the remedy.
        reason: String,
    },
    /// The group has retired this member permanently.
    #[error("{refusal}")]
    Retired {
        /// The id of this member.
        node: NodeId,
        /// [`Error::Refused`] if the member tried to rejoin, or [`Error::Fatal`] if it was running.
        refusal: Box<Error>,
    },
    /// An administrator's order for a member cannot be carried out. Nothing was proposed.
    #[error("{reason}")]
    Order {
        /// The error code for the administrator.
        code: ErrorCode,
        /// The member concerned, and why the order cannot be carried out.
        reason: String,
        /// The remedy.
        hint: &'static str,
    },
    /// This member was shut down.
    #[error("the group is shut down")]
    Closed,
    /// This member has failed and must not continue: its disk or its database is broken, or a Raft invariant was
    /// violated. The group continues without it, but an operator must repair it.
    #[error("this member failed: {reason}")]
    Fatal {
        /// The failure that stopped the member.
        reason: String,
    },
}

impl Error {
    /// The kind of the error, which decides whether to retry. [`Error::OutcomeUnknown`] is [`Kind::Retry`]: a caller
    /// whose commands are not safe to repeat must match on the variant first.
    pub fn kind(&self) -> Kind {
        match self {
            Error::NotLeader { .. } => Kind::NotLeader,
            Error::Busy => Kind::Busy,
            Error::Retry { .. } | Error::BelowFloor { .. } | Error::OutcomeUnknown | Error::Closed => Kind::Retry,
            Error::Stale { .. } => Kind::Stale,
            Error::TooLarge { .. }
            | Error::Level { .. }
            | Error::Settings { .. }
            | Error::OldVoter { .. }
            | Error::Query { .. } => Kind::Invalid,
            Error::Full { .. } => Kind::Full,
            Error::Order { .. } => Kind::Conflict,
            Error::Refused { .. } => Kind::Denied,
            Error::Retired { refusal, .. } => refusal.kind(),
            Error::Directory { .. } | Error::Encryption(_) | Error::Fatal { .. } => Kind::Fatal,
        }
    }

    /// The id of this member, if the error means that the group has retired it permanently.
    pub fn retired_member(&self) -> Option<NodeId> {
        if let Error::Retired { node, .. } = self { Some(*node) } else { None }
    }

    pub(crate) fn retry(reason: impl Into<String>) -> Self {
        Error::Retry { reason: reason.into() }
    }

    pub(crate) fn fatal(reason: impl std::fmt::Display) -> Self {
        Error::Fatal { reason: reason.to_string() }
    }
}
