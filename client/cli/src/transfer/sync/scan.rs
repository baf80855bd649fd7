//! Lists the local and the remote tree at the same time, and pairs their entries by path.
//!
//! Invariants: every directory is directly followed by its content. Skipped entries are listed too, because a sync must
//! not delete their parents or the same paths in the other tree. A failed remote listing fails the whole scan.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use prost::Message;
use proto::metadata::{EXECUTABLE, recorded_mtime_nanos};

use super::roots::{Direction, Roots};
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::progress::ProgressDisplay;
use crate::transfer::attributes::{self, SkippedCounts};
use crate::transfer::filter::FilterOptions;
use crate::transfer::glob::Selection;
use crate::transfer::parallel::TransferTotals;
use crate::transfer::sorter::{Sorted, Sorter};
use crate::transfer::spool::SpoolStorage;
use crate::transfer::walk::{Kind, LeftOut, Links, LocalEntry, Walk};
use crate::transfer::{destination, permissions, resume, symlink, upload_plan};
use client::Client;
use client::names::{Entry, ListOptions};

/// The options that `sync` and `check` share.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ScanOptions {
    /// Include symbolic links, permission bits, ACLs and the times of directories
    #[arg(long)]
    pub(crate) preserve: bool,
    #[command(flatten)]
    pub(super) filter: FilterOptions,
}

/// A remote entry.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RemoteEntry {
    #[prost(string, tag = "1")]
    pub(super) relative: String,
    #[prost(enumeration = "Kind", tag = "2")]
    pub(super) kind: i32,
    #[prost(uint64, tag = "3")]
    pub(super) size: u64,
    /// See [`modified_nanos`].
    #[prost(int64, tag = "4")]
    pub(super) modified_nanos: i64,
    /// Whether the upload stored the time and the executable bit.
    #[prost(bool, tag = "5")]
    pub(super) has_attributes: bool,
    #[prost(bool, tag = "6")]
    pub(super) is_executable: bool,
    #[prost(uint32, optional, tag = "7")]
    pub(super) mode: Option<u32>,
    #[prost(uint64, optional, tag = "8")]
    pub(super) version: Option<u64>,
    /// The BLAKE3 digest of the content; `None` for a multipart object.
    #[prost(bytes = "vec", optional, tag = "9")]
    pub(super) digest: Option<Vec<u8>>,
    /// Whether the local file system finds an entry at this path, but lists it under another spelling.
    #[prost(bool, tag = "10")]
    pub(super) is_alias: bool,
    #[prost(bool, tag = "11")]
    pub(super) is_lost: bool,
    /// See [`permissions::of_stored`].
    #[prost(btree_map = "string, string", tag = "12")]
    pub(super) permissions: BTreeMap<String, String>,
    /// See [`Entry::stable_digest`].
    #[prost(bytes = "vec", tag = "13")]
    pub(super) stable_digest: Vec<u8>,
    #[prost(enumeration = "LeftOut", tag = "14")]
    pub(super) left_out: i32,
}

impl RemoteEntry {
    fn new(kind: Kind, left_out: LeftOut, relative: &str, entry: &Entry) -> Self {
        Self {
            relative: relative.to_owned(),
            kind: kind.into(),
            size: entry.size().get(),
            modified_nanos: modified_nanos(entry),
            has_attributes: proto::metadata::has_executable_bit(&entry.metadata),
            is_executable: entry.metadata.contains_key(EXECUTABLE),
            mode: attributes::stored_mode(&entry.metadata, !entry.is_file()),
            version: entry.version().map(|version| version.get()),
            digest: entry.digest().filter(|_| !entry.has_parts()).map(|digest| digest.bytes().to_vec()),
            is_alias: false,
            is_lost: entry.is_lost(),
            permissions: permissions::of_stored(&entry.metadata, !entry.is_file()),
            stable_digest: entry.stable_digest().map(|digest| digest.bytes().to_vec()).unwrap_or_default(),
            left_out: left_out.into(),
        }
    }
}

/// The stored modification time, or else the time of the upload.
pub(super) fn modified_nanos(entry: &Entry) -> i64 {
    let stored = recorded_mtime_nanos(&entry.metadata);
    stored.unwrap_or_else(|| i64::try_from(i128::from(entry.modified.as_millis()) * 1_000_000).unwrap_or(i64::MAX))
}

/// The entries at one path. At least one exists.
pub(super) type Pair = (Option<LocalEntry>, Option<RemoteEntry>);

/// Sorts `a/b` before `a.b`. Neither the local walk nor the remote listing has this order.
pub(super) fn sort_key(relative: &str) -> impl Iterator<Item = u8> {
    relative.bytes().map(|byte| if byte == b'/' { 0 } else { byte })
}

/// Returns all pairs, and the entries of the source that were left out.
pub(super) async fn run(
    context: &Context,
    client: &Client,
    roots: &Roots,
    selection: &Arc<Selection>,
    options: &ScanOptions,
    delete: bool,
) -> Result<(impl Iterator<Item = Result<Pair, Failure>> + use<>, SkippedCounts), Failure> {
    let scan = Arc::new(Scan {
        context: context.clone(),
        roots: roots.clone(),
        selection: Arc::clone(selection),
        preserve: options.preserve,
        deletes_locally: delete && roots.direction == Direction::Down,
        found: TransferTotals::default(),
    });
    let (shown, walked) = (Arc::clone(&scan), Arc::clone(&scan));
    let _display = ProgressDisplay::start(&context.console, &context.seams.clock, move || shown.found.reading());
    let walking = tokio::task::spawn_blocking(move || walked.walk());
    let (remote, remote_left_out) = scan.list(client).await?;
    let (local, local_left_out) = walking.await.map_err(client::Error::of_task)??;
    Ok((pairs(local, remote), roots.direction.order(local_left_out, remote_left_out).0))
}

fn pairs(local: Sorted<LocalEntry>, remote: Sorted<RemoteEntry>) -> impl Iterator<Item = Result<Pair, Failure>> {
    let (mut local, mut remote) = (local.peekable(), remote.peekable());
    std::iter::from_fn(move || {
        let order = match (local.peek(), remote.peek()) {
            (None, None) => return None,
            (Some(Ok(found)), Some(Ok(stored))) => sort_key(&found.relative).cmp(sort_key(&stored.relative)),
            _ => Ordering::Equal,
        };
        let (found, stored) = (local.next_if(|_| order.is_le()), remote.next_if(|_| order.is_ge()));
        Some(found.transpose().and_then(|found| Ok((found, stored.transpose()?))))
    })
}

/// Keeps the later of two entries with one path.
fn keep_latest(entries: Sorted<RemoteEntry>) -> Sorted<RemoteEntry> {
    let mut entries = entries.peekable();
    Box::new(std::iter::from_fn(move || {
        let entry = entries.next()?;
        let later =
            entries.next_if(|next| matches!((&entry, next), (Ok(one), Ok(two)) if one.relative == two.relative));
        Some(later.unwrap_or(entry))
    }))
}

struct Scan {
    context: Context,
    roots: Roots,
    selection: Arc<Selection>,
    preserve: bool,
    /// Local files that the remote listing lacks are going to be deleted.
    deletes_locally: bool,
    /// Counts the entries of both sides.
    found: TransferTotals,
}

/// The counts of one remote listing.
struct Listing {
    pages: u64,
    left_out: SkippedCounts,
}

impl Scan {
    fn walk(&self) -> Result<(Sorted<LocalEntry>, SkippedCounts), Failure> {
        let (root, place) = (&self.roots.local, &SpoolStorage::from_context(&self.context));
        let states = upload_plan::relative_paths(root, &resume::state_directories(&self.context));
        let (mut sorter, mut left_out) = (Sorter::new(place), SkippedCounts::default());
        let mut see = |mut found: LocalEntry| {
            if self.context.shutdown.is_triggered() {
                return Err(Failure::interrupted());
            }
            let is_state = states.iter().any(|states| Path::new(&found.relative).starts_with(states));
            if is_state || (found.kind() == Kind::Unnameable && self.roots.direction == Direction::Down) {
                found.set_kind(Kind::Skipped);
            }
            self.found.add(None);
            sorter.push(sort_key(&found.relative).collect::<Vec<u8>>(), &found)
        };
        match &self.roots.local_entry {
            Some(found) if found.is_dir() => {
                let links = if self.preserve { Links::Keep } else { Links::Skip };
                left_out = Walk { root, selection: &self.selection, links, reports_all: true, place }.run(&mut see)?;
            }
            Some(found) => see(LocalEntry::new(Kind::File, String::new(), found))?,
            None => {}
        }
        Ok((sorter.sorted()?, left_out))
    }

    /// A listing misses a file that is moved into a page that was already read. The only local copy of that file would
    /// then be deleted, so a second listing adds its new path.
    async fn list(&self, client: &Client) -> Result<(Sorted<RemoteEntry>, SkippedCounts), Failure> {
        let mut sorter = Sorter::new(&SpoolStorage::from_context(&self.context));
        let mut listing = self.list_into(client, &mut sorter).await?;
        if self.deletes_locally && listing.pages > 1 {
            listing = self.list_into(client, &mut sorter).await?;
        }
        Ok((keep_latest(sorter.sorted()?), listing.left_out))
    }

    async fn list_into(&self, client: &Client, sorter: &mut Sorter<RemoteEntry>) -> Result<Listing, Failure> {
        let mut counts = SkippedCounts::default();
        let mut page_count = 0;
        let mut see = |relative: &str, entry: &Entry| {
            let is_special = entry.is_file() && !relative.is_empty() && attributes::is_special(&entry.metadata);
            let (kind, is_selected) = match symlink::is_link(entry) {
                true => (Kind::Link, self.preserve && self.selection.selects(relative)),
                false if entry.is_file() => (Kind::File, !is_special && self.selection.selects(relative)),
                false => (Kind::Directory, !self.selection.excludes_directory(relative)),
            };
            let left_out = match kind {
                Kind::Link if !self.preserve => LeftOut::Link,
                _ if is_special => LeftOut::Special,
                _ => LeftOut::No,
            };
            left_out.count_in(&mut counts);
            let kind = if is_selected || relative.is_empty() { kind } else { Kind::Skipped };
            self.found.add(None);
            sorter.push(sort_key(relative).collect::<Vec<u8>>(), &RemoteEntry::new(kind, left_out, relative, entry))
        };
        let (root, entry) = (&self.roots.remote, self.roots.remote_entry.as_ref());
        entry.map(|entry| see("", entry)).transpose()?;
        if entry.is_some_and(|entry| !entry.is_file()) {
            let prefix = format!("{root}/");
            let mut pages = client.list(root, ListOptions { recursive: true, directories: true, ..Default::default() });
            while let Some(page) = pages.next_page().await.map_err(|error| Failure::from(error).at(root.as_str()))? {
                page_count += 1;
                for entry in &page {
                    // A file has replaced the directory.
                    let replaced = || destination::not_a_directory(root.as_str());
                    see(entry.path.as_str().strip_prefix(&prefix).ok_or_else(replaced)?, entry)?;
                }
            }
        }
        Ok(Listing { pages: page_count, left_out: counts })
    }
}
