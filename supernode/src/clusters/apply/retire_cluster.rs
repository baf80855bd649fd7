//! Retires a permanently lost cluster, and drops its pending releases and outcomes in bounded steps (P8).
//!
//! Releases and outcomes that the cluster has not acknowledged are treated as acknowledged, because the cluster is now
//! fenced and cannot ask again. Its key-value stores keep their names and grants until they are dropped.

use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;

use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::clusters::{cluster, held, scan};
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::fields::caller;
use crate::model::uploads::session;
use crate::model::versions::loss_check;

/// Maximum number of rows that one command changes.
const ROWS_PER_COMMAND_MAX: u32 = 1000;

impl LogCommand for log::RetireCluster {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, ref name } = *self;
        Declaration {
            level: FeatureLevel::FIRST,
            space: SpaceUse::Frees,
            largest_number: largest(caller, []),
            audit: Audit::of(caller, move |_| {
                Ok(Topic::Settings.event("cluster.retire", "", &format!("cluster:{name}"), ""))
            }),
            effects: Effects::WATCHED,
            reply: RpcReply::Proposed,
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        check(caller(at, self.caller)?, Action::Administer("retire clusters"))?;
        let found = cluster::by_name(at.tables, &self.name)?;
        let found = found.ok_or_else(|| Refusal::no_cluster(&self.name))?;
        cluster::retire(at.tables, found.number)?;
        scan::restart(at.tables)?;
        loss_check::restart(at.tables, found.number)?;
        // Abort the retired cluster's held uploads (those that wait for copies in other clusters), because no other
        // cluster can publish them.
        for id in held::all(at.tables)? {
            if let Some(open) = session::by_id(at.tables, id)?.filter(|open| open.cluster == found.number) {
                session::end(at.tables, &open, &session::End::Aborted { recorded: true }, at.now)?;
            }
        }
        Ok(DONE)
    }
}

/// Drops the pending releases and upload outcomes of retired clusters.
impl LogCommand for log::SettleRetired {
    fn declare(&self) -> Declaration<'_> {
        let Self { limit: _ } = self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [], Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let limit = self.limit.clamp(1, ROWS_PER_COMMAND_MAX);
        let mut left = limit;
        for retired in cluster::all(at.tables)?.into_iter().filter(|cluster| cluster.retired) {
            let recorded = retired.releases_recorded;
            let releases = cluster::pending_releases(at.tables, retired.number, recorded, left)?;
            if let Some((last, _)) = releases.last() {
                cluster::acknowledge_releases(at.tables, retired.number, *last)?;
            }
            left = left.saturating_sub(u32::try_from(releases.len()).unwrap_or(u32::MAX));
            let ended = session::ended_unrecorded(at.tables, retired.number, left)?;
            for id in &ended {
                session::set_recorded(at.tables, *id)?;
            }
            left = left.saturating_sub(u32::try_from(ended.len()).unwrap_or(u32::MAX));
            if left == 0 {
                break;
            }
        }
        Ok(Reply::Worked(log::Worked { count: u64::from(limit - left), more: left == 0, bytes: 0 }))
    }
}
