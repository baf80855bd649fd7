//! Seals an upload, and resends any chunks that the cluster lost after acknowledging them.
//!
//! Invariant: the sealed content is exactly the content that was first read from the source. Resent chunks are read
//! from the source again. For a stream, they are read from surviving copies with the same digests.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};

use super::seal::{self, Publication, SealOutcome};
use super::send::{AckedChunk, ChunkSender, StoredChunks};
use super::source::content::Content;
use super::source::queue;
use super::source::repeatable::SeekableSource;
use super::{growth, read_back};
use crate::error::Error;

/// The maximum number of rounds in which the cluster answers a seal by asking for chunks again.
const ROUNDS_MAX: u32 = 8;
/// The wait before unreachable copies are tried again.
const COPIES_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Seals `chunks`, and repeats that until the version is published or refused. `source` is `None` for a
/// stream, which cannot be read again.
pub(super) async fn seal_until_done(
    sending: &ChunkSender,
    chunks: &mut StoredChunks,
    content: Content,
    source: Option<&Arc<SeekableSource>>,
) -> Result<Publication, Error> {
    let session = &sending.session;
    let settings = &session.router.settings;
    let clock = &settings.seams.clock;
    let mut rounds = 0;
    let mut waiting_since = clock.now();
    loop {
        if let Some(source) = source {
            growth::verify_source(sending, chunks, source).await?;
        }
        let outcome = match seal::seal(session, sending.base.as_deref(), chunks, content).await {
            Ok(outcome) => outcome,
            Err(error) => return Err(session.explain_overrun(error, content.size).await),
        };
        let need = match outcome {
            SealOutcome::Published(publication) => return Ok(publication),
            SealOutcome::Refused { code, message } => return Err(Error::Refused { code, message }),
            SealOutcome::Abandoned => return Err(abandoned_error()),
            SealOutcome::Need(need) => need,
        };
        if rounds == ROUNDS_MAX {
            return Err(copies_lost_error(
                "the cluster loses copies of chunks faster than they are sent again".to_owned(),
            ));
        }
        tracing::info!(
            upload = %session.upload,
            chunks = need.len(),
            "the seal needs copies that the cluster lost; sending the chunks again"
        );
        if resend_chunks(sending, chunks, &need, source).await? > 0 {
            rounds += 1;
            waiting_since = clock.now();
            if chunks.content() == Some(content) {
                continue;
            }
            if let Some(source) = source {
                // If a change of the source file caused the failure, report that change instead.
                growth::verify_source(sending, chunks, source).await?;
            }
            return Err(Error::protocol("resent chunks that differ from the originals"));
        }
        // The nodes with the copies may become reachable again.
        if clock.now().since(waiting_since) >= settings.limits.outcome_wait_max {
            return Err(copies_lost_error(format!(
                "{} of the chunks that were sent cannot be read from any node, and a stream cannot be read again",
                need.len()
            )));
        }
        session.router.waits.report(waiting_since, "seal", &"the nodes with some of the chunks are unreachable");
        clock.sleep(COPIES_AGAIN_AFTER).await;
    }
}

/// Resends those chunks in `need` whose bytes can still be read. Returns how many were stored.
async fn resend_chunks(
    sending: &ChunkSender,
    chunks: &mut StoredChunks,
    need: &[u32],
    source: Option<&Arc<SeekableSource>>,
) -> Result<usize, Error> {
    let session = &sending.session;
    let unknown = || Error::protocol("a request for chunks that the upload does not have");
    let (jobs, resend) = match source {
        Some(source) => {
            for index in need {
                sending.progress.roll_back_chunk(chunks.remove(*index).ok_or_else(unknown)?.length);
            }
            let kept = chunks.ends().into_keys().collect();
            // The file may have grown since the first plans were requested, so its last chunk may be longer.
            (queue::from_indices(source, session, need.iter().copied()), sending.with_new_plans(source.size(), kept))
        }
        None => {
            let missing: Option<Vec<AckedChunk>> = need.iter().map(|index| chunks.stored.get(index).cloned()).collect();
            let jobs = read_back::read_back(session, missing.ok_or_else(unknown)?, &sending.progress);
            (jobs, ChunkSender { known: Arc::default(), ..sending.clone() })
        }
    };
    resend.send_all(jobs, chunks).await
}

fn copies_lost_error(message: String) -> Error {
    let error = RpcError::new(Kind::Retry, ErrorCode::CopiesLost, message);
    Error::Call {
        call: "seal",
        source: Box::new(error.hint("`dbfs status` shows which nodes are missing; upload it again once they are back")),
    }
}

pub(super) fn abandoned_error() -> Error {
    Error::Refused {
        code: ErrorCode::Abandoned.into(),
        message: "the cluster abandoned the upload because it was idle for too long".to_owned(),
    }
}
