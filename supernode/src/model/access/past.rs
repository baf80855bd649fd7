//! Decides which items of the trash and the history a caller may use. The rights at a path do not decide that alone,
//! because an entry grant covers only the past of its own entry (P9).

use common::ids::VersionId;
use common::path::RemotePath;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::tense::{Series, SeriesPosition, Tense};
use crate::model::access::{entry_grant, rules};
use crate::model::names::history::{self, SelectedVersion};
use crate::model::versions::version;

/// A caller whose rights at the paths in question are already checked, in the present or in [`Tense::Ever`].
#[derive(Clone, Copy)]
pub(crate) struct PastRights {
    /// `None` if no entry grant can have given these rights.
    holder: Option<Caller>,
}

impl PastRights {
    /// For the system itself.
    pub(crate) const UNLIMITED: Self = Self { holder: None };

    pub(crate) fn of(tables: &Connection, caller: Caller) -> rusqlite::Result<Self> {
        let is_holder = !caller.admin
            && !entry_grant::held_below(tables, caller.in_tense(Tense::Ever), "/", Rights::ALL, 1)?.is_empty();
        Ok(Self { holder: is_holder.then_some(caller.with_public(false)) })
    }

    pub(crate) const fn is_limited(self) -> bool {
        self.holder.is_some()
    }

    /// Whether the caller has the rights `wanted` at `path` also in `tense`.
    pub(crate) fn allows(
        self,
        tables: &Connection,
        path: &RemotePath,
        tense: Tense,
        wanted: Rights,
    ) -> rusqlite::Result<bool> {
        let Some(holder) = self.holder else { return Ok(true) };
        Ok(rules::rights(tables, holder.in_tense(tense), path)?.contains(wanted))
    }
}

/// Drops `selected`, a version at `path`, unless `caller` has all of the rights `needs` for it. They must be checked
/// for the present.
pub(crate) fn filter_version(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    needs: Rights,
    selected: Option<SelectedVersion>,
) -> rusqlite::Result<Option<SelectedVersion>> {
    let Some(SelectedVersion::Earlier(record, _) | SelectedVersion::Marker(record)) = &selected else {
        return Ok(selected);
    };
    let then = caller.in_tense(Tense::At(Series::History.at(record.sequence)));
    let is_allowed = rules::rights(tables, then, path)?.contains(needs);
    Ok(selected.filter(|_| is_allowed))
}

/// When the version `id` entered the history or the trash. `None` if it is in neither.
pub(crate) fn moment_of(tables: &Connection, id: VersionId) -> rusqlite::Result<Option<SeriesPosition>> {
    if let Some(record) = history::by_version(tables, id)? {
        return Ok(Some(Series::History.at(record.sequence)));
    }
    Ok(version::by_id(tables, id)?.filter(|row| row.trash_id != 0).map(|row| Series::Trash.at(row.trash_id)))
}
