//! Marks the buckets of the target that have no files of their own, or whose files `--merge` has confirmed. A repeated
//! run can then tell the source's files from the target's.
//!
//! The mark is an entry in the bucket's record of imports. Only an administrator can set it, it is no file, and it ends
//! with the bucket.

use bytes::Bytes;
use cli::output::failure::Failure;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Change, FindImportRequest, Origin};
use proto::objects::{import_digest, key_digest};

use super::installation::Installation;
use super::names::Names;

/// Marks are stored, so this key must not change.
const KEY: &str = ".dbfs-salvage";

pub(super) struct Mark(Origin);

impl Mark {
    /// `None` if the source's id is unknown, or if the target cannot store marks. Every run then counts as the first.
    pub(super) fn of(names: &Names, target: &Installation) -> Result<Option<Self>, Failure> {
        let can_store = target.wait(target.client.objects().remembers_imports())?;
        let group = names.group.filter(|_| can_store);
        Ok(group.map(|group| Self(Origin { version_id: group.to_string(), ..Origin::default() })))
    }

    pub(super) fn is_in(&self, bucket: &str, target: &Installation) -> Result<bool, Failure> {
        let origin = Some(self.0.clone());
        let request = FindImportRequest { bucket: bucket.to_owned(), key: KEY.to_owned(), origin };
        Ok(target.wait(target.client.objects().find_import(request))?.was_imported)
    }

    /// The change that marks `bucket`.
    pub(super) fn change(&self, bucket: &str) -> Change {
        let digest = Bytes::copy_from_slice(&import_digest(key_digest(KEY), &self.0));
        Change { bucket: bucket.to_owned(), action: Some(Action::RememberImports(digest)), ..Change::default() }
    }
}
