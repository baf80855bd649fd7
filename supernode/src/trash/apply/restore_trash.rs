//! Restores one item from the trash, or a part of a deleted directory. The target is the original path or another path
//! in the same bucket. Creates missing parents.

use proto::changes::v1::change::Cause;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::tense::{Series, Tense};
use crate::model::access::rules;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::kv_store;
use crate::model::error::ApplyError;
use crate::model::fields::{exists, parse_path};
use crate::model::trash::{deadline, trash_item, trash_part};
use crate::model::write::author::{Address, Author};
use crate::model::write::restore::Trashed;
use crate::model::write::writer::Timing;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::RestoreTrash) -> Result<log::Restored, ApplyError> {
    let author = Author::load(at, command.caller, Timing { wall_millis: command.wall_millis, ..Timing::default() })?;
    let moment = Series::Trash.at(command.trash_id);
    let then = author.caller.in_tense(Tense::At(moment));
    let item = visible_item(at, then, command)?;
    let from = if command.part.is_empty() { &item.path } else { &command.part };
    let part = match command.part.is_empty() {
        true => None,
        false => {
            let from = parse_path(from)?;
            Some(trash_part::find(at.tables, &item, &from)?.ok_or_else(|| Refusal::no_path(&from))?)
        }
    };
    let to = parse_path(if command.to.is_empty() { from } else { &command.to })?;
    let tense = if to.as_str() == from { Tense::Restoring(moment) } else { Tense::Present };
    if to.as_str() == from
        && !rules::rights(at.tables, then.in_tense(tense), &to)?.contains(Rights::WRITE)
        && rules::rights(at.tables, then, &to)?.contains(Rights::WRITE)
    {
        // The caller's entry grant is paused, and another entry has taken its path.
        return Err(exists(from).hint("restore it under another path").into());
    }
    let target =
        Author { caller: author.caller.in_tense(tense), ..author }.authorize(Address::Path(&to), Rights::WRITE)?;
    if to.as_str() != from {
        // Restoring to another path needs the same rights as a move.
        rules::authorize(at.tables, then, &parse_path(from)?, Rights::READ.union(Rights::DELETE))?;
    }
    if target.bucket.id != item.bucket {
        kv_store::require_file_bucket(at.tables, &target.bucket)?;
        let message = format!("{} was in another bucket than {to}", item.path);
        return Err(Refusal::invalid(ErrorCode::OtherBucket, message).into());
    }
    target.admit_tree()?.with_cause(Cause::Restore).restore(&Trashed { item: &item, part, path: from }, &target)
}

/// The trash item that `command` names, if `caller` may list the item or the requested part of it.
fn visible_item(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::RestoreTrash,
) -> Result<trash_item::Item, ApplyError> {
    let missing = || Refusal::no_trash(command.trash_id);
    let item = deadline::restorable(at.tables, command.trash_id, at.now)?.ok_or_else(missing)?;
    let wanted = match parse_path(&command.part) {
        Ok(part) if trash_part::find(at.tables, &item, &part)?.is_some() => part,
        _ => item.original_path()?,
    };
    match rules::rights(at.tables, caller, &wanted)?.contains(Rights::LIST) {
        true => Ok(item),
        false => Err(missing().mark_denied(wanted.as_str()).into()),
    }
}
