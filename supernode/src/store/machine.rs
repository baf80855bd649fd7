//! The state machine of the names group, driven by the replicated log.

use consensus::{CommandContext, FeatureLevel, Machine, RebuildContext, SpaceUse};
use proto::names_log::v1 as log;
use rusqlite::Transaction;

use super::apply::{ApplyContext, apply};
use super::{levels, schema};
use crate::growth::space_use;

/// Applies commands to the tables of this crate. It has no other state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NamesMachine;

impl Machine for NamesMachine {
    type Command = log::Command;
    type Reply = log::Reply;

    fn level(&self) -> FeatureLevel {
        schema::LATEST
    }

    fn level_of(command: &log::Command) -> FeatureLevel {
        let of_body = command.body.as_ref().map_or(FeatureLevel::FIRST, levels::level_of);
        if command.source.is_some() { of_body.max(schema::FIFTH) } else { of_body }
    }

    fn space_use(command: &log::Command) -> SpaceUse {
        space_use(command)
    }

    fn create(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        schema::create(tx)
    }

    fn check(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        schema::check(tx)
    }

    fn migrate(&self, tx: &Transaction<'_>, to: FeatureLevel) -> rusqlite::Result<()> {
        schema::migrate(tx, to)
    }

    fn start_timeline(&self, tx: &Transaction<'_>, at: &RebuildContext) -> rusqlite::Result<()> {
        super::recovery::start_timeline(tx, at)
    }

    fn apply(
        &mut self,
        tx: &Transaction<'_>,
        at: &CommandContext,
        command: log::Command,
    ) -> rusqlite::Result<log::Reply> {
        let at = ApplyContext { tables: tx, now: at.now, level: at.level, entries_max: u64::MAX };
        apply(at, command)
    }
}

/// The state machine of the names group, for replaying its log outside a supernode.
pub fn names_machine() -> impl Machine {
    NamesMachine
}
