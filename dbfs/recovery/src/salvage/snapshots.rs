//! Finds the files that snapshots have and the live tree lacks. Each version is found once, in its newest snapshot.
//!
//! A snapshot shows the first entry that was saved for it or for a later snapshot, and otherwise the live entry. The
//! walk goes from the live tree to the oldest snapshot, so in a known directory it reads only the entries in between.

use std::collections::{BTreeMap, BTreeSet};

use cli::output::failure::Failure;
use common::ids::VersionId;
use common::path::RemotePath;
use raft_server::row::{self, NUMBER_MAX as LIVE, sql};

use super::report::{Origin, damaged};
use super::tree::{Item, Tree};

raft_server::row! {
    struct Snapshot in snapshots {
        id: u64 = snapshot_id,
        name: String,
        bucket: String,
        top: u64 = directory_id,
    }
}

raft_server::row! {
    /// A file, a directory, or the absence of both.
    struct Entry in saved_entries {
        name: String,
        version: Option<u64> = version_id,
        child: Option<u64> = child_id,
        rest: Option<String>,
    }
}

struct Walk<'a> {
    tree: &'a Tree<'a>,
    /// The last snapshot in which each directory was read.
    directories: BTreeMap<u64, u64>,
    versions: BTreeSet<u64>,
    found: Vec<Item>,
}

/// Returns the files, except for the versions `known`. `top_of` gives the path of a snapshot from the names of its
/// bucket and of itself.
pub(super) fn files(
    tree: &Tree<'_>,
    known: BTreeSet<u64>,
    top_of: fn(&str, &str) -> String,
) -> Result<Vec<Item>, Failure> {
    let query = "SELECT snapshot_id, s.name, b.name, directory_id FROM snapshots s JOIN buckets b USING (bucket_id)
                 WHERE s.name IS NOT NULL ORDER BY snapshot_id";
    let (snapshots, is_complete) = tree.names.optional_rows::<Snapshot>("snapshots", query, ());
    tree.report.check_complete("the list of snapshots", is_complete)?;
    let mut walk = Walk { tree, directories: BTreeMap::new(), versions: known, found: Vec::new() };
    for Snapshot { id, name, bucket, top } in snapshots.into_iter().rev() {
        if !walk.directories.contains_key(&top) {
            walk.visit(LIVE, top, format!("/{bucket}"))?;
        }
        walk.visit(id, top, top_of(&bucket, &name))?;
    }
    walk.found.retain(Item::has_content);
    Ok(walk.found)
}

impl Walk<'_> {
    fn visit(&mut self, snapshot: u64, top: u64, path: String) -> Result<(), Failure> {
        let mut pending = vec![(top, path)];
        while let Some((directory, above)) = pending.pop() {
            self.tree.report.check_interrupt()?;
            for Entry { name, version, child, rest } in self.entries(snapshot, directory, &above)?.into_values() {
                pending.extend(child.map(|child| (child, format!("{above}/{name}"))));
                let Some(id) = version.filter(|id| self.versions.insert(*id) && snapshot != LIVE) else { continue };
                let (text, origin) = (format!("{above}/{name}"), Origin::History(VersionId::new(id)));
                let query = "SELECT size_bytes FROM versions WHERE version_id = ?1";
                match (text.parse::<RemotePath>(), row::one::<u64>(self.tree.names.tables(), query, [sql(id)])) {
                    (Ok(path), Ok(size)) => {
                        self.found.push(Item { origin, id, path, target: id, size: Some(size), rest })
                    }
                    (Err(error), _) => self.tree.report.record_lost_entry(&text, origin, error.into())?,
                    _ => self.tree.report.record_lost_entry(&text, origin, damaged("its metadata is unreadable"))?,
                }
            }
        }
        Ok(())
    }

    /// The entries of `directory` in `snapshot`, without those that are unchanged in the snapshot that was read last.
    fn entries(&mut self, snapshot: u64, directory: u64, path: &str) -> Result<BTreeMap<String, Entry>, Failure> {
        let (names, last) = (self.tree.names, self.directories.insert(directory, snapshot));
        let live = [
            "SELECT name, version_id, NULL, rest FROM files LEFT JOIN aliases USING (directory_id, name)
             WHERE directory_id = ?1 ORDER BY name",
            "SELECT name, NULL, directory_id, NULL FROM directories WHERE parent_id = ?1 ORDER BY name",
        ];
        let mut rows = Vec::new();
        let mut is_complete = true;
        for query in live.iter().filter(|_| last.is_none()) {
            let (found, was_read) = names.readable_rows::<Entry>(query, [sql(directory)]);
            rows.extend(found);
            is_complete &= was_read;
        }
        if snapshot != LIVE {
            let query = "SELECT name, version_id, child_id, rest FROM saved_entries
                         WHERE directory_id = ?1 AND snapshot_id >= ?2 AND snapshot_id < ?3 ORDER BY snapshot_id";
            let (saved, was_read) =
                names.readable_rows::<Entry>(query, [directory, snapshot, last.unwrap_or(LIVE)].map(sql));
            rows.extend(saved.into_iter().rev());
            is_complete &= was_read;
        }
        if !is_complete {
            self.tree.report.record_loss(path, damaged("a part of this directory is unreadable in a snapshot"))?;
        }
        let mut entries = BTreeMap::new();
        entries.extend(rows.into_iter().map(|entry| (entry.name.clone(), entry)));
        Ok(entries)
    }
}
