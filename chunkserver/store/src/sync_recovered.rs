//! Syncs the data that recovery found.

use std::ops::Range;

use common::disk::buffer::AlignedBuf;
use common::disk::{DiskFile, PAGE_BYTES};

use super::error::Error;
use super::scan::ScannedRecord;

/// Data is read and written again in pieces of this size.
const PIECE_BYTES: usize = 1 << 20;

/// Persists the intact records among `found`, and punches their holes, which their writer may not have done.
pub(super) async fn sync_records(file: &DiskFile, found: &[ScannedRecord]) -> Result<(), Error> {
    let mut data = Vec::new();
    for record in found.iter().filter(|record| record.whole) {
        // A failure only costs space. If it stops the disk, the sync fails too.
        let _ = record.holes.punch(file).await;
        data.extend(record.holes.data_within(record.start..record.end));
    }
    sync_found(file, &data).await
}

/// Persists bytes that an earlier process wrote but perhaps never synced, or failed to sync.
///
/// After a failed fsync, the operating system may keep the bytes in its cache as if they were on the medium, and no
/// later fsync writes them. Direct reads do not see such bytes. Where the file system does not support direct reads,
/// the bytes are written again, unchanged, so that the fsync covers them.
pub(super) async fn sync_found(file: &DiskFile, found: &[Range<u64>]) -> Result<(), Error> {
    for range in found.iter().filter(|_| !file.reads_medium()) {
        let mut at = range.start;
        while at < range.end {
            let length = usize::try_from(range.end - at).map_or(PIECE_BYTES, |rest| rest.min(PIECE_BYTES));
            let mut piece = file.read(at, length, AlignedBuf::unpooled(length)).await?;
            if piece.is_empty() {
                break;
            }
            piece.pad(PAGE_BYTES);
            let bytes = piece.len() as u64;
            file.write(at, vec![piece.freeze()]).await?;
            at += bytes;
        }
    }
    Ok(file.sync().await?)
}
