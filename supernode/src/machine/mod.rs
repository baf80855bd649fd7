//! The state of the names group: a SQLite state machine behind the names group's Raft log.
//!
//! **Owns**: the checks and steps that all commands share (`apply.rs`), and `ChangeAccess`, which spans features.
//!
//! **Never knows**: how the group agrees on commands, or over which connection they arrived.
//!
//! Invariant: applying a command is deterministic. It depends only on the command, the tables and the cluster time of
//! the names group. A command runs all its checks before it writes, so that a refused command changes nothing.
//!
//! Read `model/command.rs` first, then `apply.rs`.

mod change_access;

pub(crate) mod apply;

#[cfg(test)]
pub(crate) mod fixture;
#[cfg(test)]
mod tests;

use apply::apply;
use consensus::{CommandContext, DivergenceContext, FeatureLevel, Machine, RebuildContext, SpaceUse};
use proto::names_log::v1 as log;
use rusqlite::Transaction;

use crate::context::names_group::NamesMachine;
use crate::model::apply_context::ApplyContext;
use crate::model::backups::recovery;
use crate::model::upgrade::{migrations, old_levels};
use crate::model::{command, levels, schema};

impl Machine for NamesMachine {
    type Command = log::Command;
    type Reply = log::Reply;

    const FLOOR: FeatureLevel = levels::PREVIOUS_LEVEL;
    const HISTORY_LEVEL: Option<FeatureLevel> = Some(old_levels::SAFEGUARDS);
    const SITE_LEVEL: Option<FeatureLevel> = Some(levels::SITES);

    fn level(&self) -> FeatureLevel {
        levels::LATEST
    }

    fn level_of(command: &log::Command) -> FeatureLevel {
        if command.other_site_answers.is_some() {
            return levels::SITES;
        }
        if command.proposed_nanos.is_some() {
            return levels::CHANGE_TIMES;
        }
        command.body.as_ref().map_or(FeatureLevel::FIRST, |body| command::of(body).declare().level)
    }

    fn space_use(command: &log::Command) -> SpaceUse {
        command.body.as_ref().map_or(SpaceUse::Adds, |body| command::of(body).declare().space)
    }

    fn create(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        schema::create(tx)
    }

    fn check(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        schema::check(tx)
    }

    fn migrate(&self, tx: &Transaction<'_>, to: FeatureLevel) -> rusqlite::Result<()> {
        migrations::migrate(tx, to)
    }

    fn start_timeline(&self, tx: &Transaction<'_>, at: &RebuildContext) -> rusqlite::Result<()> {
        recovery::start_timeline(tx, at)
    }

    fn hold_content(&self, tx: &Transaction<'_>, at: &DivergenceContext) -> rusqlite::Result<()> {
        recovery::hold_content(tx, at)
    }

    fn apply(
        &mut self,
        tx: &Transaction<'_>,
        at: &CommandContext,
        command: log::Command,
    ) -> rusqlite::Result<log::Reply> {
        let at = ApplyContext::new(tx, at.now, u64::MAX);
        apply(at, command)
    }
}

/// The state machine of the names group, for replaying its log outside a supernode.
pub fn names_machine() -> impl Machine {
    NamesMachine
}
