//! Tells an installation the attributes of deleted directories, which a restore gives to the parents of a file (P9).
//! The supernodes remember those of every directory that is removed, so each is created and removed again.

use std::collections::BTreeMap;

use cli::output::failure::Failure;
use client::names::DeleteOptions;
use common::path::RemotePath;
use proto::names_log::v1::MetadataList;
use raft_server::row::{Encoded, sql};

use super::installation::Installation;
use super::report::{Origin, damaged};
use super::tree::{Entry, Tree, to_map};

/// The path of a directory, its id unless it was moved, and its metadata.
type DirectoryRow = (String, Option<u64>, Encoded<MetadataList>);

pub(super) fn recreate(tree: &Tree<'_>, target: &Installation) -> Result<(), Failure> {
    if tree.report.is_dry_run {
        return Ok(());
    }
    // The directories that exist only for the time being, each inside the previous one.
    let mut created: Vec<RemotePath> = Vec::new();
    for entry in read(tree)?.into_values().filter(|entry| !entry.metadata.is_empty()) {
        tree.report.check_interrupt().or_else(|failure| remove(target, &mut created, None).and(Err(failure)))?;
        remove(target, &mut created, Some(&entry.path))?;
        let mut missing = Vec::new();
        let mut path = entry.path.clone();
        while path.components().count() > 1 && target.stat(&path)?.is_none() {
            missing.push(path.clone());
            path = path.parent().unwrap_or_else(RemotePath::root);
        }
        if !missing.is_empty() && target.stat(&path)?.is_some_and(|above| !above.is_file()) {
            target.make_directory(&entry.path, &entry)?;
            created.extend(missing.into_iter().rev());
        }
    }
    remove(target, &mut created, None)
}

/// Removes the directories that do not contain `next`.
fn remove(target: &Installation, created: &mut Vec<RemotePath>, next: Option<&RemotePath>) -> Result<(), Failure> {
    while let Some(path) = created.pop_if(|path| next.is_none_or(|next| !path.contains(next))) {
        target.wait(target.client.delete(&path, DeleteOptions { permanent: true, ..DeleteOptions::default() }))?;
    }
    Ok(())
}

/// The last directory of each path, by the names of the path. Empty for tables without former entries.
fn read(tree: &Tree<'_>) -> Result<BTreeMap<Vec<String>, Entry>, Failure> {
    let report = |path: &str| {
        let reason = "the attributes of deleted directories are unreadable, so a restore creates them with defaults";
        tree.report.record_lost_entry(path, Origin::Trash, damaged(reason))
    };
    let query = "SELECT '/' || name || '/' || key, iif(is_moved, NULL, f.directory_id), metadata
                 FROM former_entries f JOIN buckets USING (bucket_id) WHERE digest IS NULL
                 ORDER BY trash_id DESC, sequence DESC";
    let Some(mut pending) = tree.names.all_rows::<DirectoryRow>(query, ()) else {
        return report("/").map(|()| BTreeMap::new());
    };
    let mut found = BTreeMap::new();
    while let Some((text, id, metadata)) = pending.pop() {
        let Ok(path) = text.parse::<RemotePath>() else { continue };
        if let Some(id) = id {
            // A deleted directory keeps its subdirectories while it is in the trash.
            let query = "SELECT ?2 || '/' || name, directory_id, metadata FROM directories WHERE parent_id = ?1";
            match tree.names.all_rows::<DirectoryRow>(query, (sql(id), &text)) {
                Some(children) => pending.extend(children),
                None => report(&text)?,
            }
        }
        let names = path.components().map(str::to_owned).collect();
        found.insert(names, Entry { metadata: to_map(metadata), ..Entry::bare(path, None, Origin::Trash) });
    }
    Ok(found)
}
