//! Deletes releases from the outbox, up to the last sequence number that the cluster's log has recorded.

use common::error::Kind;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;

use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::clusters::cluster::acknowledge_releases;
use crate::model::error::ApplyError;
use crate::model::fields::cluster;

/// Maximum number of releases that one command deletes.
const RELEASES_PER_COMMAND_MAX: u64 = 10_000;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::ReleasesRecorded) -> Result<log::Done, ApplyError> {
    let cluster = cluster(at, &command.cluster_id)?;
    if command.sequence > cluster.releases_made {
        return Err(Refusal::new(
            Kind::Retry,
            ErrorCode::StateLost,
            format!(
                "cluster {} has recorded release {}, but the names group has made only {} releases: state was lost",
                cluster.name, command.sequence, cluster.releases_made
            ),
        )
        .hint("restore the data of the names group")
        .into());
    }
    if command.sequence > cluster.releases_recorded {
        // The cluster repeats the sequence number in every heartbeat until all releases up to it are deleted.
        let most = cluster.releases_recorded.saturating_add(RELEASES_PER_COMMAND_MAX);
        acknowledge_releases(at.tables, cluster.number, command.sequence.min(most))?;
    }
    Ok(log::Done {})
}
