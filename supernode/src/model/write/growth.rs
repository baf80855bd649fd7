//! Decides whether a version that has grown supersedes the one that it replaces, so that a log floods neither the trash
//! nor the history.
//!
//! Invariant (P6): superseding destroys no byte, or else its writer could have discarded the version anyway. Under
//! object lock, the bytes stay locked for at least as long as they were.

use proto::mounts::v1::{Growth, Target};
use proto::rights::Rights;

use crate::model::clusters::policy;
use crate::model::names::inode;
use crate::model::versions::version::Version;
use crate::model::write::author::Authorized;
use crate::model::write::editor::Disposal;

/// The history keeps an appended version if it was the current one for this long.
const HISTORY_AFTER_MILLIS: u64 = 60_000;

/// How the content of a new version was made.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Derivation {
    /// By a patch that keeps every byte of the replaced version.
    AppendingPatch,
    OtherPatch,
    /// By the writer, whose claims about the content cannot be checked.
    Whole,
}

impl Authorized<'_> {
    /// The disposal of the file at this path, when a mount's version for `target` replaces it.
    pub(crate) fn disposal_for(&self, target: &Target, derivation: Derivation) -> rusqlite::Result<Disposal> {
        let mut disposal = self.disposal_of_state(target.replaced, target.continued_version)?;
        // Other mounts still find the replaced content: in the chain of patches, or below by its lineage.
        disposal.is_shared &= derivation == Derivation::Whole;
        if target.growth() == Growth::None {
            return Ok(disposal);
        }
        let Some(old) = self.file()? else { return Ok(disposal) };
        let may_supersede = match derivation {
            Derivation::AppendingPatch => self.keeps_protection(old),
            Derivation::Whole if target.inode.is_some_and(|it| it.lineage == inode::of_version(old).lineage) => {
                disposal.is_shared = false;
                self.may_supersede_unchecked(old)?
            }
            Derivation::Whole | Derivation::OtherPatch => false,
        };
        disposal.is_intermediate |=
            may_supersede && old.metadata.0.growth() != Growth::None && !self.is_last_versioned(old);
        if may_supersede && disposal.is_intermediate && self.is_transient(old) {
            disposal.discarded = Some(old.id);
        }
        Ok(disposal)
    }

    /// Whether `old` is only a step in the growth of its file.
    fn is_transient(&self, old: &Version) -> bool {
        let is_recent = self.wall_millis.saturating_sub(old.modified_wall_millis) < HISTORY_AFTER_MILLIS;
        match old.metadata.0.growth() {
            Growth::None => false,
            Growth::Appended => self.settings.object_lock.is_none() && (is_recent || !self.keeps_history()),
            Growth::Interim => true,
        }
    }

    /// Whether a new version is locked and versioned at least as strictly as `old`.
    fn keeps_protection(&self, old: &Version) -> bool {
        let old = old.attributes();
        let new = self.build_metadata(Vec::new(), None).ok().and_then(|it| it.0.attributes).unwrap_or_default();
        let keeps_retention = old.retention.is_none_or(|old| {
            new.retention.is_some_and(|new| new.until_millis >= old.until_millis && (new.compliance || !old.compliance))
        });
        keeps_retention && !old.legal_hold && (new.versioned || !old.versioned)
    }

    /// With copies across clusters, `old` may have copies that its successor does not have yet.
    fn may_supersede_unchecked(&self, old: &Version) -> rusqlite::Result<bool> {
        let policy = policy::of(self.at.tables, self.bucket.id)?;
        Ok(self.settings.object_lock.is_none()
            && old.user == self.user
            && (policy.clusters <= 1 || policy.sync)
            && self.has_rights(Rights::DELETE))
    }
}
