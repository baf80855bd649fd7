//! Releases expired trash items in bounded steps, and continues the work that other commands have left unfinished.

use common::time::ClusterTime;
use proto::names_log::v1 as log;
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::names::past_imports;
use crate::model::safeguard::grace;
use crate::model::trash::work::Work;
use crate::model::trash::{deadline, purge, reschedule, trash_item};

/// Maximum number of rows that one command changes.
const ROWS_PER_COMMAND_MAX: u32 = 1000;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::ExpireTrash) -> Result<log::Worked, ApplyError> {
    let mut work = Work::new(command.limit.clamp(1, ROWS_PER_COMMAND_MAX));
    if let Some(order) = &command.purge {
        let bytes = purge::free_disks(at, order, &mut work)?;
        return Ok(log::Worked { count: work.released, more: work.left == 0, bytes });
    }
    past_imports::continue_scan(at.tables)?;
    grace::end_if_due(at.tables, at.now)?;
    reschedule::resume(at, command.trash_keep_millis, &mut work)?;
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
    let more = past_imports::is_scanning(at.tables)? || (work.left == 0 && has_work(at.tables, at.now)?);
    Ok(log::Worked { count: work.released, more, bytes: work.bytes })
}

/// Whether the command would change something at `now`.
pub(crate) fn has_work(tables: &Connection, now: ClusterTime) -> rusqlite::Result<bool> {
    Ok(trash_item::due(tables, now)?.is_some()
        || grace::is_due(tables, now)?
        || reschedule::next(tables)?.is_some()
        || purge::next(tables)?.is_some()
        || past_imports::is_scanning(tables)?)
}
