//! The context of one change, and the checks that several changes share.

use common::ids::VersionId;
use common::path::RemotePath;
use proto::names_log::v1 as log;
use proto::objects::v1::{Change, Outcome};
use proto::rights::Rights;

use crate::core::permission::Caller;
use crate::core::publication::Condition;
use crate::core::refusal::Refusal;
use crate::model::access::rules::{self, Permit};
use crate::model::access::{by_key, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::restrictions;
use crate::model::error::ApplyError;
use crate::model::versions::version::Version;
use crate::model::write::destination::NewVersion;
use crate::model::write::editor::Editor;

/// One change, with its context.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) at: ApplyContext<'a>,
    pub(super) caller: Caller,
    pub(super) command: &'a log::ChangeObjects,
    pub(super) change: &'a Change,
}

/// A path at which the caller has the rights that a change needs.
pub(super) struct AuthorizedPath<'a> {
    pub(super) path: RemotePath,
    pub(super) permit: Permit,
    pub(super) editor: Editor<'a>,
}

impl<'a> Request<'a> {
    /// Checks that the caller has the rights `needs` at the change's key.
    pub(super) fn authorize(self, needs: Rights) -> Result<AuthorizedPath<'a>, ApplyError> {
        let path = by_key::key_path(&self.change.bucket, &self.change.key)?;
        let permit = by_key::authorize(self.at.tables, self.caller, &path, needs)?;
        self.with_permit(path, permit)
    }

    pub(super) fn with_permit(self, path: RemotePath, permit: Permit) -> Result<AuthorizedPath<'a>, ApplyError> {
        let log::ChangeObjects { wall_millis, trash_keep_millis, .. } = *self.command;
        let editor = Editor::new(self.at, permit.bucket.clone(), self.caller.id, wall_millis, trash_keep_millis)?;
        Ok(AuthorizedPath { path, permit, editor })
    }

    /// Whether the change overrides a retention in governance mode.
    pub(super) fn bypasses_governance(self, path: &RemotePath) -> rusqlite::Result<bool> {
        Ok(self.change.bypass_governance && rules::rights(self.at.tables, self.caller, path)?.contains(Rights::MANAGE))
    }

    pub(super) fn condition(self) -> Condition {
        let asked = self.change.condition.unwrap_or_default();
        let if_version = asked.if_version.map(VersionId::new);
        Condition { if_absent: asked.if_absent, if_version, if_present: asked.if_present }
    }

    /// Checks the bucket's restrictions for a file of `size_bytes`, of which `new_bytes` are not charged yet.
    pub(super) fn new_version<'b>(
        self,
        AuthorizedPath { path, permit, .. }: &'b AuthorizedPath<'_>,
        size_bytes: u64,
        new_bytes: u64,
    ) -> Result<NewVersion<'b>, ApplyError> {
        let tables = self.at.tables;
        restrictions::of(tables, permit.bucket.id)?.check(path, size_bytes)?;
        let owner = user::by_id(tables, permit.bucket.owner)?.ok_or_else(|| Refusal::no_path(path))?;
        Ok(NewVersion {
            caller: self.caller,
            permit,
            path,
            condition: self.condition(),
            size_bytes: new_bytes,
            quota: permit.quota(tables, &owner, 0)?,
            entries: owner.entries,
            released: None,
        })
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
