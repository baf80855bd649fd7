//! Keeps entry grants with their files and directories: they follow a move, pause with a deletion, and resume with a
//! restore. `entry_saves.rs` adds the saves of files.
//!
//! Invariant (P9): every operation that takes an entry from its path calls [`Editor::move_grants`] or
//! [`Editor::pause_grants`] before anything else can take that path.

use common::error::Kind;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::rights::Rights;
use raft_server::row::unreadable;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::tense::{Series, SeriesPosition, Tense};
use crate::core::visible::prefixes;
use crate::model::access::entry_grant::{self, EntryGrant};
use crate::model::access::{entry_period, group, public, rules};
use crate::model::audit::audit_log;
use crate::model::audit::audit_record::user_name;
use crate::model::audit::event::Topic;
use crate::model::buckets::bucket::Bucket;
use crate::model::error::ApplyError;
use crate::model::names::history::{self, SelectedVersion};
use crate::model::names::slot::Slot;
use crate::model::names::tree::{self, PathLookup};
use crate::model::snapshots::snapshot::View;
use crate::model::write::editor::Editor;
use crate::model::write::writer::Writer;

/// Content that comes back from the trash, the history or a snapshot.
#[derive(Clone, Copy)]
pub(crate) struct Restored<'a> {
    /// The path that it had.
    pub(crate) from: &'a str,
    pub(crate) to: &'a str,
    /// When it left that path, or when the snapshot was taken.
    pub(crate) moment: SeriesPosition,
    pub(crate) snapshot: Option<View>,
}

impl<'a> Restored<'a> {
    /// Content of the trash or the history that returns to its own `path`.
    pub(crate) const fn in_place(path: &'a str, moment: SeriesPosition) -> Self {
        Self { from: path, to: path, moment, snapshot: None }
    }
}

/// The paused grants that a restore may resume, each with its next prefix.
#[must_use]
#[derive(Default)]
pub(crate) struct Resumption(Vec<(EntryGrant, String)>);

impl Resumption {
    /// Leaves out the grants of the entry that was at `path`, but not those below it.
    pub(super) fn without_grants_of(mut self, path: &str) -> Self {
        self.0.retain(|(grant, _)| grant.path() != path);
        self
    }
}

impl Writer<'_> {
    pub(super) fn has_entry_grants(&self) -> rusqlite::Result<bool> {
        entry_grant::exist_in(self.at.tables, self.bucket.id)
    }

    /// The grants that are in force at or below `path`.
    pub(super) fn grants_in_tree(&self, path: &str) -> rusqlite::Result<Vec<EntryGrant>> {
        if !self.has_entry_grants()? {
            return Ok(Vec::new());
        }
        entry_grant::in_tree(self.at.tables, &format!("{path}/"), false)
    }

    /// Whether the writer may bring a grant to `path`. Someone who may only write there could otherwise read what
    /// others later store under that name. An S3 key that is no valid path, such as `dir/`, takes no grant.
    pub(super) fn may_bring_grants_to(&self, path: &str) -> rusqlite::Result<bool> {
        let Some(caller) = self.rights_of else { return Ok(true) };
        let Ok(path) = path.parse::<RemotePath>() else { return Ok(false) };
        let user = Caller { key: None, ..caller }.in_tense(Tense::Present);
        Ok(rules::rights(self.at.tables, user, &path)?.contains(Rights::READ))
    }

    /// Checks that the grants at or below `from` may follow a move to `to`.
    pub(super) fn check_grants_may_move(&self, from: &RemotePath, to: &RemotePath) -> Result<(), ApplyError> {
        if !self.has_entry_grants()?
            || self.may_bring_grants_to(to.as_str())?
            || self.grants_in_tree(from.as_str())?.is_empty()
        {
            return Ok(());
        }
        let message = format!("{from} or a part of it is shared, so moving it also needs the right read on {to}");
        let refusal = Refusal::new(Kind::Denied, ErrorCode::Denied, message).mark_denied(to.as_str());
        Err(refusal.hint("copy it instead").into())
    }

    /// Refuses to remove `selected` if that makes a version current which the writer's entry grant does not cover.
    pub(super) fn check_revealed(&self, slot: &Slot, selected: &SelectedVersion) -> Result<(), ApplyError> {
        let tables = self.at.tables;
        let Some(caller) = self.rights_of else { return Ok(()) };
        if !self.has_entry_grants()? {
            return Ok(());
        }
        let next = match (selected, history::newest(tables, self.bucket.id, &slot.key)?) {
            (SelectedVersion::Current(_), newest) => newest,
            (SelectedVersion::Marker(marker), Some(newest))
                if slot.current.is_none() && newest.version == marker.version =>
            {
                history::before(tables, self.bucket.id, &slot.key, marker.sequence)?
            }
            _ => None,
        };
        let Some(next) = next.filter(|next| !next.marker) else { return Ok(()) };
        let then = Tense::At(Series::History.at(next.sequence));
        let now = rules::rights(tables, caller, &self.written_path)?.intersection(Rights::READ.union(Rights::DELETE));
        if rules::rights(tables, caller.in_tense(then), &self.written_path)?.contains(now) {
            return Ok(());
        }
        let message = format!("the version that would become current at {} is not shared with you", self.written_path);
        let refusal = Refusal::new(Kind::Denied, ErrorCode::Denied, message).mark_denied(self.written_path.as_str());
        Err(refusal.hint("delete the file instead").into())
    }

    /// Call this before the restore, and [`Writer::resume_grants`] after it. Content that returns into an existing
    /// directory does not change whose directory that is.
    pub(crate) fn plan_resumption(&self, restored: Restored<'_>) -> rusqlite::Result<Resumption> {
        let mut planned = Resumption::default();
        for (grant, prefix) in self.find_resumable(restored)?.0 {
            if entry_grant::is_unused(self.at.tables, &self.bucket, prefix.trim_end_matches('/'))? {
                planned.0.push((grant, prefix));
            }
        }
        Ok(planned)
    }

    /// Resumes the grants that [`Resumption::without_grants_of`] has left out. The caller must know that the directory
    /// at `restored.to` is the restored one.
    pub(super) fn resume_grants_of_directory(&self, restored: Restored<'_>) -> rusqlite::Result<()> {
        let mut planned = self.find_resumable(restored)?;
        planned.0.retain(|(grant, _)| grant.path() == restored.from);
        self.resume_grants(planned)
    }

    fn find_resumable(&self, restored: Restored<'_>) -> rusqlite::Result<Resumption> {
        let tables = self.at.tables;
        let mut planned = Resumption::default();
        let is_in_place = restored.from == restored.to;
        if !self.has_entry_grants()? || !(is_in_place || self.may_bring_grants_to(restored.to)?) {
            return Ok(planned);
        }
        let from = format!("{}/", restored.from);
        let mut paused = entry_grant::in_tree(tables, &from, true)?;
        // A restore recreates the missing parents of its content.
        for above in prefixes(restored.from).filter(|_| is_in_place) {
            paused.extend(entry_grant::at(tables, above)?.into_iter().filter(|grant| grant.is_paused));
        }
        for grant in paused {
            let below = grant.prefix.strip_prefix(&from);
            let prefix = below.map_or_else(|| grant.prefix.clone(), |below| format!("{}/{below}", restored.to));
            if prefix.trim_end_matches('/').parse::<RemotePath>().is_ok() && self.is_own_content(&grant, restored)? {
                planned.0.push((grant, prefix));
            }
        }
        Ok(planned)
    }

    /// Whether the restored content is the entry of `grant`, or a part of it. At another path, only the last state of
    /// the entry counts. Anything else is a copy.
    fn is_own_content(&self, grant: &EntryGrant, restored: Restored<'_>) -> rusqlite::Result<bool> {
        let tables = self.at.tables;
        let is_covered = entry_period::covers(tables, grant.subject(), restored.moment)?;
        if restored.from != restored.to {
            let last = entry_period::latest(tables, grant.subject(), restored.moment.series)?;
            let is_last = match restored.moment.series {
                Series::Trash => restored.moment.number == last.until,
                // Only the restore of a whole directory brings a version of the history to another path.
                Series::History => restored.moment.number > last.after,
                Series::Snapshots | Series::Changes | Series::Versions => false,
            };
            return Ok(is_covered && is_last);
        }
        let Some(view) = restored.snapshot.filter(|_| !is_covered) else { return Ok(is_covered) };
        let found = self.find_entry(&Bucket { view, ..self.bucket.clone() }, grant, grant.path())?;
        Ok(found == Some(grant.content))
    }

    /// The id of the directory or version at `path`, if it is of the grant's kind.
    pub(super) fn find_entry(&self, bucket: &Bucket, grant: &EntryGrant, path: &str) -> rusqlite::Result<Option<u64>> {
        Ok(match tree::lookup(self.at.tables, bucket, &path.parse().map_err(unreadable)?)? {
            PathLookup::File { version, .. } if grant.is_file => Some(version.get()),
            PathLookup::Directory(id) if !grant.is_file => Some(id.get()),
            _ => None,
        })
    }

    /// Resumes the planned grants whose entries exist now.
    pub(crate) fn resume_grants(&self, planned: Resumption) -> rusqlite::Result<()> {
        for (grant, prefix) in planned.0 {
            if self.find_entry(&self.bucket, &grant, prefix.trim_end_matches('/'))?.is_some() {
                self.end_save(&grant)?;
                grant.follow(self.at.tables, &prefix)?;
                self.audit_grant("grant.resume", &grant, &prefix, "reason=restored")?;
            }
        }
        Ok(())
    }

    /// Records a change of `grant` that is a side effect of this write.
    pub(super) fn audit_grant(
        &self,
        action: &str,
        grant: &EntryGrant,
        prefix: &str,
        detail: &str,
    ) -> rusqlite::Result<()> {
        let target = match group::by_id(self.at.tables, grant.grantee)? {
            Some(group) => format!("group:{}", group.name),
            None if public::is_everyone(grant.grantee) => "everyone".to_owned(),
            None => format!("user:{}", user_name(self.at, grant.grantee.get())?),
        };
        let detail = format!("{} share {detail}", grant.rights);
        let event = Topic::OtherData.event(action, prefix.trim_end_matches('/'), &target, &detail);
        let event = event.with_user(user_name(self.at, self.user.get())?).with_time(self.wall_millis);
        audit_log::append(self.at.tables, event)
    }
}

impl Editor<'_> {
    /// Call this after the entry at `from` has moved to `to`.
    pub(super) fn move_grants(&self, from: &str, to: &str) -> rusqlite::Result<()> {
        self.abandon_saves_in(from)?;
        for grant in self.grants_in_tree(from)? {
            let prefix = format!("{to}{}", grant.prefix.strip_prefix(from).unwrap_or("/"));
            grant.follow(self.at.tables, &prefix)?;
            self.audit_grant("grant.move", &grant, &prefix, &format!("from={}", grant.path()))?;
        }
        Ok(())
    }

    /// Call this after the entry at `path` has been deleted.
    pub(super) fn pause_grants(&self, path: &str) -> rusqlite::Result<()> {
        self.abandon_saves_in(path)?;
        for grant in self.grants_in_tree(path)? {
            grant.pause(self.at.tables)?;
            self.audit_grant("grant.pause", &grant, &grant.prefix, "reason=deleted")?;
        }
        Ok(())
    }

    /// Whether the directory at `path` has a grant of its own.
    pub(super) fn is_shared(&self, path: &RemotePath) -> rusqlite::Result<bool> {
        Ok(self.has_entry_grants()?
            && entry_grant::at(self.at.tables, &format!("{path}/"))?.iter().any(|grant| !grant.is_paused))
    }
}
