//! Builds the metadata of a new version, with the parts that it inherits from the version that it replaces (P13, P15),
//! or else from its directory.
//!
//! Invariant (P9): a writer who may not see the replaced version inherits at most its mode, ACL, owner and group.

use common::ids::Digest;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::metadata::OF_CONTENT;
use proto::mounts::v1::{SeenMetadata, Target};
use proto::names_log::v1 as log;
use proto::objects::v1::{Attributes, Write};
use raft_server::row::Encoded;

use crate::core::refusal::Refusal;
use crate::core::{posix, update};
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::mounts::place;
use crate::model::names::{inode, tree};
use crate::model::upgrade::old_levels;
use crate::model::uploads::session::UploadSession;
use crate::model::versions::version::{self, Version};
use crate::model::write::new_version::Admitted;

/// The parts of the replaced version's metadata that a new version gets.
#[derive(Default)]
struct Inheritance<'a> {
    /// The entries as the writer saw them. Changes that others have made since then are kept.
    seen: Option<&'a SeenMetadata>,
    /// Without `seen`: keeps the mode, the ACL, the owner and the group, where the writer sets none.
    keeps_access: bool,
    /// Removes the entries that describe the old content.
    drops_stale: bool,
    /// Keeps the content type, the headers and the tags.
    keeps_attributes: bool,
}

impl Admitted<'_> {
    /// The metadata of a copy or of a completed multipart upload.
    pub(crate) fn metadata_of_object(
        &self,
        entries: Vec<log::Metadata>,
        attributes: Attributes,
    ) -> Result<Encoded<log::MetadataList>, ApplyError> {
        let entries = self.with_access_of_place(entries, &attributes)?;
        self.inherit(entries, attributes, |_| Inheritance { keeps_access: true, ..Inheritance::default() })
    }

    /// The metadata of the version with the content `digest` that `session` has uploaded.
    pub(crate) fn metadata_of_upload(
        &self,
        session: &UploadSession,
        digest: Digest,
    ) -> Result<Encoded<log::MetadataList>, ApplyError> {
        let write = session.metadata.0.write.as_ref();
        let mut attributes = write.and_then(|write| write.attributes.clone()).unwrap_or_default();
        if self.slot().is_none() {
            let attributes = Some(Attributes { digests: attributes.digests, ..Attributes::default() });
            return Ok(Encoded(log::MetadataList { attributes, ..log::MetadataList::default() }));
        }
        let by_path = write.and_then(|write| write.by_path.as_ref());
        if by_path.is_some_and(|it| !it.digest.is_empty() && it.digest.as_ref() != digest.bytes()) {
            attributes.digests = None;
        }
        let is_update = write.is_some_and(Write::is_update);
        // Earlier clients do not announce an update, but always give it a condition.
        let may_be_update = write.is_none() && (session.if_present || session.if_version.is_some());
        let entries = self.with_access_of_place(session.metadata.0.entries.clone(), &attributes)?;
        self.inherit(entries, attributes, |old| Inheritance {
            seen: write.and_then(Write::seen_metadata),
            keeps_access: true,
            drops_stale: is_update || (may_be_update && old.digest != digest),
            keeps_attributes: is_update,
        })
    }

    /// The metadata of the version with the content `digest` that a mount has written to `target`.
    pub(crate) fn metadata_of_mount(
        &self,
        entries: Vec<log::Metadata>,
        target: &Target,
        digest: Digest,
    ) -> Result<Encoded<log::MetadataList>, ApplyError> {
        self.inherit(entries, Attributes::default(), |old| Inheritance {
            seen: target.seen.as_ref().filter(|_| is_same_file(target, old)),
            keeps_access: false,
            drops_stale: old.digest != digest,
            keeps_attributes: is_same_file(target, old),
        })
    }

    /// The metadata of a conflict copy, which lies beside the file of `target`. It has content of both writers' files,
    /// so its mode allows only what both modes allow.
    pub(crate) fn metadata_of_conflict(
        &self,
        written: &[log::Metadata],
        target: &Target,
    ) -> Result<Encoded<log::MetadataList>, ApplyError> {
        let tables = self.editor.at.tables;
        let mut entries = written.to_vec();
        if level_of_tables(tables)? >= old_levels::SAFEGUARDS
            && let Some(slot) = self.slot().filter(|slot| slot.parents.is_empty())
            && let Some(id) = tree::file(tables, slot.above, &place::require(target.place.as_ref())?.name)?
        {
            let other = version::referenced(tables, id)?;
            if let Some(seen) = target.seen.as_ref().filter(|_| self.sees_replaced && is_same_file(target, &other)) {
                entries = self.merge(written, seen, &other)?;
            }
            let restrict = if self.editor.has_posix_access()? { posix::restrict_access } else { update::restrict_mode };
            entries = restrict(&restrict(&entries, written)?, &other.metadata.0.entries)?;
        }
        entries.retain(|entry| !OF_CONTENT.contains(&entry.key.as_str()));
        Ok(self.editor.build_metadata(entries, None)?)
    }

    /// Adds what a new file takes from its directory, and what an imported version keeps of the current one. A mount
    /// knows its caller, and decides by itself.
    fn with_access_of_place(
        &self,
        entries: Vec<log::Metadata>,
        attributes: &Attributes,
    ) -> Result<Vec<log::Metadata>, ApplyError> {
        let tables = self.editor.at.tables;
        let Some(slot) = self.slot() else { return Ok(entries) };
        if !self.editor.has_posix_access()? {
            return Ok(entries);
        }
        Ok(match slot.current {
            None if self.editor.past.is_some() => entries,
            None => posix::of_new_file(&entries, &tree::metadata(tables, slot.above)?.entries)?,
            Some(id) if attributes.origin.is_some() => self.keep_access(&entries, &version::referenced(tables, id)?)?,
            Some(_) => entries,
        })
    }

    fn keep_access(&self, written: &[log::Metadata], current: &Version) -> Result<Vec<log::Metadata>, ApplyError> {
        let current = &current.metadata.0.entries;
        let level = level_of_tables(self.editor.at.tables)?;
        let keep = if level >= old_levels::POSIX_ACCESS { posix::keep_access } else { update::keep_access };
        let kept = keep(written, current)?;
        Ok(if level >= levels::KEPT_NT_ACLS { posix::keep_nt_acl(kept, current)? } else { kept })
    }

    fn merge(
        &self,
        written: &[log::Metadata],
        seen: &SeenMetadata,
        current: &Version,
    ) -> Result<Vec<log::Metadata>, ApplyError> {
        let merge = if self.editor.has_posix_access()? { posix::merge } else { update::merge };
        Ok(merge(written, seen, &current.metadata.0.entries)?)
    }

    fn inherit<'a>(
        &self,
        mut entries: Vec<log::Metadata>,
        mut attributes: Attributes,
        choose: impl FnOnce(&Version) -> Inheritance<'a>,
    ) -> Result<Encoded<log::MetadataList>, ApplyError> {
        let tables = self.editor.at.tables;
        let has_posix_access = self.editor.has_posix_access()?;
        if attributes.origin.is_some() {
            let misplaced = || Refusal::invalid(ErrorCode::Invalid, "only an upload by key can have an origin");
            attributes.origin = Some(Box::new(self.origin().ok_or_else(misplaced)?.clone()));
        } else if let Some(id) = self.slot().and_then(|slot| slot.current)
            && self.editor.has_stable_keys()?
        {
            let old = version::referenced(tables, id)?;
            let inheritance = choose(&old);
            if level_of_tables(tables)? >= old_levels::SAFEGUARDS {
                if let Some(seen) = inheritance.seen.filter(|_| self.sees_replaced) {
                    entries = self.merge(&entries, seen, &old)?;
                } else if inheritance.keeps_access {
                    entries = self.keep_access(&entries, &old)?;
                }
            }
            if self.sees_replaced && inheritance.drops_stale {
                update::drop_stale_entries(&mut entries, &old.metadata.0);
            }
            if self.sees_replaced && inheritance.keeps_attributes {
                update::inherit(&mut entries, &mut attributes, &old.metadata.0);
            }
        }
        if has_posix_access {
            entries = posix::normalize(&entries)?;
        }
        Ok(self.editor.build_metadata(entries, Some(attributes))?)
    }
}

fn is_same_file(target: &Target, row: &Version) -> bool {
    inode::of_version(row).number == target.inode.unwrap_or_default().number
}
