//! Adds and removes the rights of one grantee on one file or directory.

use common::ids::UserId;
use common::path::RemotePath;
use proto::access::v1::GrantKind;
use proto::error::ErrorCode;
use proto::rights::Rights;

use crate::core::refusal::Refusal;
use crate::model::access::entry_grant::{self, EntryGrant};
use crate::model::access::{grant, public};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::buckets::kv_store;
use crate::model::error::ApplyError;
use crate::model::names::tree::{self, PathLookup};

/// An authorized change.
pub(super) struct Change<'a> {
    pub(super) bucket: &'a Bucket,
    pub(super) path: &'a RemotePath,
    pub(super) grantee: UserId,
    pub(super) kind: GrantKind,
    /// The rights that are added or removed.
    pub(super) affected: Rights,
    pub(super) added: Rights,
    /// Whether the caller manages the path itself, and with it the grants of entries that were there before.
    pub(super) manages_path: bool,
}

impl Change<'_> {
    pub(super) const fn concerns_path(&self) -> bool {
        matches!(self.kind, GrantKind::Unspecified | GrantKind::Path)
    }

    /// The existing entry grants that the change concerns.
    pub(super) fn find(&self, at: ApplyContext<'_>) -> rusqlite::Result<Vec<EntryGrant>> {
        let mut found = entry_grant::at(at.tables, &grant::prefix_of(self.path))?;
        found.retain(|grant| {
            let is_named = match self.kind {
                GrantKind::Unspecified => true,
                GrantKind::Path => false,
                GrantKind::Entry => !grant.is_paused,
                GrantKind::PausedEntry => grant.is_paused,
            };
            is_named && grant.grantee == self.grantee && (self.manages_path || !grant.is_paused)
        });
        Ok(found)
    }

    /// Changes the grants that were `found`. Returns whether one of them has changed.
    pub(super) fn update(&self, at: ApplyContext<'_>, found: &[EntryGrant]) -> rusqlite::Result<bool> {
        let mut is_changed = false;
        for grant in found {
            let rights = match self.kind {
                GrantKind::Entry => grant.rights.without(self.affected).union(self.added),
                _ => grant.rights.without(self.affected.without(self.added)),
            };
            if rights != grant.rights {
                is_changed |= grant.is_alive(at.tables)?;
                grant.set_rights(at.tables, rights)?;
            }
        }
        Ok(is_changed)
    }

    /// The grant for the entry that is now at the path.
    pub(super) fn prepare(&self, at: ApplyContext<'_>) -> Result<EntryGrant, ApplyError> {
        kv_store::require_file_bucket(at.tables, self.bucket)?;
        at.demand_lookup(self.bucket, self.path)?;
        let found = tree::lookup(at.tables, self.bucket, self.path)?;
        let content = match found {
            PathLookup::Directory(id) if id == self.bucket.directory => {
                let refusal = Refusal::invalid(ErrorCode::Bucket, format!("{} is a bucket", self.path));
                return Err(refusal.hint("grant the rights on its path; they end with the bucket").into());
            }
            PathLookup::Directory(id) => id.get(),
            PathLookup::File { .. } if public::is_everyone(self.grantee) => {
                return Err(Refusal::invalid(ErrorCode::Path, format!("{} is not a directory", self.path)).into());
            }
            PathLookup::File { version, .. } => version.get(),
            PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => return Err(Refusal::no_path(self.path).into()),
        };
        Ok(EntryGrant {
            id: 0,
            prefix: grant::prefix_of(self.path),
            grantee: self.grantee,
            bucket: self.bucket.id,
            rights: self.added,
            is_file: matches!(found, PathLookup::File { .. }),
            is_paused: false,
            content,
        })
    }
}
