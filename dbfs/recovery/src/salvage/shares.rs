//! Finds out whether the shared paths of the source have the source's files in the target.
//!
//! Invariant (P9): a share is not carried over if the target has other content at the path of a shared file.

use std::collections::{BTreeMap, BTreeSet};

use common::path::RemotePath;
use parking_lot::Mutex;

use super::file::Comparison;
use super::installation::Installation;
use super::names::Names;
use super::tree::Entry;

pub(super) struct SharedPaths {
    paths: BTreeSet<RemotePath>,
    /// Whether the target agrees with the source at and below each path. Lacks the paths that were not compared.
    matches: Mutex<BTreeMap<RemotePath, bool>>,
}

impl SharedPaths {
    pub(super) fn read(names: &Names) -> Self {
        let query = "SELECT rtrim(prefix, '/') FROM entry_grants WHERE is_paused = 0 ORDER BY prefix";
        let rows = names.readable_rows::<String>(query, ()).0;
        Self { paths: rows.iter().filter_map(|path| path.parse().ok()).collect(), matches: Mutex::default() }
    }

    /// Call this after each attempt to copy a live entry. If a share covers it, asks the target unless the copy
    /// `is_in_place`.
    pub(super) fn record(&self, entry: &Entry, is_in_place: bool, target: &Installation) {
        let ancestors = std::iter::successors(Some(entry.path.clone()), RemotePath::parent);
        let shared: Vec<RemotePath> = ancestors.filter(|path| self.paths.contains(path)).collect();
        if shared.is_empty() {
            return;
        }
        let is_same = match &entry.content {
            _ if is_in_place => true,
            Some(content) => target.compare(&entry.path, entry, content).is_ok_and(|it| it != Comparison::Different),
            None => target.stat(&entry.path).is_ok_and(|found| found.is_none_or(|found| !found.is_file())),
        };
        let mut matches = self.matches.lock();
        for path in shared {
            *matches.entry(path).or_insert(true) &= is_same;
        }
    }

    pub(super) fn may_share(&self, path: &RemotePath) -> bool {
        self.matches.lock().get(path) == Some(&true)
    }
}
