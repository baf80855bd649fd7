//! The part of a directory tree that a listing may show: some subtrees, and the directories that lead to them.
//!
//! Paths here are relative to the listed directory and end with a slash. The directory itself is the empty path.
//!
//! If the caller may see only part of a directory, the listing is built from the caller's grants and never reads a
//! hidden name. Filtering an ordinary listing would leak hidden names through page tokens.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

/// The paths of the visible subtrees.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Visible(BTreeSet<String>);

impl FromIterator<String> for Visible {
    fn from_iter<I: IntoIterator<Item = String>>(subtrees: I) -> Self {
        Self(subtrees.into_iter().collect())
    }
}

impl Visible {
    #[cfg(test)]
    pub(crate) fn everything() -> Self {
        Self::from_iter([String::new()])
    }

    pub(crate) fn subtrees(&self) -> impl Iterator<Item = &String> {
        self.0.iter()
    }

    /// Whether everything at and below `path` is visible.
    pub(crate) fn covers(&self, path: &str) -> bool {
        self.0.contains("") || prefixes(path).any(|prefix| self.0.contains(prefix))
    }

    /// The names in `directory` that are visible subtrees or lead to one, in the order of their paths. Returns `None`
    /// if all names are visible.
    pub(crate) fn names_in(&self, directory: &str) -> Option<Vec<&str>> {
        if self.covers(directory) {
            return None;
        }
        let later = self.0.range::<str, _>((Excluded(directory), Unbounded));
        let mut names: Vec<&str> = later.map_while(|path| path.strip_prefix(directory)?.split('/').next()).collect();
        names.dedup();
        Some(names)
    }

    /// Like [`Visible::names_in`], but for files, and in name order. Leaves out the names that only lead to a visible
    /// subtree, because a file with such a name is not visible.
    pub(crate) fn file_names_in(&self, directory: &str) -> Option<Vec<&str>> {
        let mut names = self.names_in(directory)?;
        names.retain(|name| self.0.contains(&format!("{directory}{name}/")));
        names.sort_unstable();
        Some(names)
    }
}

/// The prefixes of `path` that end with a slash, shortest first.
pub(crate) fn prefixes(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').filter_map(|(slash, _)| path.get(..=slash))
}
