//! Checkpoints. A checkpoint saves one disk's part of the index to a file ([`super::checkpoint_file`]), so that startup
//! reads only the data that was written later.
//!
//! The steps, and the reason for their order:
//! 1. Rotate the journal. The index now contains all entries of the earlier journals.
//! 2. Copy the index to a file with a temporary name: first the segments, then the records, then the tombstones. The
//!    records are copied in slices, so that the index is never locked for long. When a segment's end offset is copied,
//!    all records before that offset are already in the index. They are therefore copied too, unless they are removed
//!    in the meantime. A record that is added to the index later may be copied as well; recovery then finds it again in
//!    its segment. Journal entries written during the copy go to the new journal.
//! 3. Sync the segments with punched holes. The checkpoint omits the punched records, so their holes must survive a
//!    crash.
//! 4. Sync the file and rename it, which is atomic.
//! 5. Keep the latest two checkpoints. Delete the older ones, and the journals that neither kept checkpoint needs. Two
//!    are kept so that a damaged checkpoint only costs a longer replay.

use std::collections::BTreeSet;

use common::disk::buffer::AlignedBuf;
use common::disk::{Disk, DiskFile, OpenMode};

use super::checkpoint_file::{Encoder, file_name, parse_name};
use super::disk_handle::{CheckpointList, DiskHandle};
use super::disk_identity::{create_temporary, finish_replace};
use super::error::Error;
use super::index::{Content, DiskNumber, SegmentId};
use super::journal::{self, JOURNAL_BYTES};
use super::schema::PAGE;

/// Records copied per acquisition of the index's lock.
pub(super) const SLICE_RECORDS: usize = if cfg!(test) { 4 } else { 4096 };

/// Writes a checkpoint of `handle`'s disk if anything changed since the last one.
pub(super) async fn write_if_changed(handle: &DiskHandle) -> Result<(), Error> {
    let disk = &handle.disk;
    let _alone = handle.checkpoint_permit.acquire().await.map_err(|_| Error::Closed)?;
    let mut list = handle.checkpoints.lock().clone();
    let changes = disk.index.read(|content| content.disks.get(&disk.number).map(|own| own.changes));
    if changes == list.changes {
        return Ok(());
    }
    let journal = handle.journal.rotate().await?;
    let number = list.next_number;
    let name = file_name(number);
    let file = create_temporary(&disk.disk, &name).await?;
    let written = write(handle, &file, journal, number).await;
    let bytes = finish_replace(&disk.disk, &name, &file, written).await?;
    disk.space.add(bytes);
    list.next_number += 1;
    list.files.push((number, journal));
    list.changes = changes;
    *handle.checkpoints.lock() = list.clone();
    remove_old(handle, list).await
}

/// Writes the content of a checkpoint, and syncs the holes punched for records that the checkpoint no longer lists.
/// Returns the length of the file.
async fn write(handle: &DiskHandle, file: &DiskFile, journal: u64, number: u64) -> Result<u64, Error> {
    let disk = &handle.disk;
    let end = copy_index(handle, file, journal, number).await?;
    let holes = disk.index.write(|content| std::mem::take(&mut content.disk(disk.number).unsynced_holes));
    if let Err(error) = sync_holes(handle, &holes).await {
        disk.index.write(|content| content.disk(disk.number).unsynced_holes.extend(holes));
        return Err(error);
    }
    Ok(end)
}

async fn copy_index(handle: &DiskHandle, file: &DiskFile, journal: u64, number: u64) -> Result<u64, Error> {
    let disk = &handle.disk;
    let mut encoder = disk.index.write(|content| {
        trim_tombstones(content, disk.number);
        let own = content.disk(disk.number);
        let mut encoder = Encoder::new(journal, own);
        own.segments.iter().for_each(|(id, segment)| encoder.add_segment(*id, segment));
        encoder
    });
    let mut end = PAGE;
    let mut after = None;
    loop {
        let mut seen = 0;
        disk.index.read(|content| {
            let own = content.disks.get(&disk.number);
            for (replica, entry) in content.records.after(after).take(SLICE_RECORDS) {
                after = Some(*replica);
                seen += 1;
                if entry.disk == disk.number {
                    encoder.add_record(*replica, entry, own.and_then(|own| own.hole_bytes.get(replica).copied()));
                }
            }
        });
        if seen < SLICE_RECORDS {
            break;
        }
        append(file, &mut end, encoder.take_pieces()).await?;
        tokio::task::yield_now().await;
    }
    disk.index.read(|content| {
        let own = content.disks.get(&disk.number);
        own.into_iter()
            .flat_map(|own| own.tombstones.oldest_first())
            .for_each(|replica| encoder.add_tombstone(replica));
    });
    let (head, rest) = encoder.finish(disk.owner, number);
    append(file, &mut end, rest).await?;
    file.write(0, vec![head.freeze()]).await?;
    Ok(end)
}

/// Writes `pieces` at `end`, and advances `end` past them.
async fn append(file: &DiskFile, end: &mut u64, pieces: Vec<AlignedBuf>) -> Result<(), Error> {
    for piece in pieces {
        let length = piece.len() as u64;
        file.write(*end, vec![piece.freeze()]).await?;
        *end += length;
    }
    Ok(())
}

async fn sync_holes(handle: &DiskHandle, segments: &BTreeSet<SegmentId>) -> Result<(), Error> {
    for id in segments {
        match handle.disk.open_for_writing(*id).await {
            Ok(file) => file.sync().await?,
            // The segment was deleted in the meantime, and its bytes with it.
            Err(Error::Disk(common::disk::Error::NotFound { .. })) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

pub(super) fn trim_tombstones(content: &mut Content, number: DiskNumber) {
    let all_recovered = content.held_reason().is_none();
    let Content { records, disks, .. } = content;
    if let Some(own) = disks.get_mut(&number) {
        own.tombstones.trim(all_recovered, |replica| records.contains(replica));
    }
}

async fn remove_old(handle: &DiskHandle, mut list: CheckpointList) -> Result<(), Error> {
    let disk = &handle.disk;
    while list.files.len() > 2 {
        let (number, _) = list.files.remove(0);
        let length = match disk.disk.open(&file_name(number), OpenMode::Read).await {
            Ok(file) => file.length().await.unwrap_or(0),
            Err(_) => 0,
        };
        remove_if_exists(&disk.disk, &file_name(number)).await?;
        disk.space.remove(length);
        *handle.checkpoints.lock() = list.clone();
    }
    let (oldest, needed) = list.files.first().copied().unwrap_or_default();
    for name in disk.disk.list().await? {
        // A checkpoint that was damaged or unreadable at startup is deleted once two newer, intact ones exist.
        let is_outdated = parse_name(&name).is_some_and(|number| number < oldest);
        if is_outdated && list.files.len() > 1 {
            remove_if_exists(&disk.disk, &name).await?;
        }
        if journal::parse_name(&name).is_some_and(|number| number < needed) {
            remove_if_exists(&disk.disk, &name).await?;
            disk.space.remove(JOURNAL_BYTES);
        }
    }
    Ok(())
}

pub(super) async fn remove_if_exists(disk: &Disk, name: &str) -> Result<(), Error> {
    match disk.remove(name).await {
        Ok(()) | Err(common::disk::Error::NotFound { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
