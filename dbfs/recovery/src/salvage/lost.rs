//! Replaces a lost file of the target that had the salvaged content.
//!
//! Invariants: a lost file or version is replaced or reported, and never counts as present (P14). The replacement has
//! the metadata of the lost file, so it widens no access (P9).

use cli::output::failure::Failure;
use client::upload::Condition;
use common::ids::VersionId;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::objects::v1::Attributes;

use super::file::FileContent;
use super::installation::Installation;
use super::locks::Lock;
use super::report::{Origin, Report};
use super::tree::Entry;

/// A lost version of the target that was a copy of `entry`.
pub(super) struct LostCopy<'a> {
    pub(super) path: &'a RemotePath,
    pub(super) version: VersionId,
    pub(super) entry: &'a Entry,
}

impl LostCopy<'_> {
    /// Uploads `content` unless the path has got another version meanwhile.
    pub(super) fn replace(&self, content: &FileContent, target: &Installation, report: &Report) -> Result<(), Failure> {
        let replacement = self.plan_replacement(target, report)?;
        if report.is_dry_run {
            return content.open(&report.shutdown)?.verify();
        }
        target.write(self.path, &replacement, content, Condition::Version(self.version))
    }

    /// The entry to write in place of this copy. Fails for a locked copy, whose lock would not protect a new version.
    pub(super) fn plan_replacement(&self, target: &Installation, report: &Report) -> Result<Entry, Failure> {
        let Self { path, version, entry } = *self;
        let object = target.object(path, entry.rest.as_deref(), version)?;
        let attributes = object.attributes.unwrap_or_default();
        if Lock::of(&attributes, Origin::Tree, report.began).is_some() {
            return Err(irreplaceable());
        }
        if entry.first_name.is_some() {
            let name = report.console.name(path.as_str());
            report.console.warn(&format!("{name} becomes a separate file: its hard link in the target is lost"));
        }
        let Attributes { headers, tags, .. } = attributes;
        let lost = object.entry.unwrap_or_default();
        Ok(Entry {
            metadata: proto::metadata::for_copy(lost.metadata),
            owner: Some(lost.owner),
            // The target refuses an origin that the lost copy already has.
            attributes: Attributes { headers, tags, origin: None, ..entry.attributes.clone() },
            rest: entry.rest.clone(),
            is_incomplete: entry.is_incomplete,
            ..Entry::bare(path.clone(), None, entry.origin)
        })
    }
}

/// The failure for a lost copy that has to stay.
pub(super) fn irreplaceable() -> Failure {
    let message = "the target's copy is lost and cannot be replaced; run `dbfs heal write-off`, and repeat the salvage";
    Failure::of(ErrorCode::ContentLost, message)
}
