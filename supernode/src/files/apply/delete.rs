//! Deletes a file or directory by its path.

use common::ids::VersionId;
use consensus::SpaceUse;
use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::core::publication::{Condition, check_condition};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::fields::parse_path;
use crate::model::levels;
use crate::model::names::tree::{self, PathLookup};
use crate::model::write::author::{Address, Author};
use crate::model::write::delete::Deletion;
use crate::model::write::writer::Timing;

impl LogCommand for log::Delete {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, path, recursive: _, if_version, trash_keep_millis, wall_millis, permanent: _, part_of } =
            self;
        let detail = if *trash_keep_millis == 0 { "permanent" } else { "" };
        Declaration {
            level: levels::needed_if(!part_of.is_empty(), levels::FULL_RESTORES),
            space: SpaceUse::Frees,
            largest_number: largest(*caller, [if_version.unwrap_or(0), *wall_millis]),
            audit: Audit::of(*caller, move |_| Ok(Topic::Data.event("delete", path, "", detail))),
            effects: Effects::WATCHED,
            reply: RpcReply::Proposed,
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let timing = Timing { wall_millis: self.wall_millis, trash_keep_millis: self.trash_keep_millis };
        let author = Author::load(at, self.caller, timing)?;
        let path = parse_path(&self.path)?;
        let target = author.authorize(Address::Path(&path), Rights::DELETE)?;
        let if_version = self.if_version.map(VersionId::new);
        if if_version.is_some() {
            target.require_visible()?;
        }
        let editor = target.admit_tree()?;
        let deletion = if self.permanent { Deletion::Permanent } else { Deletion::Restorable };
        match target.lookup()? {
            PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => return Err(Refusal::no_path(&path).into()),
            PathLookup::File { version, .. } => {
                check_condition(path.as_str(), Condition { if_version, ..Condition::default() }, Some(version))?;
                let slot = target.slot()?.ok_or_else(|| Refusal::no_path(&path))?;
                let ancestor = match parse_path(&self.part_of).ok().filter(|above| above.contains(&path)) {
                    Some(above) => Some(tree::lookup(at.tables, &target.bucket, &above)?),
                    None => None,
                };
                let ancestor = if let Some(PathLookup::Directory(id)) = ancestor { Some(id) } else { None };
                editor.delete_file_of(ancestor, &slot, version, deletion)?;
            }
            PathLookup::Directory(id) => {
                editor.check_not_bucket(id, &path)?;
                if if_version.is_some() {
                    return Err(Refusal::is_a_directory(path.as_str()).into());
                }
                if !self.recursive {
                    editor.check_empty(id, &path)?;
                }
                editor.delete_directory(id, &path, deletion)?;
            }
        }
        Ok(DONE)
    }
}
