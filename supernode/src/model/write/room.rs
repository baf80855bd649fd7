//! The room that the quotas leave for a write.

use consensus::level_of_tables;
use proto::objects::v1::Write;
use proto::quota_room::Amount;

use crate::core::difference::Difference;
use crate::core::directory_quota::Charges;
use crate::core::headroom::{self, Unit};
use crate::core::node::Content;
use crate::core::publication::Target;
use crate::core::quota::Quota;
use crate::core::refusal::Refusal;
use crate::model::access::user::{self, User};
use crate::model::buckets::{bucket, owner, usage};
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::mounts::registration::is_share_link;
use crate::model::names::slot::Slot;
use crate::model::names::subtree_totals::SubtreeTotals;
use crate::model::quotas::room::Viewer;
use crate::model::snapshots::snapshot;
use crate::model::trash::purger::{Demand, Purger, Scope};
use crate::model::versions::version;
use crate::model::write::author::Authorized;
use crate::model::write::editor::Disposal;

impl Authorized<'_> {
    pub(super) fn owner(&self) -> Result<User, ApplyError> {
        Ok(user::by_id(self.at.tables, self.bucket.owner)?.ok_or_else(|| Refusal::no_path(&self.path))?)
    }

    /// The tighter of the bucket's quota and its owner's. The usage excludes `reserved_bytes`.
    pub(crate) fn quota(&self, reserved_bytes: u64) -> Result<Quota, ApplyError> {
        Ok(self.quota_for(&self.owner()?, Demand { size_bytes: 0, reserved_bytes })?)
    }

    /// Like [`Authorized::quota`], for [`Demand::of_inquiry`].
    pub(crate) fn quota_up_to(&self, wanted_bytes: u64) -> Result<Quota, ApplyError> {
        Ok(self.quota_for(&self.owner()?, Demand::of_inquiry(wanted_bytes))?)
    }

    pub(super) fn quota_for(&self, owner: &User, demand: Demand) -> rusqlite::Result<Quota> {
        let tables = self.at.tables;
        // Without a quota, the scope makes no difference, and is not worth its queries.
        let is_limited = || {
            Ok::<_, rusqlite::Error>(
                bucket::details(tables, self.bucket.id)?.is_some_and(|it| it.quota_bytes.is_some()),
            )
        };
        let needs_scope = self.permit.delegated && (owner.quota_bytes.is_some() || is_limited()?);
        let scope = if needs_scope { self.purge_scope()? } else { Scope::Bucket };
        let purger = Purger { tables, now: self.at.now, bucket: self.bucket.id, scope: &scope };
        let quota = purger.quota(&self.bucket, owner, demand)?;
        let is_member = needs_scope && owner.is_group() && owner::shows_usage_to(tables, owner.id, self.caller)?;
        Ok(if self.permit.delegated && !is_member { quota.hide_usage() } else { quota })
    }

    /// The size limit that `quota` puts into the ticket of an upload.
    pub(crate) fn ticket_size_max(&self, quota: Quota) -> rusqlite::Result<Option<u64>> {
        let is_coarse = level_of_tables(self.at.tables)? >= levels::DIRECTORY_QUOTAS;
        Ok(if is_coarse { quota.size_max() } else { quota.room_or_limit() })
    }

    /// Checks that `quota` has room for `charged_bytes`, and `charges` for a file of `size_bytes`. If neither has, the
    /// refusal is about the limit that is exceeded more.
    pub(crate) fn check_room(
        &self,
        quota: Quota,
        charged_bytes: u64,
        charges: &Charges,
        size_bytes: u64,
    ) -> Result<(), ApplyError> {
        let shortage = charges.find_shortage(Amount::file(size_bytes));
        let excess_bytes = shortage.as_ref().filter(|it| it.unit == Unit::Bytes).map_or(0, |it| it.excess());
        if quota.room().is_some_and(|room| charged_bytes.saturating_sub(room) > excess_bytes) {
            return self.report_refusal(self.check_quota(quota, charged_bytes));
        }
        self.refuse_shortage(shortage)
    }

    /// Checks that the `quota` of the bucket or of its owner has room for `size_bytes`.
    pub(super) fn check_quota(&self, quota: Quota, size_bytes: u64) -> Result<(), ApplyError> {
        let Err(plain) = quota.admit(size_bytes) else { return Ok(()) };
        if level_of_tables(self.at.tables)? < levels::DIRECTORY_QUOTAS {
            return Err(plain.into());
        }
        let explain =
            |viewer: Viewer<'_>| Ok(viewer.of_bucket(quota)?.map_or(plain, |it| quota.refuse(size_bytes, &it)));
        Err(self.refuse_writer(explain)?.into())
    }

    /// The refusal that `explain` builds for a logged-in writer, or else that of a link.
    pub(super) fn refuse_writer(
        &self,
        explain: impl FnOnce(Viewer<'_>) -> rusqlite::Result<Refusal>,
    ) -> rusqlite::Result<Refusal> {
        let tables = self.at.tables;
        if is_share_link(tables, self.caller)? {
            return Ok(headroom::refuse_link());
        }
        explain(Viewer { tables, caller: self.caller, bucket: &self.bucket, path: &self.path })
    }

    /// The quota that limits the size of an upload, for its ticket.
    pub(crate) fn quota_of_upload(&self, quota: Quota, write: Option<&Write>) -> rusqlite::Result<Quota> {
        let replaced = match write.filter(|write| write.by_path.is_none()) {
            _ if !quota.is_limited() => Target::Nothing,
            None => self.lookup()?.target(),
            Some(write) if write.multipart_id.is_some() || write.for_append => Target::Nothing,
            Some(write) => Slot::of_key(self.at.tables, &self.bucket, &write.key)?.target(),
        };
        let is_update = quota.is_limited() && write.is_some_and(Write::is_update);
        let edit = if is_update { self.foresee_edit(true, None)? } else { None };
        self.quota_without(quota, &replaced, Disposal::default(), edit.as_ref())
    }

    /// Stops counting the `replaced` version if it is released at once, or moves to a trash that may be purged.
    /// Otherwise stops counting the bytes that it shares with its edit. A caller who may not see that version gets no
    /// such room, because the room would reveal its size (P9).
    pub(crate) fn quota_without(
        &self,
        quota: Quota,
        replaced: &Target,
        disposal: Disposal,
        edit: Option<&Difference>,
    ) -> rusqlite::Result<Quota> {
        let tables = self.at.tables;
        let replaced = match replaced {
            Target::File(id) if quota.is_limited() && self.permit.sees_entry => version::referenced(tables, *id)?,
            _ => return Ok(quota),
        };
        let goes_to_trash = !self.moves_to_history(replaced.is_versioned());
        let is_released = disposal.released() == Some(replaced.id) && !snapshot::exists_in(tables, self.bucket.id)?;
        let is_freed = is_released || (goes_to_trash && self.may_purge_replaced()?);
        let shared_bytes = edit.map_or(0, |edit| edit.changed.shared_bytes(replaced.size_bytes));
        Ok(quota.without(if is_freed { replaced.size_bytes } else { shared_bytes }))
    }

    /// Whether this write may purge the version that it moves to the trash. If the trash is off, that expires at once.
    fn may_purge_replaced(&self) -> rusqlite::Result<bool> {
        Ok(usage::may_purge_all(self.at.tables, self.bucket.id, &self.settings)?
            && (self.settings.trash_millis == Some(0) || self.purge_scope()? != Scope::Nothing))
    }

    /// Checks the limits in advance for a copy of `content` that later steps write to this unused path.
    pub(crate) fn check_room_for(&self, content: Content, totals: SubtreeTotals) -> Result<(), ApplyError> {
        totals.check_fits_at(&self.path)?;
        if content.version().is_some() {
            self.restrictions()?.check(&self.path, totals.bytes)?;
        }
        let quota = self.quota_for(&self.owner()?, Demand { size_bytes: totals.bytes, reserved_bytes: 0 })?;
        self.check_quota(quota, totals.bytes)?;
        self.check_entries(self.lookup()?.new_entry_count() + totals.files as usize)
    }
}
