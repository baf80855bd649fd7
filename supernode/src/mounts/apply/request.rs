//! The context and the result of one change of `ChangeFiles`.

use common::path::RemotePath;
use proto::audit::v1::Record;
use proto::mounts::v1::{Outcome, Pair};
use proto::names_log::v1 as log;

use crate::core::metadata::Metadata;
use crate::core::permission::Caller;
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::metadata_limits;
use crate::model::write::author::Author;
use crate::model::write::writer::Timing;

/// One change, with its context.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) at: ApplyContext<'a>,
    pub(super) caller: Caller,
    pub(super) command: &'a log::ChangeFiles,
    pub(super) time_nanos: i64,
}

impl<'a> Request<'a> {
    pub(super) const fn author(self) -> Author<'a> {
        let timing =
            Timing { wall_millis: self.command.wall_millis, trash_keep_millis: self.command.trash_keep_millis };
        Author { at: self.at, caller: self.caller, timing }
    }
}

/// An applied change.
#[derive(Default)]
pub(super) struct Applied {
    pub(super) outcome: Outcome,
    /// Lacks the action and the caller. `None` if the change is not audited.
    pub(super) record: Option<Record>,
}

impl Applied {
    pub(super) fn audited(path: &RemotePath, target: &str, detail: &str) -> Self {
        let record =
            Record { path: path.as_str().into(), target: target.into(), detail: detail.into(), ..Record::default() };
        Self { record: Some(record), ..Self::default() }
    }
}

pub(super) fn parse_metadata<'a>(
    at: ApplyContext<'_>,
    pairs: impl IntoIterator<Item = &'a Pair>,
) -> Result<Vec<log::Metadata>, ApplyError> {
    let stored = pairs.into_iter().filter(|pair| pair.key != proto::metadata::LOST);
    Ok(Metadata::new(stored.map(|pair| (pair.key.clone(), pair.value.clone())), metadata_limits(at)?)?.into_log())
}
