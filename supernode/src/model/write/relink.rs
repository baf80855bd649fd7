//! Makes restored names hard links again (P13).
//!
//! A deleted or saved name remembers the id of its file. When it returns, it joins the names that have that id and the
//! same content and attributes. If there are none, it becomes the first such name, which later restores can join.
//!
//! Invariant (P9): only the supernodes assign the id, and a caller joins only a file that it may read and write.

use std::collections::BTreeSet;

use common::ids::VersionId;
use proto::mounts::{LINKS_MAX, nanos};
use proto::names_log::v1::MetadataList;
use proto::rights::Rights;
use raft_server::row::{TableRow, unreadable};

use crate::core::node::NameIn;
use crate::model::access::rules;
use crate::model::counter;
use crate::model::names::file_name::{self, FileName};
use crate::model::names::former::{self, Departure};
use crate::model::names::slot::Slot;
use crate::model::names::{inode, linked, tree};
use crate::model::versions::loss;
use crate::model::versions::version::{self, Version};
use crate::model::write::editor::Editor;
use crate::model::write::link::EXTENTS_OF_ALL_NAMES_MAX;

impl Editor<'_> {
    /// Call this before the current version of `slot` is deleted.
    pub(super) fn remember_link(&self, slot: &Slot) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        let Some(id) = slot.current else { return Ok(()) };
        let file = linked::file_at(tables, slot.current_place())?;
        if file == 0 {
            return Ok(());
        }
        let row = version::referenced(tables, id)?;
        if self.disposal.discarded == Some(row.id) {
            let departure = Departure::Link { file, digest: row.digest };
            former::record(tables, self.at.now, &self.bucket, slot.key.clone(), departure)?;
        }
        version::set_metadata(tables, &row, MetadataList { linked_file: file, ..row.metadata.0.clone() })
    }

    /// Like [`Editor::relink`], for the file with `key`.
    pub(crate) fn relink_key(&self, key: &str, file: u64) -> rusqlite::Result<()> {
        if file == 0 {
            return Ok(());
        }
        let slot = Slot::of_key(self.at.tables, &self.bucket, key)?;
        self.relink(slot.current_place(), file)
    }

    /// Call this after a name of the linked `file` was restored at `place`. Does nothing if `file` is 0.
    pub(super) fn relink(&self, place: NameIn<'_>, file: u64) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        if file == 0 || self.past.is_none() {
            return Ok(());
        }
        let id = tree::file(tables, place.directory, place.name)?.ok_or_else(|| unreadable("a name has no file"))?;
        let row = version::referenced(tables, id)?;
        file_name::at(tables, place)?.map(|known| known.delete(tables)).transpose()?;
        self.at.demand_link_counts(&self.bucket)?;
        let names_max = LINKS_MAX.min(EXTENTS_OF_ALL_NAMES_MAX / row.extent_count().max(1)) as usize;
        let is_equal =
            |other: &Version| other.digest == row.digest && other.metadata.0.entries == row.metadata.0.entries;
        let other = self.find_linked(file, &is_equal, names_max)?;
        let own = inode::of_version(&row);
        let joined = other.as_ref().map_or(own, inode::of_version);
        let own_number = match other {
            Some(_) => inode::derive(counter::next_upload_id(tables)?.get()),
            None => own.number,
        };
        let metadata = MetadataList { inode: Some(joined), linked_file: 0, ..row.metadata.0.clone() };
        version::set_metadata(tables, &row, metadata)?;
        FileName {
            number: joined.number,
            bucket: self.bucket.id,
            file: VersionId::new(file),
            directory: place.directory,
            name: place.name.to_owned(),
            own_number,
            changed_nanos: nanos(self.wall_millis),
            user: self.user,
            key: self.rights_of.and_then(|caller| caller.key),
        }
        .insert(tables)?;
        file_name::touch(self.at, place)
    }

    /// The version at a name of the linked `file` that `accepts`, if it has fewer than `names_max` names.
    pub(super) fn find_linked(
        &self,
        file: u64,
        accepts: &dyn Fn(&Version) -> bool,
        names_max: usize,
    ) -> rusqlite::Result<Option<Version>> {
        let tables = self.at.tables;
        let names = file_name::of_linked_file(tables, self.bucket.id, file)?;
        let mut refused = BTreeSet::new();
        for name in &names {
            if refused.contains(&name.number) || !self.may_join(name)? {
                continue;
            }
            let row = name.version(tables)?;
            let has_room = names.iter().filter(|other| other.number == name.number).count() < names_max;
            if has_room && accepts(&row) && loss::of_version(tables, row.id)?.is_none() {
                return Ok(Some(row));
            }
            refused.insert(name.number);
        }
        Ok(None)
    }

    fn may_join(&self, name: &FileName) -> rusqlite::Result<bool> {
        let Some(path) = name.path(self.at.tables)? else { return Ok(false) };
        let rights = self.rights_of.map_or(Ok(Rights::ALL), |caller| rules::rights(self.at.tables, caller, &path))?;
        Ok(rights.contains(Rights::READ.union(Rights::WRITE)))
    }
}
