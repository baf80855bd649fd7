//! Creates a directory by its path.

use consensus::SpaceUse;
use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::core::fingerprint::encode_in_order;
use crate::files::api::make_directory::visible_entry;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::command::{
    ApplyResult, Audit, DONE, Declaration, Effects, EncodedReply, LogCommand, RpcReply, largest,
};
use crate::model::fields::{caller, parse_path};
use crate::model::levels;
use crate::model::write::author::{Address, Author};
use crate::model::write::writer::Timing;

impl LogCommand for log::MakeDirectory {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, ref path, wall_millis, metadata: _, existing } = *self;
        Declaration {
            level: levels::needed_if(existing != 0, levels::FULL_RESTORES),
            space: SpaceUse::Adds,
            largest_number: largest(caller, [wall_millis]),
            audit: Audit::of(caller, move |_| Ok(Topic::Data.event("mkdir", path, "", ""))),
            effects: Effects::WATCHED,
            reply: RpcReply::built(move |at, _, _| entry_reply(at, caller, path)),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let author = Author::load(at, self.caller, Timing { wall_millis: self.wall_millis, ..Timing::default() })?;
        let target = author.authorize(Address::Path(&parse_path(&self.path)?), Rights::WRITE)?;
        target.admit_entry()?.make_directory(&target, self.metadata.clone(), self.existing())?;
        Ok(DONE)
    }
}

/// The reply to a request that has changed the entry at `path`.
pub(crate) fn entry_reply(at: ApplyContext<'_>, claimed: Option<log::Caller>, path: &str) -> EncodedReply {
    let entry = visible_entry(at.tables, caller(at, claimed)?, &parse_path(path)?)?;
    Ok(Some(encode_in_order(entry, |entry| &mut entry.metadata)))
}
