//! Moves a file or directory by its path.

use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;

use super::make_directory::entry_reply;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::fields::parse_path;
use crate::model::write::author::{Address, Author};
use crate::model::write::editor::Disposal;
use crate::model::write::rename::{Move, Replace};
use crate::model::write::writer::Timing;

impl LogCommand for log::Rename {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, ref from, ref to, replace: _, trash_keep_millis: _, wall_millis } = *self;
        Declaration {
            level: FeatureLevel::FIRST,
            // The paths may become longer.
            space: SpaceUse::Adds,
            largest_number: largest(caller, [wall_millis]),
            audit: Audit::of(caller, move |_| Ok(Topic::Data.event("move", from, to, ""))),
            effects: Effects::WATCHED,
            reply: RpcReply::built(move |at, reply, _| {
                entry_reply(at, caller, if let Reply::Renamed(renamed) = reply { &renamed.path } else { to })
            }),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let timing = Timing { wall_millis: self.wall_millis, trash_keep_millis: self.trash_keep_millis };
        let author = Author::load(at, self.caller, timing)?;
        let from = parse_path(&self.from)?;
        let to = parse_path(&self.to)?;
        // Both paths are checked before the reply reveals anything about either (P9).
        let source = author.authorize(Address::Path(&from), Rights::READ.union(Rights::DELETE))?;
        let target = author.authorize(Address::Path(&to), Rights::WRITE)?;
        let replace = if self.replace { Replace::File } else { Replace::Nothing };
        let path =
            Move { source: &source, target: &target, replace, ignores_quotas: false }.apply(Disposal::default())?;
        Ok(if path == to.as_str() { DONE } else { Reply::Renamed(log::Renamed { path }) })
    }
}
