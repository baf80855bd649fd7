//! Connects the state machine to the consensus crate.

use consensus::{CommandContext, DivergenceContext, FeatureLevel, Machine, RebuildContext, SpaceUse};
use proto::cluster_log::v1 as log;
use proto::cluster_log::v1::command::Command as C;
use proto::tier_log::v1::{EndObject, Step as TierStep, step::Step};
use rusqlite::Transaction;
use service::cluster_levels;

use super::apply::{ApplyContext, apply};
use super::schema;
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

    const HISTORY_LEVEL: Option<FeatureLevel> = Some(cluster_levels::SAFEGUARDS);

    fn level(&self) -> FeatureLevel {
        cluster_levels::LATEST
    }

    /// The match has no wildcard, so that every new command must be given a feature level. A new field needs a match
    /// arm with a guard, because older members stop when they see a field that they do not know.
    fn level_of(command: &log::Command) -> FeatureLevel {
        let Some(command) = &command.command else {
            return FeatureLevel::FIRST;
        };
        match command {
            C::SetRepair(order) if order.scrub_cancel => cluster_levels::SCRUB_CANCEL,
            C::TouchUploads(it) if it.hold_millis > 0 => cluster_levels::SAFEGUARDS,
            C::BindNamesGroup(_) => cluster_levels::NAMES_BINDING,
            C::ConfirmRecovery(it) if !it.examined_disks.is_empty() => cluster_levels::SAFEGUARDS,
            C::ReopenRecovery(_) => cluster_levels::SAFEGUARDS,
            C::FollowNames(it) if it.names_proof != 0 => cluster_levels::TIMELINE_PROOF,
            C::FollowNames(it) if it.names_mark.is_some() || it.names_divergence != 0 => cluster_levels::SAFEGUARDS,
            C::FollowNames(_) | C::AdoptReplicas(_) | C::ConfirmRecovery(_) => cluster_levels::RECOVERY,
            C::PlaceStore(placement) => super::kv_placement::level_of(placement),
            C::Tier(TierStep { step: Some(Step::Scrubbed(_)) }) => cluster_levels::SAFEGUARDS,
            C::Tier(TierStep {
                step: Some(Step::Verified(it) | Step::EndObject(EndObject { verified: Some(it), .. })),
            }) if it.keeps_replicas => cluster_levels::SAFEGUARDS,
            C::RebuildVersion(it) if it.chunks.iter().any(|it| it.tier_object != 0) => cluster_levels::SAFEGUARDS,
            C::ConvertChunks(_) => cluster_levels::ERASURE,
            C::Tier(TierStep { step: Some(Step::Assign(it)) })
                if it.versions.iter().any(|it| it.accept_lower_tolerance) =>
            {
                cluster_levels::SAFEGUARDS
            }
            C::Tier(TierStep { step: Some(Step::Define(it)) }) if it.uses_erasure => cluster_levels::ERASURE,
            C::Tier(TierStep { step: Some(Step::Assign(it)) }) if it.versions.iter().any(|it| it.erasure.is_some()) => {
                cluster_levels::ERASURE
            }
            C::RebuildVersion(it) if it.chunks.iter().flat_map(|it| &it.replicas).any(|it| !it.fragment.is_empty()) => {
                cluster_levels::ERASURE
            }
            C::Tier(TierStep { step: Some(Step::Define(it)) }) if it.tiers.iter().any(|tier| tier.owner.is_some()) => {
                cluster_levels::TIER_TAKEOVER
            }
            C::Tier(_) => cluster_levels::TIERS,
            C::Seal(seal) if seal.chunks.iter().any(|chunk| chunk.copies.is_empty()) => cluster_levels::KEPT_CHUNKS,
            C::PublishOutcomes(it) if it.outcomes.iter().any(|outcome| !outcome.origin.is_empty()) => {
                cluster_levels::ORIGINS
            }
            C::RebuildVersion(_) => cluster_levels::ORIGINS,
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
        schema::migrate(tx, to)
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
