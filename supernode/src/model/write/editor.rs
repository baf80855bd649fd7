//! The second step of a write: checks the leases, and makes the only value that can change a name.

use std::ops::Deref;
use std::time::Duration;

use common::ids::{UserId, VersionId};
use proto::changes::v1::change::Cause;
use proto::names_log::v1::demand::Reach;
use proto::objects::v1::{Origin, VersioningState};

use crate::core::attributes;
use crate::core::difference::Difference;
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::mounts::lease::{self, Expired, Leases};
use crate::model::names::former::Past;
use crate::model::names::slot::Slot;
use crate::model::versions::version::{self, Version};
use crate::model::write::writer::Writer;

/// A check that the editor's operations skip.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exemption {
    /// The bucket's restrictions, the quotas and the limit on entries. Allows the operations of `reinstate.rs`.
    Limits,
    /// Retention in governance mode.
    Governance,
    /// Every retention and legal hold.
    ObjectLock,
}

/// What becomes of the current version when a mount replaces or deletes it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Disposal {
    /// This version bypasses the history and, unless it is open or shared, the trash.
    pub(super) discarded: Option<VersionId>,
    /// The version is no save, so it may be thinned.
    pub(super) is_intermediate: bool,
    pub(super) is_open: bool,
    /// Another mount may need the discarded version to complete a conflict copy (P15), or under a read lock.
    pub(super) is_shared: bool,
}

impl Disposal {
    /// The version whose space is freed at once.
    pub(crate) fn released(self) -> Option<VersionId> {
        self.discarded.filter(|_| !self.is_open && !self.is_shared)
    }
}

/// An admitted write. Its operations are in the other files of this folder.
#[derive(Clone)]
pub(crate) struct Editor<'a> {
    writer: Writer<'a>,
    exemptions: &'static [Exemption],
    expired: Expired,
    pub(super) disposal: Disposal,
    /// Set if the new version is an edit of the current one.
    pub(super) difference: Option<Difference>,
    /// The origin of the version or delete marker that the editor imports.
    pub(super) origin: Option<Box<Origin>>,
    /// Set if an administrator writes the version for this user.
    pub(super) owner: Option<UserId>,
    /// Set if the write is a restore.
    pub(super) past: Option<Past>,
    /// For the change feed.
    pub(super) cause: Cause,
}

impl<'a> Writer<'a> {
    /// Admits a write, unless one of `leases` conflicts with it. Writes nothing.
    pub(crate) fn admit(&self, leases: Leases<'_>, exemptions: &'static [Exemption]) -> Result<Editor<'a>, ApplyError> {
        let expired = lease::check(self.at, leases)?;
        let demand = |path, reach| self.at.demand_change(&self.bucket, path, reach);
        match leases {
            Leases::Entry(path) | Leases::Avoided(path) => demand(path, Reach::Entry)?,
            Leases::Tree(path) => demand(path, Reach::Tree)?,
            Leases::Move { from, to } => [from, to].into_iter().try_for_each(|path| demand(path, Reach::Tree))?,
            Leases::Exempt => {}
        }
        Ok(Editor {
            writer: self.clone(),
            exemptions,
            expired,
            disposal: Disposal::default(),
            difference: None,
            origin: None,
            owner: None,
            past: None,
            cause: Cause::Unspecified,
        })
    }
}

impl<'a> Deref for Editor<'a> {
    type Target = Writer<'a>;

    fn deref(&self) -> &Writer<'a> {
        &self.writer
    }
}

impl Editor<'_> {
    pub(crate) fn with_disposal(self, disposal: Disposal) -> Self {
        Self { disposal, ..self }
    }

    pub(crate) fn with_cause(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }

    /// An editor whose deletions expire from the trash at once.
    pub(super) fn without_trash(&self) -> Self {
        let mut editor = self.clone();
        editor.writer.trash.keep = Duration::ZERO;
        editor
    }

    /// An editor that writes as if the bucket had this versioning.
    pub(super) fn with_versioning(&self, state: VersioningState) -> Self {
        let mut editor = self.clone();
        editor.writer.settings.set_versioning(state);
        editor
    }

    pub(super) fn is_exempt_from(&self, check: Exemption) -> bool {
        self.exemptions.contains(&check)
    }

    /// Ends the expired leases that conflict with the write. Each operation does so after its last check.
    pub(crate) fn end_leases(&self) -> rusqlite::Result<()> {
        self.expired.end(self.at.tables)
    }

    /// Purges trash if the owner has more entries than allowed.
    pub(super) fn make_room_for_entries(&self) -> rusqlite::Result<()> {
        self.purge(&self.purge_scope()?).make_room_for_entries()
    }

    /// Checks that the version may be deleted or moved.
    pub(super) fn check_unlocked(&self, slot: &Slot, row: &Version) -> Result<(), Refusal> {
        match &row.metadata.0.attributes {
            Some(lock) if !self.is_exempt_from(Exemption::ObjectLock) => {
                attributes::check_unlocked(&slot.path(), lock, self.at.now, self.is_exempt_from(Exemption::Governance))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the current version `id` may leave its path.
    pub(super) fn check_movable(&self, slot: &Slot, id: VersionId) -> Result<(), ApplyError> {
        if self.settings.object_lock.is_some() {
            self.check_unlocked(slot, &version::referenced(self.at.tables, id)?)?;
        }
        Ok(())
    }
}
