//! Releases expired trash items in bounded steps, and continues the work that other commands have left unfinished.

use common::time::ClusterTime;
use consensus::SpaceUse;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::clusters::holders;
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand};
use crate::model::levels;
use crate::model::names::past_imports;
use crate::model::safeguard::grace;
use crate::model::trash::work::Work;
use crate::model::trash::{deadline, purge, reschedule, trash_item};

/// Maximum number of rows that one command changes.
const ROWS_PER_COMMAND_MAX: u32 = 1000;

impl LogCommand for log::ExpireTrash {
    fn declare(&self) -> Declaration<'_> {
        let Self { limit: _, purge, trash_keep_millis } = self;
        let log::PurgeForDisks { bucket_id, bytes: _, wall_millis, scope } = purge.clone().unwrap_or_default();
        let level = levels::needed_if(!scope.is_empty(), levels::PURGE_RULES)
            .max(levels::needed_if(trash_keep_millis.is_some(), levels::KEPT_SAVES));
        Declaration::without_record(level, SpaceUse::Frees, [bucket_id, wall_millis], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let mut work = Work::new(self.limit.clamp(1, ROWS_PER_COMMAND_MAX));
        if let Some(order) = &self.purge {
            let bytes = purge::free_disks(at, order, &mut work)?;
            return Ok(Reply::Worked(log::Worked { count: work.released, more: work.left == 0, bytes }));
        }
        past_imports::continue_scan(at.tables)?;
        holders::continue_scan(at.tables)?;
        grace::end_if_due(at.tables, at.now)?;
        reschedule::resume(at, self.trash_keep_millis, &mut work)?;
        purge::resume(at, &mut work)?;
        while work.left > 0
            && let Some(item) = trash_item::due(at.tables, at.now)?
        {
            if deadline::postpone(at.tables, &item, at.now)? {
                work.left -= 1;
            } else {
                work.release_item(at, &item)?;
            }
        }
        let more = is_scanning(at.tables)? || (work.left == 0 && has_work(at.tables, at.now)?);
        Ok(Reply::Worked(log::Worked { count: work.released, more, bytes: work.bytes }))
    }
}

/// Whether the command would change something at `now`.
pub(crate) fn has_work(tables: &Connection, now: ClusterTime) -> rusqlite::Result<bool> {
    Ok(trash_item::due(tables, now)?.is_some()
        || grace::is_due(tables, now)?
        || reschedule::next(tables)?.is_some()
        || purge::next(tables)?.is_some()
        || is_scanning(tables)?)
}

/// Whether a scan that an upgrade has started is unfinished.
fn is_scanning(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(past_imports::is_scanning(tables)? || holders::is_scanning(tables)?)
}
