//! Restores one item from the trash, or a part of a deleted directory. The target is the original path or another path
//! in the same bucket. Creates missing parents.

use consensus::{FeatureLevel, SpaceUse};
use proto::changes::v1::change::Cause;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::tense::{Series, Tense};
use crate::files::apply::make_directory::entry_reply;
use crate::model::access::rules;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::buckets::kv_store;
use crate::model::command::{ApplyResult, Audit, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::error::ApplyError;
use crate::model::fields::{exists, parse_path};
use crate::model::trash::{deadline, trash_item, trash_part};
use crate::model::write::author::{Address, Author};
use crate::model::write::restore::Trashed;
use crate::model::write::writer::Timing;

impl LogCommand for log::RestoreTrash {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, trash_id, ref to, wall_millis, ref part } = *self;
        Declaration {
            level: FeatureLevel::FIRST,
            // A restore keeps data that would otherwise be freed.
            space: SpaceUse::Adds,
            largest_number: largest(caller, [trash_id, wall_millis]),
            audit: Audit::of(caller, move |at| {
                let item = trash_item::by_id(at.tables, trash_id)?.filter(|_| part.is_empty());
                Ok(Topic::Data.event("trash.restore", item.as_ref().map_or(part, |item| &item.path), to, ""))
            }),
            effects: Effects::WATCHED,
            reply: RpcReply::built(move |at, reply, _| match reply {
                Reply::Restored(it) if !it.unfinished && !it.incomplete => entry_reply(at, caller, &it.path),
                _ => Ok(None),
            }),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let author = Author::load(at, self.caller, Timing { wall_millis: self.wall_millis, ..Timing::default() })?;
        let moment = Series::Trash.at(self.trash_id);
        let then = author.caller.in_tense(Tense::At(moment));
        let item = visible_item(at, then, self)?;
        let from = if self.part.is_empty() { &item.path } else { &self.part };
        let part = match self.part.is_empty() {
            true => None,
            false => {
                let from = parse_path(from)?;
                Some(trash_part::find(at.tables, &item, &from)?.ok_or_else(|| Refusal::no_path(&from))?)
            }
        };
        let to = parse_path(if self.to.is_empty() { from } else { &self.to })?;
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
        let editor = target.admit_tree()?.with_cause(Cause::Restore);
        editor.restore(&Trashed { item: &item, part, path: from }, &target).map(Reply::Restored)
    }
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
