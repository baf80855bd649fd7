//! The content of a simulated disk. Tracks both the current and the durable content of each file.
//!
//! One map holds a file's current pages. A second map holds the durable content of the pages that changed since the
//! last sync. A power cut keeps either the old or the new content of each sector in those pages. A failed sync moves
//! the second map's pages to a third map. Reads of these pages still return the current content from the cache, but no
//! later sync makes that content durable unless it is written again. Directory entries work similarly: a power cut may
//! undo the creations, removals and renames since the last directory sync, newest first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::disk::{PAGE_BYTES, SECTOR_BYTES};
use common::random::Random;

const PAGE: u64 = PAGE_BYTES as u64;

type Page = Arc<[u8]>;

/// All files of a disk.
#[derive(Clone, Default)]
pub(super) struct Medium {
    nodes: BTreeMap<u64, Inode>,
    entries: BTreeMap<String, u64>,
    /// Changes of directory entries since the last sync of the directory, oldest first.
    unsettled: Vec<Change>,
    next: u64,
}

/// A change of a directory entry that a power cut may undo.
#[derive(Clone)]
struct Change {
    kind: ChangeKind,
    /// A sync of the directory failed after this change: no later sync makes it durable.
    lost: bool,
}

#[derive(Clone)]
enum ChangeKind {
    Created { name: String, id: u64 },
    Removed { name: String, id: u64 },
    Renamed { from: String, to: String, id: u64, replaced: Option<u64> },
}

#[derive(Clone, Default)]
pub(super) struct Inode {
    pages: BTreeMap<u64, Page>,
    length: u64,
    /// Pages that count as used, whether written or only allocated.
    allocated: BTreeSet<u64>,
    /// Durable content of the pages that changed since the last sync; `None` if the page did not exist.
    before: BTreeMap<u64, Option<Page>>,
    /// Durable content of the pages whose sync failed. `None` if the page did not exist.
    lost: BTreeMap<u64, Option<Page>>,
    durable_length: u64,
    /// No directory entry names the file any more: it uses no space.
    unlinked: bool,
}

impl Medium {
    pub(super) fn names(&self) -> Vec<String> {
        self.entries.keys().cloned().collect()
    }

    pub(super) fn id(&self, name: &str) -> Option<u64> {
        self.entries.get(name).copied()
    }

    pub(super) fn find(&self, name: &str) -> Option<&Inode> {
        self.nodes.get(self.entries.get(name)?)
    }

    pub(super) fn node_mut(&mut self, id: u64) -> Option<&mut Inode> {
        self.nodes.get_mut(&id)
    }

    pub(super) fn create(&mut self, name: &str) -> u64 {
        self.next += 1;
        self.nodes.insert(self.next, Inode::default());
        self.entries.insert(name.to_owned(), self.next);
        self.record_change(ChangeKind::Created { name: name.to_owned(), id: self.next });
        self.next
    }

    /// Removes the directory entry. Open handles can still access the content.
    pub(super) fn remove(&mut self, name: &str) -> bool {
        let Some(id) = self.entries.remove(name) else {
            return false;
        };
        self.set_unlinked(id, true);
        let name = name.to_owned();
        self.record_change(ChangeKind::Removed { name, id });
        true
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) -> bool {
        let Some(id) = self.entries.remove(from) else {
            return false;
        };
        let replaced = self.entries.insert(to.to_owned(), id);
        if let Some(replaced) = replaced {
            self.set_unlinked(replaced, true);
        }
        self.record_change(ChangeKind::Renamed { from: from.to_owned(), to: to.to_owned(), id, replaced });
        true
    }

    fn record_change(&mut self, kind: ChangeKind) {
        self.unsettled.push(Change { kind, lost: false });
    }

    fn set_unlinked(&mut self, id: u64, unlinked: bool) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.unlinked = unlinked;
        }
    }

    pub(super) fn persist_entries(&mut self) {
        self.unsettled.retain(|change| change.lost);
    }

    /// Records a failed sync of the directory.
    pub(super) fn fail_directory_sync(&mut self) {
        self.unsettled.iter_mut().for_each(|change| change.lost = true);
    }

    fn undo(&mut self, change: ChangeKind) {
        match change {
            ChangeKind::Created { name, id } => {
                if self.entries.get(&name) == Some(&id) {
                    self.entries.remove(&name);
                }
            }
            ChangeKind::Removed { name, id } => {
                self.entries.entry(name).or_insert(id);
                self.set_unlinked(id, false);
            }
            ChangeKind::Renamed { from, to, id, replaced } => {
                if self.entries.get(&to) == Some(&id) {
                    self.entries.remove(&to);
                    self.entries.insert(from, id);
                }
                if let Some(replaced) = replaced {
                    self.entries.entry(to).or_insert(replaced);
                    self.set_unlinked(replaced, false);
                }
            }
        }
    }

    pub(super) fn allocated_bytes(&self) -> u64 {
        let linked = self.nodes.values().filter(|node| !node.unlinked);
        linked.map(|node| node.allocated.len() as u64 * PAGE).sum()
    }

    pub(super) fn flip(&mut self, name: &str, offset: u64, mask: u8) -> bool {
        let Some(node) = self.entries.get(name).and_then(|id| self.nodes.get_mut(id)) else {
            return false;
        };
        let Some(page) = node.pages.get_mut(&(offset / PAGE)) else {
            return false;
        };
        let mut changed = page.to_vec();
        let Some(byte) = changed.get_mut((offset % PAGE) as usize) else {
            return false;
        };
        *byte ^= mask;
        *page = changed.into();
        true
    }

    pub(super) fn discard_unsynced(&mut self, random: &Random) {
        let kept = random.below(self.unsettled.len() as u64 + 1) as usize;
        for change in self.unsettled.split_off(kept).into_iter().rev() {
            self.undo(change.kind);
        }
        self.unsettled.clear();
        let named: BTreeSet<u64> = self.entries.values().copied().collect();
        self.nodes.retain(|id, _| named.contains(id));
        for node in self.nodes.values_mut() {
            node.discard_unsynced(random);
        }
    }
}

impl Inode {
    pub(super) const fn length(&self) -> u64 {
        self.length
    }

    /// Fills `out` from `offset`; returns the number of bytes read.
    pub(super) fn read(&self, offset: u64, out: &mut [u8]) -> usize {
        let count = self.length.saturating_sub(offset).min(out.len() as u64) as usize;
        let mut done = 0;
        while done < count {
            let at = offset + done as u64;
            let within = (at % PAGE) as usize;
            let step = (PAGE_BYTES - within).min(count - done);
            if let Some(target) = out.get_mut(done..done + step) {
                match self.pages.get(&(at / PAGE)).and_then(|page| page.get(within..within + step)) {
                    Some(source) => target.copy_from_slice(source),
                    None => target.fill(0),
                }
            }
            done += step;
        }
        count
    }

    /// Like [`Inode::read`], but bypasses the cache: does not return content whose sync failed.
    pub(super) fn read_medium(&self, offset: u64, out: &mut [u8]) -> usize {
        let count = self.read(offset, out);
        for (number, before) in &self.lost {
            let zeros = [0; PAGE_BYTES];
            let old = before.as_deref().unwrap_or(&zeros);
            for (at, byte) in (number * PAGE..).zip(old) {
                if let Some(target) = at.checked_sub(offset).and_then(|at| out.get_mut(at as usize)) {
                    *target = *byte;
                }
            }
        }
        count
    }

    pub(super) fn write(&mut self, offset: u64, bytes: &[u8]) {
        let mut done = 0;
        while let Some(rest) = bytes.get(done..).filter(|rest| !rest.is_empty()) {
            let at = offset + done as u64;
            let number = at / PAGE;
            let within = (at % PAGE) as usize;
            let step = (PAGE_BYTES - within).min(rest.len());
            let old = self.pages.get(&number).cloned();
            let mut page = old.as_ref().map_or_else(|| vec![0; PAGE_BYTES], |page| page.to_vec());
            if let (Some(target), Some(source)) = (page.get_mut(within..within + step), rest.get(..step)) {
                target.copy_from_slice(source);
            }
            let old = self.lost.remove(&number).unwrap_or(old);
            self.before.entry(number).or_insert(old);
            self.pages.insert(number, page.into());
            self.allocated.insert(number);
            done += step;
        }
        self.length = self.length.max(offset + bytes.len() as u64);
    }

    /// How many bytes of new space a write to this range would use.
    pub(super) fn unallocated_bytes(&self, offset: u64, length: u64) -> u64 {
        pages_touched(offset, length).filter(|number| !self.allocated.contains(number)).count() as u64 * PAGE
    }

    pub(super) fn allocate(&mut self, offset: u64, length: u64) {
        self.allocated.extend(pages_touched(offset, length));
    }

    /// Punches only the whole pages of the range, as a file system does.
    pub(super) fn punch(&mut self, offset: u64, length: u64) {
        for number in offset.div_ceil(PAGE)..(offset + length) / PAGE {
            self.allocated.remove(&number);
            if let Some(old) = self.pages.remove(&number) {
                let old = self.lost.remove(&number).unwrap_or(Some(old));
                self.before.entry(number).or_insert(old);
            }
        }
    }

    /// Punches everything past `length` and shortens the file.
    pub(super) fn truncate(&mut self, length: u64) {
        let end = self.allocated.last().map_or(0, |last| (last + 1) * PAGE).max(self.length);
        let from = length.next_multiple_of(PAGE);
        self.punch(from, end.saturating_sub(from));
        self.length = self.length.min(length);
    }

    pub(super) fn persist(&mut self) {
        self.before.clear();
        self.durable_length = self.length;
    }

    /// Records a failed sync: the pages are clean in the cache, but not on the medium.
    pub(super) fn fail_sync(&mut self) {
        self.lost.append(&mut self.before);
    }

    fn discard_unsynced(&mut self, random: &Random) {
        self.before.append(&mut self.lost);
        for (number, before) in std::mem::take(&mut self.before) {
            let after = self.pages.get(&number).cloned();
            let mixed = mix_sectors(before.as_deref(), after.as_deref(), random);
            self.allocated.insert(number);
            self.pages.insert(number, mixed.into());
        }
        if random.below(2) == 0 {
            self.length = self.durable_length;
        }
        self.durable_length = self.length;
        let length = self.length;
        self.pages.retain(|number, _| number * PAGE < length);
    }
}

/// Picks the old or the new content for each sector.
fn mix_sectors(before: Option<&[u8]>, after: Option<&[u8]>, random: &Random) -> Vec<u8> {
    let zeros = [0; PAGE_BYTES];
    let before = before.unwrap_or(&zeros);
    let after = after.unwrap_or(&zeros);
    // With a probability of 50 %, keeps the whole old or the whole new page, as real disks often do. Otherwise decides
    // per sector.
    let whole = random.below(4);
    let sectors = before.chunks(SECTOR_BYTES).zip(after.chunks(SECTOR_BYTES));
    sectors
        .flat_map(|(old, new)| {
            let keep_old = match whole {
                0 => true,
                1 => false,
                _ => random.below(2) == 0,
            };
            if keep_old { old } else { new }
        })
        .copied()
        .collect()
}

fn pages_touched(offset: u64, length: u64) -> std::ops::Range<u64> {
    offset / PAGE..(offset + length).div_ceil(PAGE)
}
