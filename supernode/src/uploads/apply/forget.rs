//! Raises the committed cutoff time, so that idempotency keys created before it are refused. Deletes the sessions and
//! replies of those keys. Also deletes old records of in-memory sessions that were lost in a leader change (P4, P8).
//!
//! Invariant: a session's row is deleted only after the cluster's log has recorded the outcome, so that no answer is
//! ever derived from a missing row. A cluster's duplicate request to publish may arrive after the version was published
//! and released. Answering "refused" because the row is missing would give that upload two outcomes. See `tests/model`.

use common::ids::UploadId;
use common::lifecycle::Session as State;
use common::time::ClusterTime;
use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;

use crate::core::dedupe;
use crate::model::apply_context::ApplyContext;
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand};
use crate::model::uploads::lost;
use crate::model::uploads::session::{self, UploadSession};
use crate::model::{counter, requests};

/// Maximum number of sessions, and of replies, that one command deletes.
const ROWS_PER_COMMAND_MAX: u32 = 1000;

impl LogCommand for log::Forget {
    fn declare(&self) -> Declaration<'_> {
        // The stored cutoff is capped at the time at which the command is applied.
        let Self { keys_refused_before_millis: _, upload_ids, keys_limit: _, closed_up_to } = self;
        let numbers = upload_ids.iter().chain([closed_up_to]).copied();
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, numbers, Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let wanted = self.keys_refused_before_millis.min(at.now.as_millis());
        counter::KEYS_REFUSED_BEFORE.raise(at.tables, wanted)?;
        let refused_before = requests::keys_refused_before(at.tables)?;
        counter::UPLOADS_CLOSED.raise(at.tables, self.closed_up_to)?;
        let closed = counter::UPLOADS_CLOSED.get(at.tables)?;
        let mut count = 0;
        for id in self.upload_ids.iter().take(ROWS_PER_COMMAND_MAX as usize) {
            let found = session::by_id(at.tables, UploadId::new(*id))?;
            // Keep the rows of upload ids above `closed`. Without its row, such a session would be mistaken for an
            // in-memory session that was lost when its leader failed.
            if let Some(session) = found.filter(|session| *id <= closed && may_be_forgotten(session, refused_before)) {
                session::remove(at.tables, &session)?;
                count += 1;
            }
        }
        let kept_millis = u64::try_from(lost::KEPT.as_millis()).unwrap_or(u64::MAX);
        let lost_before = ClusterTime::from_millis(at.now.as_millis().saturating_sub(kept_millis));
        lost::forget(at.tables, lost_before, ROWS_PER_COMMAND_MAX)?;
        let limit = self.keys_limit.min(ROWS_PER_COMMAND_MAX);
        let replies = requests::forget(at.tables, refused_before, limit)?;
        let more = limit > 0 && replies as u64 >= u64::from(limit);
        Ok(Reply::Worked(log::Worked { count: count + replies as u64, more, bytes: 0 }))
    }
}

/// Whether the row of `session` is no longer needed, given that keys created before `refused_before` are refused.
pub(crate) fn may_be_forgotten(session: &UploadSession, refused_before: ClusterTime) -> bool {
    let answered = session.state != State::Open && session.recorded;
    answered && dedupe::may_forget(session.key_born, session.ended, refused_before)
}
