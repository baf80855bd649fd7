//! The context of a write: who writes, when, and into which bucket.

use std::time::Duration;

use common::error::Kind;
use common::ids::UserId;
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::names_log::v1 as log;
use proto::objects::v1::{Attributes, BucketSettings, VersioningState};
use raft_server::row::Encoded;

use crate::core::attributes::{self, CommandTime};
use crate::core::headroom;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::buckets::restrictions::{self, Restrictions};
use crate::model::buckets::settings;
use crate::model::error::ApplyError;
use crate::model::fields::check_entries;
use crate::model::levels;
use crate::model::mounts::registration::is_share_link;
use crate::model::names::history;
use crate::model::names::slot::Slot;
use crate::model::trash::purge::{Cause, Purge};
use crate::model::trash::purger::Scope;
use crate::model::trash::trash_item::TrashRetention;
use crate::model::upgrade::old_levels;

/// The times that the leader has put into a command. A check that writes nothing uses the default.
#[derive(Clone, Copy, Default)]
pub(crate) struct Timing {
    pub(crate) wall_millis: u64,
    /// The trash period of a bucket that does not set one.
    pub(crate) trash_keep_millis: u64,
}

/// A user who is about to write into a bucket. A writer only reads; `Writer::admit` returns an editor.
#[derive(Clone)]
pub(crate) struct Writer<'a> {
    pub(crate) at: ApplyContext<'a>,
    pub(crate) bucket: Bucket,
    pub(crate) settings: BucketSettings,
    pub(crate) user: UserId,
    pub(crate) wall_millis: u64,
    /// The caller whose rights limit the write. `None` if the writer is exempt from rights.
    pub(super) rights_of: Option<Caller>,
    /// The path at which `rights_of` writes.
    pub(super) written_path: RemotePath,
    pub(super) trash: TrashRetention,
}

impl<'a> Writer<'a> {
    /// A writer that needs no rights at a path: the system itself, or a user whose command has its own permission.
    /// Other writers come from `Author::authorize`.
    pub(crate) fn exempt_from_rights(
        at: ApplyContext<'a>,
        bucket: Bucket,
        user: UserId,
        timing: Timing,
    ) -> rusqlite::Result<Self> {
        let settings = settings::of_bucket(at.tables, bucket.id)?;
        let keep = Duration::from_millis(settings.trash_millis.unwrap_or(timing.trash_keep_millis));
        let trash = TrashRetention { now: at.now, keep };
        Ok(Self {
            at,
            bucket,
            settings,
            user,
            wall_millis: timing.wall_millis,
            rights_of: None,
            written_path: RemotePath::root(),
            trash,
        })
    }

    /// Keeps replaced and deleted versions in the trash for at least `period`.
    pub(crate) fn with_trash_period_min(mut self, period: Duration) -> Self {
        self.trash.keep = self.trash.keep.max(period);
        self
    }

    pub(crate) const fn command_time(&self) -> CommandTime {
        CommandTime { now: self.at.now, wall_millis: self.wall_millis }
    }

    pub(super) fn has_stable_keys(&self) -> rusqlite::Result<bool> {
        Ok(level_of_tables(self.at.tables)? >= old_levels::STABLE_KEYS)
    }

    pub(super) fn has_posix_access(&self) -> rusqlite::Result<bool> {
        Ok(level_of_tables(self.at.tables)? >= old_levels::POSIX_ACCESS)
    }

    pub(super) fn keeps_history(&self) -> bool {
        self.settings.versioning() != VersioningState::Off
    }

    /// Whether a replaced or deleted version goes to the history, rather than to the trash.
    pub(super) fn moves_to_history(&self, is_versioned: bool) -> bool {
        match self.settings.versioning() {
            VersioningState::Off => false,
            VersioningState::Suspended => is_versioned,
            VersioningState::Enabled => true,
        }
    }

    /// Builds the metadata column of a new version. Without attributes, the encoding matches feature levels below 11.
    pub(crate) fn build_metadata(
        &self,
        entries: Vec<log::Metadata>,
        asked: Option<Attributes>,
    ) -> Result<Encoded<log::MetadataList>, Refusal> {
        let attributes =
            attributes::prepare_for_new_version(asked.unwrap_or_default(), &self.settings, self.command_time())?;
        let attributes = Some(attributes).filter(|attributes| *attributes != Attributes::default());
        Ok(Encoded(log::MetadataList { entries, attributes, ..log::MetadataList::default() }))
    }

    pub(super) fn has_history(&self, slot: &Slot) -> rusqlite::Result<bool> {
        Ok(self.keeps_history() && history::newest(self.at.tables, self.bucket.id, &slot.key)?.is_some())
    }

    /// Checks that the bucket's owner may have `more` files and directories.
    pub(super) fn check_entries(&self, more: usize) -> Result<(), ApplyError> {
        if more == 0 {
            return Ok(());
        }
        self.allow_purge_of_entries(check_entries(self.at, self.bucket.owner, more), more)
    }

    /// Lifts the refusal of `more` entries if the bucket's trash can give way. The next purge removes the excess.
    pub(super) fn allow_purge_of_entries(
        &self,
        checked: Result<(), ApplyError>,
        more: usize,
    ) -> Result<(), ApplyError> {
        match checked {
            Err(ApplyError::Refused(_)) if self.purge(&self.purge_scope()?).can_free_entries(more)? => Ok(()),
            Err(ApplyError::Refused(_)) if self.hides_figures()? => self.report_refusal(Err(headroom::refuse_link())),
            checked => self.report_refusal(checked),
        }
    }

    /// Whether the writer is a link, which learns only that its file does not fit (P9).
    fn hides_figures(&self) -> rusqlite::Result<bool> {
        let tables = self.at.tables;
        let Some(caller) = self.rights_of else { return Ok(false) };
        Ok(level_of_tables(tables)? >= levels::DIRECTORY_QUOTAS && is_share_link(tables, caller)?)
    }

    /// The part of the trash that this writer may purge.
    pub(super) fn purge_scope(&self) -> rusqlite::Result<Scope> {
        Scope::in_command(self.at.tables, || match self.rights_of {
            Some(caller) => Scope::of_writer(self.at.tables, caller, &self.bucket, &self.written_path),
            None => Ok(Scope::Nothing),
        })
    }

    pub(super) const fn purge<'b>(&'b self, scope: &'b Scope) -> Purge<'b> {
        let cause = Cause { bucket: self.bucket.id, user: self.user, wall_millis: self.wall_millis };
        Purge { at: self.at, bucket: &self.bucket, scope, cause }
    }

    /// Lets the bucket's owner learn of it, if `checked` is a lack of room for a writer who may not purge all trash.
    pub(crate) fn report_refusal<T>(&self, checked: Result<T, impl Into<ApplyError>>) -> Result<T, ApplyError> {
        let checked = checked.map_err(Into::into);
        if let (Err(ApplyError::Refused(refusal)), Some(report)) = (&checked, self.at.refusing_bucket)
            && refusal.kind() == Kind::Full
            && self.purge_scope()? != Scope::Bucket
        {
            report.set(Some(self.bucket.id));
        }
        checked
    }

    pub(crate) fn restrictions(&self) -> rusqlite::Result<Restrictions> {
        restrictions::of(self.at.tables, self.bucket.id)
    }
}
