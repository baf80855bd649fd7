//! Immediately expires the given trash items, if they were at or below a path.

use proto::names_log::v1 as log;

use super::{ApplyContext, ApplyError, path_in_bucket};
use crate::store::trash;

/// Most items in one command.
const ITEMS_PER_COMMAND_MAX: usize = 1000;

pub(super) fn apply(at: ApplyContext<'_>, command: &log::EmptyTrash) -> Result<log::Worked, ApplyError> {
    let (path, bucket) = path_in_bucket(at, command.caller, &command.path)?;
    let mut count = 0;
    for id in command.trash_ids.iter().take(ITEMS_PER_COMMAND_MAX) {
        // Skip items that have been restored or have expired in the meantime.
        let Some(item) = trash::restorable(at.tables, *id, at.now)? else {
            continue;
        };
        if item.bucket == bucket.id && item.was_within(&path)? {
            trash::expire_now(at.tables, item.id, at.now)?;
            count += 1;
        }
    }
    Ok(log::Worked { count, more: false, bytes: 0 })
}
