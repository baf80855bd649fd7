//! Deletes releases from the outbox, up to the last sequence number that the cluster's log has recorded.

use common::error::Kind;
use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;

use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::clusters::cluster::acknowledge_releases;
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::fields::cluster;

/// Maximum number of releases that one command deletes.
const RELEASES_PER_COMMAND_MAX: u64 = 10_000;

impl LogCommand for log::ReleasesRecorded {
    fn declare(&self) -> Declaration<'_> {
        let Self { cluster_id: _, sequence } = *self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [sequence], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let cluster = cluster(at, &self.cluster_id)?;
        if self.sequence > cluster.releases_made {
            let message = format!(
                "cluster {} has recorded release {}, but the names group has made only {} releases: state was lost",
                cluster.name, self.sequence, cluster.releases_made
            );
            let refusal = Refusal::new(Kind::Retry, ErrorCode::StateLost, message);
            return Err(refusal.hint("restore the data of the names group").into());
        }
        if self.sequence > cluster.releases_recorded {
            // The cluster repeats the sequence number in every heartbeat until all releases up to it are deleted.
            let most = cluster.releases_recorded.saturating_add(RELEASES_PER_COMMAND_MAX);
            acknowledge_releases(at.tables, cluster.number, self.sequence.min(most))?;
        }
        Ok(DONE)
    }
}
