//! Frees the quota reservations of open sessions that no client has asked about for a while, and aborts those sessions
//! later (P8). An active client is not affected, because it requests fresh tickets, and each request renews its
//! session. The quota is checked again when a session without a reservation is published.

use common::time::ClusterTime;
use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;

use crate::model::apply_context::ApplyContext;
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand};
use crate::model::uploads::session::{self, End};

/// Maximum number of sessions that one command ends.
const SESSIONS_PER_COMMAND_MAX: u32 = 1000;

impl LogCommand for log::ExpireSessions {
    fn declare(&self) -> Declaration<'_> {
        let Self { idle_millis: _, limit: _, reserving_millis: _ } = self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let limit = self.limit.clamp(1, SESSIONS_PER_COMMAND_MAX);
        let before = |millis| ClusterTime::from_millis(at.now.as_millis().saturating_sub(millis));
        let idle = session::idle(at.tables, before(self.idle_millis), limit)?;
        for session in &idle {
            session::end(at.tables, session, &End::Aborted { recorded: false }, at.now)?;
        }
        let reserving = match self.reserving_millis {
            Some(millis) => session::idle_reserving(at.tables, before(millis), limit)?,
            None => Vec::new(),
        };
        for session in &reserving {
            session::free_reservation(at.tables, session)?;
        }
        let most = idle.len().max(reserving.len()) as u64;
        Ok(Reply::Worked(log::Worked { count: idle.len() as u64, more: most >= u64::from(limit), bytes: 0 }))
    }
}
