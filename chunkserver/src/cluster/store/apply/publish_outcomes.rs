//! Records the names group's decisions on sealed versions. Returns how many outcomes contradict recorded ones.

use common::ids::UploadId;
use common::lifecycle::{ClusterMove, VersionEvent};
use proto::cluster_log::v1 as log;
use raft_server::row::{self, sql};
use rusqlite::params;

use super::ApplyContext;
use crate::cluster::store::{counter, origin, version};

/// Limit on a refusal's code, and on its message, as stored.
const REFUSAL_TEXT_BYTES_MAX: usize = 512;

pub(super) fn apply(at: ApplyContext<'_>, command: &log::PublishOutcomes) -> rusqlite::Result<u32> {
    let mut contradictions = 0;
    for outcome in &command.outcomes {
        let version = UploadId::new(outcome.upload_id).version();
        let event = if outcome.published { VersionEvent::Publish } else { VersionEvent::Refuse };
        match version::apply_event(at.tables, version, event)? {
            Some(Ok(ClusterMove::To(_))) if !outcome.published => {
                let refused = "UPDATE versions SET refused_code = ?1, refused_message = ?2 WHERE version = ?3";
                let (code, message) = (shorten(&outcome.refused_code), shorten(&outcome.refused_message));
                row::execute(at.tables, refused, params![code, message, sql(version)])?;
            }
            Some(Ok(_)) => origin::set(at.tables, version, &outcome.origin)?,
            Some(Err(_)) => contradictions += 1,
            None => continue,
        }
        let unreported = "INSERT OR IGNORE INTO outcomes_unreported (version) VALUES (?1)";
        row::execute(at.tables, unreported, [sql(version)])?;
    }
    for version in &command.acknowledged {
        row::execute(at.tables, "DELETE FROM outcomes_unreported WHERE version = ?1", [sql(*version)])?;
    }
    counter::CONTRADICTIONS.add(at.tables, contradictions.into())?;
    Ok(contradictions)
}

fn shorten(text: &str) -> &str {
    text.get(..text.floor_char_boundary(REFUSAL_TEXT_BYTES_MAX)).unwrap_or_default()
}
