//! Moves a file or directory by its path.

use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;

use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;
use crate::model::write::author::{Address, Author};
use crate::model::write::editor::Disposal;
use crate::model::write::rename::{Move, Replace};
use crate::model::write::writer::Timing;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::Rename) -> Result<Reply, ApplyError> {
    let timing = Timing { wall_millis: command.wall_millis, trash_keep_millis: command.trash_keep_millis };
    let author = Author::load(at, command.caller, timing)?;
    let from = parse_path(&command.from)?;
    let to = parse_path(&command.to)?;
    // Both paths are checked before the reply reveals anything about either (P9).
    let source = author.authorize(Address::Path(&from), Rights::READ.union(Rights::DELETE))?;
    let target = author.authorize(Address::Path(&to), Rights::WRITE)?;
    let replace = if command.replace { Replace::File } else { Replace::Nothing };
    let path = Move { source: &source, target: &target, replace }.apply(Disposal::default())?;
    Ok(if path == to.as_str() { Reply::Done(log::Done {}) } else { Reply::Renamed(log::Renamed { path }) })
}
