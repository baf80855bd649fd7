//! Immediately expires each given trash item whose original path is at or below `command.path`. If an item is a deleted
//! directory that contains the path, only the part at the path expires.

use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;

use crate::core::tense::{Series, Tense};
use crate::model::access::past::PastRights;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::command::{ApplyResult, Audit, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::fields::parse_path;
use crate::model::mounts::lease::Leases;
use crate::model::trash::{deadline, trash_item, trash_part};
use crate::model::write::author::{Address, Author};
use crate::model::write::writer::Timing;

/// Maximum number of items in one command.
const ITEMS_PER_COMMAND_MAX: usize = 1000;

impl LogCommand for log::EmptyTrash {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, ref path, ref trash_ids, parts: _ } = *self;
        Declaration {
            level: FeatureLevel::FIRST,
            space: SpaceUse::Frees,
            largest_number: largest(caller, trash_ids.iter().copied()),
            audit: Audit::of(caller, move |_| Ok(Topic::Data.event("trash.empty", path, "", ""))),
            effects: Effects::WATCHED,
            reply: RpcReply::Proposed,
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let author = Author::load(at, self.caller, Timing::default())?;
        let path = parse_path(&self.path)?;
        let editor = author.authorize(Address::Path(&path), Rights::DELETE)?.admit(Leases::Exempt, &[])?;
        let past = PastRights::of(at.tables, author.caller)?;
        let mut count = 0;
        for id in self.trash_ids.iter().take(ITEMS_PER_COMMAND_MAX) {
            // Skip items that have been restored or have expired in the meantime.
            let Some(item) = deadline::restorable(at.tables, *id, at.now)? else {
                continue;
            };
            let then = Tense::At(Series::Trash.at(item.id));
            if item.bucket != editor.bucket.id || !past.allows(at.tables, &path, then, Rights::DELETE)? {
                continue;
            }
            if item.was_within(&path)? {
                trash_item::delete_permanently(at.tables, item.id, at.now)?;
                count += 1;
            } else if self.parts
                && let Some(part) = trash_part::find(at.tables, &item, &path)?
            {
                editor.delete_trash_part(&part, path.as_str())?;
                count += 1;
            }
        }
        Ok(Reply::Worked(log::Worked { count, more: false, bytes: 0 }))
    }
}
