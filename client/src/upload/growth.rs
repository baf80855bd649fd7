//! Handles changes of a local file while it is uploaded.
//!
//! Invariant: an upload is sealed only if all sent bytes were in the file at the same time. An unchanged file needs no
//! further check. If the file grew, or its mode, links or name changed, it is read again. If every chunk still equals
//! the data that was sent, then all chunks were in the file when the second read began. Any other change fails the
//! upload.

use std::sync::Arc;

use super::send::{ChunkSender, StoredChunks};
use super::source::queue::{self, chunk_count};
use super::source::repeatable::SeekableSource;
use super::source::stamp::Change;
use crate::error::Error;

/// The maximum number of rounds in which the client sends appended data. Data appended after the last round is not
/// uploaded, because a file may grow faster than it is sent.
const ROUNDS_MAX: u32 = 4;

/// Sends the data that was appended since the file was opened.
pub(super) async fn send_appended(
    sending: &ChunkSender,
    chunks: &mut StoredChunks,
    source: &Arc<SeekableSource>,
) -> Result<(), Error> {
    for _ in 0..ROUNDS_MAX {
        match source.detect_change().await? {
            Some((_, now)) if now.stamp.size > source.size() => {
                extend(sending, chunks, source, now.stamp.size).await?;
            }
            _ => break,
        }
    }
    Ok(())
}

/// Sends the chunks from the old end of the file up to `size`.
async fn extend(
    sending: &ChunkSender,
    chunks: &mut StoredChunks,
    source: &Arc<SeekableSource>,
    size: u64,
) -> Result<(), Error> {
    let session = &sending.session;
    let chunk_bytes = session.chunk_bytes;
    let count = chunk_count(size, chunk_bytes)?;
    let first = u32::try_from(source.size() / chunk_bytes).unwrap_or(u32::MAX);
    tracing::info!(
        upload = %session.upload,
        bytes = size - source.size(),
        "the local file grew; sending the appended bytes"
    );
    source.grow_to(size);
    // The last chunk was not full. It is sent again together with the appended bytes.
    if let Some(end) = chunks.remove(first) {
        sending.progress.roll_back_chunk(end.length);
    }
    sending.progress.set_total(size, u64::from(count));
    let more = sending.with_new_plans(size, (0..first).collect());
    more.send_all(queue::from_indices(source, session, first..count), chunks).await.map(drop)
}

/// Fails unless all bytes that were sent were in the file at the same time.
pub(super) async fn verify_source(
    sending: &ChunkSender,
    chunks: &StoredChunks,
    source: &Arc<SeekableSource>,
) -> Result<(), Error> {
    let Some((change, now)) = source.detect_change().await? else {
        return Ok(());
    };
    match change {
        Change::None => return Ok(()),
        Change::Content => return Err(source.changed_error()),
        Change::Touched | Change::Grown => {}
    }
    tracing::info!(
        upload = %sending.session.upload,
        ?change,
        "the local file changed; reading it again to verify the sent chunks"
    );
    let session = &sending.session;
    let sent = chunks.ends();
    let mut jobs = queue::from_indices(source, session, sent.keys().copied());
    while let Some(job) = jobs.next().await {
        let job = job?;
        if sent.get(&job.index) != Some(&job.source.compute_digests().await?) {
            return Err(source.changed_error());
        }
    }
    source.set_baseline(now);
    Ok(())
}
