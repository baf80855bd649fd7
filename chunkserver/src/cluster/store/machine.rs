//! Connects the state machine to the consensus crate.

use consensus::{CommandContext, DivergenceContext, FeatureLevel, Machine, RebuildContext, SpaceUse};
use proto::cluster_log::v1 as log;
use proto::cluster_log::v1::command::Command as C;
use raft_server::cluster_levels;
use rusqlite::Transaction;

use super::apply::{ApplyContext, apply};
use super::{schema, upgrade};
use crate::cluster::growth::space_use;

/// Applies commands to the tables. It has no other state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClusterMachine;

/// The state machine of a cluster, for commands that open a copy of its tables.
pub fn cluster_machine() -> impl Machine {
    ClusterMachine
}

impl Machine for ClusterMachine {
    type Command = log::Command;
    type Reply = log::Reply;

    const FLOOR: FeatureLevel = cluster_levels::PREVIOUS_LEVEL;
    const HISTORY_LEVEL: Option<FeatureLevel> = Some(upgrade::SAFEGUARDS);
    const SITE_LEVEL: Option<FeatureLevel> = Some(cluster_levels::SITES);

    fn level(&self) -> FeatureLevel {
        cluster_levels::LATEST
    }

    /// The match has no wildcard, so that every new command must be given a feature level. A new field needs a match
    /// arm with a guard, because older members stop when they see a field that they do not know. Every command
    /// up to the floor counts as one of the first level.
    fn level_of(command: &log::Command) -> FeatureLevel {
        let Some(command) = &command.command else {
            return FeatureLevel::FIRST;
        };
        match command {
            C::FollowNames(it) if it.names_proof != 0 => cluster_levels::TIMELINE_PROOF,
            C::ReserveNumbers(_)
            | C::OpenUpload(_)
            | C::TouchUploads(_)
            | C::Seal(_)
            | C::AbandonUploads(_)
            | C::AbandonsReported(_)
            | C::ForgetUploads(_)
            | C::PublishOutcomes(_)
            | C::ReleaseVersions(_)
            | C::MarkVersions(_)
            | C::DoomChunks(_)
            | C::ChunksDropped(_)
            | C::HoldReclaim(_)
            | C::NodeSeen(_)
            | C::MoveNodes(_)
            | C::DrainDisk(_)
            | C::SuspectReplicas(_)
            | C::BeginCopies(_)
            | C::EndCopies(_)
            | C::DropSurplus(_)
            | C::ForgetReplicas(_)
            | C::SetRepair(_)
            | C::BindNamesGroup(_)
            | C::FollowNames(_)
            | C::AdoptReplicas(_)
            | C::ConfirmRecovery(_)
            | C::ReopenRecovery(_)
            | C::RebuildVersion(_)
            | C::PlaceStore(_)
            | C::Tier(_)
            | C::ConvertChunks(_)
            | C::RotateKeys(_) => FeatureLevel::FIRST,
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
        upgrade::migrations::migrate(tx, to)
    }

    fn start_timeline(&self, tx: &Transaction<'_>, at: &RebuildContext) -> rusqlite::Result<()> {
        super::recovery::start_timeline(tx, at)
    }

    fn hold_content(&self, tx: &Transaction<'_>, at: &DivergenceContext) -> rusqlite::Result<()> {
        super::recovery::hold_content(tx, at)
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
