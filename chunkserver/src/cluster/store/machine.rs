//! Connects the state machine to the consensus crate.

use consensus::{CommandContext, FeatureLevel, Machine, SpaceUse};
use proto::cluster_log::v1 as log;
use rusqlite::Transaction;

use super::apply::{ApplyContext, apply};
use super::schema;
use crate::cluster::growth::space_use;

/// Adds `SetRepair::scrub_cancel`. The tables are those of the first level.
const SECOND: FeatureLevel = FeatureLevel::new(2);

/// Applies commands to the tables. It has no other state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClusterMachine;

impl Machine for ClusterMachine {
    type Command = log::Command;
    type Reply = log::Reply;

    fn level(&self) -> FeatureLevel {
        SECOND
    }

    fn level_of(command: &log::Command) -> FeatureLevel {
        match &command.command {
            Some(log::command::Command::SetRepair(order)) if order.scrub_cancel => SECOND,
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

    fn apply(
        &mut self,
        tx: &Transaction<'_>,
        at: &CommandContext,
        command: log::Command,
    ) -> rusqlite::Result<log::Reply> {
        apply(ApplyContext { tables: tx, now: at.now }, &command)
    }
}
