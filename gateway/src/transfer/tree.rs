//! Walks the trees that one request copies or archives.

use std::num::NonZeroU32;

use client::names::{Entry, ListOptions, Pages};

use crate::auth::Caller;
use crate::problem::Problem;

const ENTRIES_MAX: usize = 100_000;
/// The memory for a page of the listing, and for entries that are added after the measurement.
const SPARE_BYTES: u64 = 1 << 20;

/// Files and directories, with everything below them.
#[derive(Clone)]
pub(super) struct Tree {
    pub(super) caller: Caller,
    pub(super) roots: Vec<Entry>,
    /// Includes the directory markers of S3.
    pub(super) with_markers: bool,
}

/// The result of [`Tree::measure`].
#[derive(Default)]
pub(super) struct Extent {
    /// The memory for a list of all entries.
    pub(super) list_bytes: u64,
    pub(super) files: u64,
    pub(super) largest_file_bytes: u64,
}

/// Returns each directory before its content.
pub(super) struct Walk<'a> {
    tree: &'a Tree,
    roots: std::slice::Iter<'a, Entry>,
    pages: Option<Pages>,
    page: std::vec::IntoIter<Entry>,
    list_bytes_left: u64,
}

impl Tree {
    /// Fails if the tree has too many entries for one request.
    pub(super) async fn measure(&self) -> Result<Extent, Problem> {
        let _memory = self.caller.reserve(SPARE_BYTES).await?;
        let spare = if self.roots.iter().all(Entry::is_file) { 0 } else { SPARE_BYTES };
        let (mut walk, mut extent) = (self.walk(u64::MAX), Extent { list_bytes: spare, ..Extent::default() });
        for _ in 0..ENTRIES_MAX + 2 {
            let Some(entry) = walk.next().await? else { return Ok(extent) };
            extent.list_bytes += list_bytes_of(&entry);
            extent.files += u64::from(entry.is_file());
            extent.largest_file_bytes = extent.largest_file_bytes.max(entry.size().get());
        }
        Err(Problem::too_large(format!("one request can include at most {ENTRIES_MAX} files and directories"))
            .hint("send a request for each subdirectory, or use the `dbfs` command"))
    }

    /// The walk fails if a list of its entries would need more memory than `list_bytes`.
    pub(super) fn walk(&self, list_bytes: u64) -> Walk<'_> {
        let page = Vec::new().into_iter();
        Walk { tree: self, roots: self.roots.iter(), pages: None, page, list_bytes_left: list_bytes }
    }
}

impl Walk<'_> {
    pub(super) async fn next(&mut self) -> Result<Option<Entry>, Problem> {
        while self.page.len() == 0
            && let Some(pages) = &mut self.pages
            && let Some(page) = pages.next_page().await?
        {
            self.page = page.into_iter();
        }
        let Some(entry) = self.page.next().or_else(|| self.begin_root()) else { return Ok(None) };
        let left = self.list_bytes_left.checked_sub(list_bytes_of(&entry));
        self.list_bytes_left = left.ok_or_else(|| Problem::busy("the directory grew too much during the request"))?;
        Ok(Some(entry))
    }

    fn begin_root(&mut self) -> Option<Entry> {
        let (root, caller, page_entries_max) = (self.roots.next()?, &self.tree.caller, NonZeroU32::new(250));
        let options = ListOptions { recursive: true, directories: true, page_entries_max, ..ListOptions::default() };
        self.pages = (!root.is_file()).then(|| match self.tree.with_markers {
            true => caller.files().list_with_markers(&root.path, options),
            false => caller.list(&root.path, options),
        });
        Some(root.clone())
    }
}

/// The memory for `entry` in the index of an archive, or in the plan of a copy, which has the metadata of directories.
fn list_bytes_of(entry: &Entry) -> u64 {
    let metadata = entry.metadata.iter().filter(|_| !entry.is_file()).map(|(key, value)| 256 + key.len() + value.len());
    (512 + 3 * entry.path.as_str().len() + metadata.sum::<usize>()) as u64
}
