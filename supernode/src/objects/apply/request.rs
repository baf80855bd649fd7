//! The context of one change, and the checks that several changes share.

use common::ids::VersionId;
use proto::names_log::v1 as log;
use proto::objects::v1::{Change, Outcome};
use proto::rights::Rights;

use crate::core::permission::Caller;
use crate::core::publication::Condition;
use crate::model::access::{by_key, past};
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::names::history::{self, SelectedVersion};
use crate::model::names::slot::Slot;
use crate::model::names::version_id;
use crate::model::versions::version::Version;
use crate::model::write::author::{Address, Author, Authorized};
use crate::model::write::new_version::NewVersion;
use crate::model::write::writer::Timing;

/// One change, with its context.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) at: ApplyContext<'a>,
    pub(super) caller: Caller,
    pub(super) command: &'a log::ChangeObjects,
    pub(super) change: &'a Change,
}

impl<'a> Request<'a> {
    /// Checks that the caller has the rights `needs` at the change's key.
    pub(super) fn authorize(self, needs: Rights) -> Result<Authorized<'a>, ApplyError> {
        let path = by_key::key_path(&self.change.bucket, &self.change.key)?;
        self.author().authorize(Address::S3(&path), needs)
    }

    pub(super) const fn author(self) -> Author<'a> {
        let timing =
            Timing { wall_millis: self.command.wall_millis, trash_keep_millis: self.command.trash_keep_millis };
        Author { at: self.at, caller: self.caller, timing }
    }

    /// The version of `slot` that the change names, or else the latest one, if the rights of `target` cover it.
    pub(super) fn select(self, target: &Authorized<'_>, slot: &Slot) -> rusqlite::Result<Option<SelectedVersion>> {
        let Self { at, change, .. } = self;
        let wanted = version_id::resolve(at.tables, &target.bucket, slot, change.version, &change.version_id)?;
        let selected = history::select(at.tables, target.bucket.id, slot, wanted)?;
        past::filter_version(at.tables, self.caller, &target.path, target.needs, selected)
    }

    /// Whether the change overrides a retention in governance mode.
    pub(super) fn bypasses_governance(self, target: &Authorized<'_>) -> bool {
        self.change.bypass_governance && target.has_rights(Rights::MANAGE)
    }

    pub(super) fn condition(self) -> Condition {
        let asked = self.change.condition.unwrap_or_default();
        let if_version = asked.if_version.map(VersionId::new);
        Condition { if_absent: asked.if_absent, if_version, if_present: asked.if_present }
    }

    /// A version of `size_bytes`, with the change's condition.
    pub(super) fn new_version(self, size_bytes: u64) -> NewVersion<'static> {
        NewVersion { size_bytes, condition: self.condition(), ..NewVersion::default() }
    }
}

pub(super) fn outcome_of(row: &Version) -> Outcome {
    Outcome {
        version: row.id.get(),
        versioned: row.is_versioned(),
        size: row.size_bytes,
        modified_wall_millis: row.modified_wall_millis,
        ..Outcome::default()
    }
}
