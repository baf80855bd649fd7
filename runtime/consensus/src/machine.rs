//! The deterministic state machine that each *layer* (a user of this crate, such as the supernodes) implements.

use common::ids::{Epoch, LogIndex};
use common::time::ClusterTime;

use crate::timeline::Timeline;

/// A layer's tables, and how a command changes them.
///
/// Every member applies the same commands in the same order and must end with the same tables. So [`Machine::apply`]
/// reads no clock, no randomness, no environment, and runs no query whose order is not fixed by `ORDER BY`. It keeps
/// no state in memory that it cannot rebuild from the tables, because a snapshot may replace them at any time.
pub trait Machine: Send + 'static {
    /// A command, as it is proposed. A member fails if its build does not know a command or one of its fields (P12):
    /// see [`Machine::level_of`].
    type Command: prost::Message + Default + Clone + Send + Sync + 'static;
    /// The reply to the proposer. Refusals are replies too.
    type Reply: prost::Message + Default + Clone + Send + Sync + 'static;

    /// The level of the previous release, and the lowest at which the layer serves. While its tables are below it, a
    /// member takes part in Raft and applies its log, but has no epoch, and refuses queries and proposals with
    /// [`crate::Error::BelowFloor`]. Only the methods of this trait therefore see such tables.
    const FLOOR: FeatureLevel = FeatureLevel::FIRST;

    /// The feature level from which the members compare their histories and their tables; `None` if they never do.
    const HISTORY_LEVEL: Option<FeatureLevel> = None;

    /// The feature level from which the members' records have their sites; `None` if they never do.
    const SITE_LEVEL: Option<FeatureLevel> = None;

    /// The highest feature level that this build supports. The group moves to the highest level that all of its members
    /// support, by committing that level.
    fn level(&self) -> FeatureLevel {
        FeatureLevel::FIRST
    }

    /// The lowest feature level at which `command` may be proposed. Adding a command, adding a field, or changing what
    /// a command does requires a new level, because members with older builds do not know the change.
    fn level_of(command: &Self::Command) -> FeatureLevel {
        let _ = command;
        FeatureLevel::FIRST
    }

    /// How `command` affects disk space. On a nearly full disk the group still commits commands that free space.
    fn space_use(command: &Self::Command) -> SpaceUse {
        let _ = command;
        SpaceUse::Adds
    }

    /// Creates the tables of [`FeatureLevel::FIRST`] in a new database. Tables are `STRICT`. Their names must not
    /// begin with `consensus_`.
    ///
    /// # Errors
    /// The database is broken; the member does not start.
    fn create(&self, tx: &rusqlite::Transaction<'_>) -> rusqlite::Result<()>;

    /// Checks that this build knows the tables of a newly opened database or an installed snapshot. The check must not
    /// change the tables, because they must stay equal on members with different builds.
    ///
    /// # Errors
    /// The tables belong to another build, or the database is broken; the member does not start.
    fn check(&self, tx: &rusqlite::Transaction<'_>) -> rusqlite::Result<()> {
        let _ = tx;
        Ok(())
    }

    /// Migrates the tables up by one level; `to` is the new level. Every member calls it at the same log index.
    ///
    /// # Errors
    /// The database is broken; the member fails.
    fn migrate(&self, tx: &rusqlite::Transaction<'_>, to: FeatureLevel) -> rusqlite::Result<()> {
        let _ = (tx, to);
        Ok(())
    }

    /// Prepares the tables for the new timeline that a rebuild of the group starts. The tables may have been rolled
    /// back, so this raises every counter whose values are known outside the group. The tables are at
    /// [`Machine::level`].
    ///
    /// # Errors
    /// The database is broken; the member's directory stays unchanged.
    fn start_timeline(&self, tx: &rusqlite::Transaction<'_>, at: &RebuildContext) -> rusqlite::Result<()> {
        let _ = (tx, at);
        Ok(())
    }

    /// Stops the destruction of content, because the group has recorded a divergence and the tables may lack
    /// acknowledged changes. Every member calls it at the same log index. The leader then begins a new epoch.
    ///
    /// # Errors
    /// The database is broken; the member fails.
    fn hold_content(&self, tx: &rusqlite::Transaction<'_>, at: &DivergenceContext) -> rusqlite::Result<()> {
        let _ = (tx, at);
        Ok(())
    }

    /// Applies one command inside the transaction of its batch. A refusal is a [`Machine::Reply`]. A refused command
    /// must leave no writes behind, because other callers' commands share the transaction.
    ///
    /// # Errors
    /// An error means a broken database, never a refusal. It rolls the batch back and fails the member
    /// ([`crate::Error::Fatal`]).
    fn apply(
        &mut self,
        tx: &rusqlite::Transaction<'_>,
        at: &CommandContext,
        command: Self::Command,
    ) -> rusqlite::Result<Self::Reply>;
}

/// How a command affects disk space, which decides how much of the disk reserve it may use (P11).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SpaceUse {
    /// The command may use the whole reserve. It either frees space, or is needed to keep the group working and adds
    /// only a bounded number of rows.
    Frees,
    /// The command may use half of the reserve. It completes work that was admitted while there was space.
    Concludes,
    /// The command adds data, so it may not use the reserve.
    Adds,
}

/// A version of the group's feature set. Each level includes the level below. A committed entry raises the level, and
/// the level never falls. HDFS calls this the layout version.
///
/// A layer names each level after the feature that it adds. Commands and queries compare these names with
/// [`level_of_tables`](crate::level_of_tables), and other code with [`Group::level`](crate::Group::level).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FeatureLevel(u32);

impl FeatureLevel {
    /// The level of every new group.
    pub const FIRST: Self = Self(1);

    /// Level `number`.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// The level as a number.
    pub const fn get(self) -> u32 {
        self.0
    }
}

impl Default for FeatureLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

impl std::fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// The context in which a command is applied. It is the same on every member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommandContext {
    /// The index of the log entry. Several commands may share one entry.
    pub index: LogIndex,
    /// The number of commands that this group has applied so far, this one included. It is unique, so that ids can be
    /// derived from it.
    pub sequence: u64,
    /// The current epoch.
    pub epoch: Epoch,
    /// The cluster time of the entry. It never goes back from one command to the next.
    pub now: ClusterTime,
}

/// The context in which a group is rebuilt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RebuildContext {
    /// The new timeline.
    pub timeline: Timeline,
    /// The cluster time at which it begins.
    pub now: ClusterTime,
    /// Whether the tables come from a backup, and not from a surviving member.
    pub from_backup: bool,
}

/// The context in which a divergence is recorded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DivergenceContext {
    /// A number above every id that a lost history may have used. It comes from the clock, like a [`Timeline`].
    pub first_id: u64,
    /// The cluster time of the record.
    pub now: ClusterTime,
}
