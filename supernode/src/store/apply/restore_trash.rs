//! Restores one item from the trash: to its old path, or to another one in its bucket. Creates missing parents.

use common::error::Kind;
use common::lifecycle::VersionEvent;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;

use super::{ApplyContext, ApplyError, caller, check_entries, path};
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::store::trash::{self, Content};
use crate::store::tree::{self, PathLookup};
use crate::store::{bucket, subtree_totals, version};

pub(super) fn apply(at: ApplyContext<'_>, command: &log::RestoreTrash) -> Result<log::Restored, ApplyError> {
    let caller = caller(at, command.caller)?;
    let found = trash::restorable(at.tables, command.trash_id, at.now)?;
    let owner = match &found {
        Some(item) => Some(bucket::owner(at.tables, item.bucket)?),
        None => None,
    };
    check(caller, Action::Trash { id: command.trash_id, owner })?;
    let item = found.ok_or_else(|| Refusal::no_trash(command.trash_id))?;
    let to = path(if command.to.is_empty() { &item.path } else { &command.to })?;
    let bucket = bucket::of_path(at.tables, caller, &to)?;
    if bucket.id != item.bucket {
        let message = format!("{} was in another bucket than {to}", item.path);
        return Err(Refusal::invalid(ErrorCode::OtherBucket, message).into());
    }
    let content = item.content()?;
    if let Content::Directory(id) = content {
        subtree_totals::check_move(at.tables, id, &to)??;
    }
    let (above, mut missing) = match tree::lookup(at.tables, &bucket, &to)? {
        PathLookup::Nothing { above, missing } => (above, missing),
        PathLookup::BelowFile(file) => return Err(Refusal::not_a_directory(&file).into()),
        PathLookup::File { .. } | PathLookup::Directory(_) => {
            return Err(Refusal::new(Kind::Conflict, ErrorCode::Exists, format!("{to} exists already"))
                .hint("restore it under another path")
                .into());
        }
    };
    let name = missing.pop().unwrap_or_default();
    check_entries(at, bucket.owner, missing.len())?;
    let parent = tree::make(at.tables, bucket.id, above, &missing, command.wall_millis)?;
    match content {
        Content::Version(id) => {
            version::transition(at.tables, id, VersionEvent::Restore, 0)?;
            tree::link(at.tables, parent, &name, id)?;
        }
        Content::Directory(id) => tree::move_directory(at.tables, id, parent, &name)?,
    }
    trash::remove(at.tables, item.id)?;
    Ok(log::Restored { path: to.as_str().to_owned() })
}
