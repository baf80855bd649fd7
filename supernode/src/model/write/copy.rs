//! Creates a version that shares the content of another version of the same bucket. No bytes move.

use common::path::RemotePath;
use proto::changes::v1::change::Cause;
use proto::names_log::v1 as log;
use proto::objects::v1::Attributes;
use proto::objects::{is_name, key_of_copy, split_key};

use crate::model::access::rules::Permit;
use crate::model::buckets::bucket::Bucket;
use crate::model::counter;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::fields::parse_path;
use crate::model::names::slot::Slot;
use crate::model::names::{history, inode, real_key};
use crate::model::versions::extents;
use crate::model::versions::resolve::find_readable;
use crate::model::versions::version::Version;
use crate::model::write::author::Authorized;
use crate::model::write::new_version::Admitted;

/// Finds the source `version` of a copy, if it was replaced at `slot` after the caller had looked it up. `permit` is
/// the caller's permit to read the source.
pub(crate) fn find_replaced(
    target: &Authorized<'_>,
    permit: &Permit,
    slot: &Slot,
    version: u64,
) -> Result<Option<Version>, ApplyError> {
    if !target.has_stable_keys()? || permit.is_public {
        return Ok(None);
    }
    let found = find_readable(target.at.tables, target.caller, permit, &parse_path(&slot.path())?, Some(version));
    Ok(split_refusal(found)?.ok())
}

/// The key for a copy of `source`, if the target's path does not determine it. A restored version returns to its key.
pub(crate) fn target_key(
    target: &Authorized<'_>,
    of_source: &Bucket,
    from: &RemotePath,
    source: &Version,
) -> rusqlite::Result<Option<String>> {
    let tables = target.at.tables;
    let to = &target.path;
    if !target.has_stable_keys()? {
        let key = history::by_version(tables, source.id)?.map(|record| record.key);
        return Ok(key.filter(|key| from == to && !is_name(split_key(key).1)));
    }
    let key = real_key::of_version(tables, of_source, from, source)?;
    if from == to && real_key::collides_with_object(tables, &target.bucket, to, Some(source.id))? {
        return Ok(Some(key));
    }
    Ok(key_of_copy(&key, from, to))
}

impl Admitted<'_> {
    /// The path of the new version, if an alias makes it differ from `asked`.
    pub(crate) fn path_other_than(&self, asked: &RemotePath) -> rusqlite::Result<Option<String>> {
        let is_reported = self.editor.has_stable_keys()?;
        Ok(self.slot().map(Slot::path).filter(|path| is_reported && path != asked.as_str()))
    }

    /// Stores a copy of `source` with its own metadata, and returns the copy. A restore keeps the writer (P13).
    pub(crate) fn store_copy(
        self,
        source: &Version,
        entries: Vec<log::Metadata>,
        asked: Attributes,
    ) -> Result<Version, ApplyError> {
        let tables = self.editor.at.tables;
        self.slot().map(|slot| slot.check_replaceable_by(source)).transpose()?;
        let digests = asked.digests.clone().or(source.attributes().digests);
        let metadata = self.metadata_of_object(entries, Attributes { digests, ..asked })?;
        let copy = Version {
            id: counter::next_upload_id(tables)?.version(),
            user: if self.editor.past.is_some() { source.user } else { self.editor.user },
            modified_wall_millis: self.editor.wall_millis,
            metadata,
            ..source.clone()
        };
        let copy = extents::share(tables, source, copy)?;
        let undeleted = self.slot().filter(|slot| slot.current.is_none() && self.editor.past.is_some());
        let undeleted = undeleted.map(|slot| (self.editor.clone(), slot.key.clone()));
        self.with_cause(Cause::Copy).store(&copy)?;
        inode::inherit_mark(tables, copy.id, source)?;
        undeleted.map(|(editor, key)| editor.relink_key(&key, source.metadata.0.linked_file)).transpose()?;
        Ok(copy)
    }
}
