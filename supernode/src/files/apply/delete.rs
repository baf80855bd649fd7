//! Deletes a file or directory by its path.

use common::ids::VersionId;
use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::core::publication::{Condition, check_condition};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;
use crate::model::names::tree::{self, PathLookup};
use crate::model::write::author::{Address, Author};
use crate::model::write::delete::Deletion;
use crate::model::write::writer::Timing;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::Delete) -> Result<log::Done, ApplyError> {
    let timing = Timing { wall_millis: command.wall_millis, trash_keep_millis: command.trash_keep_millis };
    let author = Author::load(at, command.caller, timing)?;
    let path = parse_path(&command.path)?;
    let target = author.authorize(Address::Path(&path), Rights::DELETE)?;
    let if_version = command.if_version.map(VersionId::new);
    if if_version.is_some() {
        target.require_visible()?;
    }
    let editor = target.admit_tree()?;
    let deletion = if command.permanent { Deletion::Permanent } else { Deletion::Restorable };
    match target.lookup()? {
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => return Err(Refusal::no_path(&path).into()),
        PathLookup::File { version, .. } => {
            check_condition(path.as_str(), Condition { if_version, ..Condition::default() }, Some(version))?;
            let slot = target.slot()?.ok_or_else(|| Refusal::no_path(&path))?;
            let ancestor = match parse_path(&command.part_of).ok().filter(|above| above.contains(&path)) {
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
            if !command.recursive {
                editor.check_empty(id, &path)?;
            }
            editor.delete_directory(id, &path, deletion)?;
        }
    }
    Ok(log::Done {})
}
