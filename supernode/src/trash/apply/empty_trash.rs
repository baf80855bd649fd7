//! Immediately expires each given trash item whose original path is at or below `command.path`. If an item is a deleted
//! directory that contains the path, only the part at the path expires.

use std::time::Duration;

use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::core::node::Content;
use crate::model::access::rules::Permit;
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::authorized_path;
use crate::model::names::{inode, tree};
use crate::model::trash::deadline;
use crate::model::trash::trash_item::{self, Origin, TrashRetention};
use crate::model::trash::trash_part::{self, Part};

/// Maximum number of items in one command.
const ITEMS_PER_COMMAND_MAX: usize = 1000;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::EmptyTrash) -> Result<log::Worked, ApplyError> {
    let (path, Permit { bucket, .. }) = authorized_path(at, command.caller, &command.path, Rights::DELETE)?;
    let mut count = 0;
    for id in command.trash_ids.iter().take(ITEMS_PER_COMMAND_MAX) {
        // Skip items that have been restored or have expired in the meantime.
        let Some(item) = deadline::restorable(at.tables, *id, at.now)? else {
            continue;
        };
        if item.bucket != bucket.id {
            continue;
        }
        if item.was_within(&path)? {
            trash_item::delete_permanently(at.tables, item.id, at.now)?;
            count += 1;
        } else if command.parts
            && let Some(Part { parent, name, content }) = trash_part::find(at.tables, &item, &path)?
        {
            // The selected part of the deleted directory becomes a separate trash item, which expires immediately.
            let origin = Origin { bucket: bucket.id, directory: parent, name: &name, path: path.as_str() };
            let retention = TrashRetention { now: at.now, keep: Duration::ZERO };
            inode::touch(at, parent, 0)?;
            match content {
                Content::Version(id) => {
                    tree::unlink(at.tables, parent, &name)?;
                    trash_item::put_version(at.tables, id, &origin, retention)?;
                }
                Content::Directory(id) => trash_item::put_directory(at.tables, id, &origin, retention)?,
            }
            count += 1;
        }
    }
    Ok(log::Worked { count, more: false, bytes: 0 })
}
