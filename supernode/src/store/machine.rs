//! The state machine of the names group, driven by the replicated log.

use consensus::{CommandContext, FeatureLevel, Machine, SpaceUse};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Transaction;

use super::apply::{ApplyContext, apply};
use super::schema;
use crate::growth::space_use;

/// Applies commands to the tables of this crate. It has no other state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NamesMachine;

impl Machine for NamesMachine {
    type Command = log::Command;
    type Reply = log::Reply;

    fn level(&self) -> FeatureLevel {
        schema::THIRD
    }

    fn level_of(command: &log::Command) -> FeatureLevel {
        match command.body {
            Some(Command::PutFile(_) | Command::SetRole(_)) => schema::SECOND,
            Some(Command::BeginMoves(_)) => schema::THIRD,
            _ => FeatureLevel::FIRST,
        }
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

    fn apply(
        &mut self,
        tx: &Transaction<'_>,
        at: &CommandContext,
        command: log::Command,
    ) -> rusqlite::Result<log::Reply> {
        let at = ApplyContext { tables: tx, now: at.now, entries_max: u64::MAX };
        apply(at, command)
    }
}
