//! Creates a directory by its path.

use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;
use crate::model::write::author::{Address, Author};
use crate::model::write::writer::Timing;

pub(crate) fn apply(at: ApplyContext<'_>, command: log::MakeDirectory) -> Result<log::Done, ApplyError> {
    let author = Author::load(at, command.caller, Timing { wall_millis: command.wall_millis, ..Timing::default() })?;
    let target = author.authorize(Address::Path(&parse_path(&command.path)?), Rights::WRITE)?;
    let existing = command.existing();
    target.admit_entry()?.make_directory(&target, command.metadata, existing)?;
    Ok(log::Done {})
}
