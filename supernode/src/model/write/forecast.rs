//! Tells what would become of content that a caller deletes or replaces. It asks the checks of the write itself.
//!
//! Invariant (P9): the answer has no amounts. It depends on the usage only for a caller who may write and purge, and
//! then only on whether the write fits, which the refusal of an upload of that size tells too.

use proto::rights::Rights;
use proto::trash::v1::{Fate, ForecastRequest};

use crate::core::publication::Target;
use crate::core::{attributes, history_limits};
use crate::model::buckets::usage;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::names::tree::PathLookup;
use crate::model::trash::purger::{Demand, Scope};
use crate::model::versions::version::Version;
use crate::model::write::author::Authorized;
use crate::model::write::editor::Disposal;

impl Authorized<'_> {
    pub(crate) fn forecast(&self, request: &ForecastRequest) -> Result<Fate, ApplyError> {
        if request.from_history {
            return Ok(self.fate_in_trash(Fate::TrashOff));
        }
        if matches!(self.lookup()?, PathLookup::Nothing { .. } | PathLookup::BelowFile(_)) {
            return Ok(Fate::Nothing);
        }
        // Without a single file, the answer must hold for any file.
        let file = self.file()?.filter(|_| !request.several);
        if self.moves_to_history(file.is_some_and(Version::is_versioned)) {
            return Ok(if self.history_keeps(file) { Fate::History } else { self.fate_in_trash(Fate::HistoryLimit) });
        }
        if self.trash.keep.is_zero() {
            return Ok(Fate::TrashOff);
        }
        let is_mixed = file.is_none() && self.moves_to_history(true) && self.history_keeps(None);
        Ok(self.find_purge(file, request)?.unwrap_or(if is_mixed { Fate::HistoryOrTrash } else { Fate::Trash }))
    }

    fn fate_in_trash(&self, if_off: Fate) -> Fate {
        if self.trash.keep.is_zero() { if_off } else { Fate::Trash }
    }

    /// Whether the newest earlier version stays in the history.
    fn history_keeps(&self, file: Option<&Version>) -> bool {
        !history_limits::are_exceeded(self.settings.history_limits.unwrap_or_default(), 0, 0)
            || file.is_some_and(|file| attributes::check_unlocked("", &file.attributes(), self.at.now, false).is_err())
    }

    /// The limit for which the write would purge what it replaces. Older trash is purged first, so that happens only if
    /// the write does not fit without the room of the replaced files.
    fn find_purge(&self, file: Option<&Version>, request: &ForecastRequest) -> Result<Option<Fate>, ApplyError> {
        let may_purge = self.has_rights(Rights::WRITE)
            && self.purge_scope()? != Scope::Nothing
            && usage::may_purge_some(self.at.tables, self.bucket.id, &self.settings)?;
        if !may_purge {
            return Ok(None);
        }
        let mut quota = self.quota(0)?;
        // Counting the trash for a size beyond the limit would read all of it in vain.
        if quota.limit().is_some_and(|limit| request.written_bytes <= limit) {
            quota = self.quota_for(&self.owner()?, Demand { size_bytes: request.written_bytes, reserved_bytes: 0 })?;
        }
        let gives_room = match file {
            Some(file) => self.quota_without(quota, &Target::File(file.id), Disposal::default(), None)? != quota,
            None => true,
        };
        if gives_room && quota.admit(request.written_bytes).is_err() {
            return Ok(Some(Fate::Quota));
        }
        // A replaced file gives no entry to its own write, but to the operation's later ones.
        let fit = |files| split_refusal(self.check_entries(files)).map(|checked| checked.is_ok());
        let files = usize::try_from(request.written_files).unwrap_or(usize::MAX);
        Ok((files > 1 && fit(1)? && !fit(files)?).then_some(Fate::EntryLimit))
    }
}
