//! Fetches the pieces that [`super::runs`] chooses in the background, and answers reads from them.
//!
//! Invariant (P10): every piece holds permits of the client's read-ahead budget for as long as its bytes exist. Reading
//! ahead affects only speed: a read fetches whatever no piece supplies, and so reports only its own errors.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use common::task;
use common::time::Clock;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::task::AbortOnDropHandle;

use super::ranges::RangeReader;
use super::runs::{Bounds, IDLE_PERIOD, OverlappingPieces, Piece, Runs};
use crate::buffer::FRAME_BYTES;
use crate::download::range::Extent;
use crate::error::Error;

/// Clones share the runs. Dropping the last clone cancels the fetches.
#[derive(Clone, Default)]
pub(super) struct ReadAhead(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    runs: Runs<Fetch>,
    /// Whether [`drop_idle_runs`] is running.
    is_watched: bool,
}

/// Resolves to `None` if the fetch failed.
type Fetch = Shared<BoxFuture<'static, Option<Arc<Fetched>>>>;

struct Fetched {
    frames: Vec<Bytes>,
    _permit: OwnedSemaphorePermit,
}

impl ReadAhead {
    /// Returns the bytes of `extent`, which must lie within the file.
    pub(super) async fn read(&self, ranges: &Arc<RangeReader>, extent: Extent) -> Result<Vec<Bytes>, Error> {
        let version = ranges.version();
        let is_inline = version.content.is_some() && version.part.is_none();
        if is_inline || version.entry.is_lost() || extent.length() == 0 {
            return ranges.read(extent).await;
        }
        let mut frames = Vec::new();
        let mut left = extent;
        let OverlappingPieces { pieces, in_use: _in_use } = self.record_read(ranges, extent);
        for Piece { extent: held, fetch, .. } in pieces {
            // The piece may have been started just now, so fetch the bytes before it meanwhile.
            if left.start < held.start {
                frames.extend(ranges.read(Extent { start: left.start, end: held.start }).await?);
                left.start = held.start;
            }
            let Some((fetched, wanted)) = fetch.await.zip(left.within(held.start, held.end)) else { continue };
            frames.extend(wanted.slice(&fetched.frames));
            left.start = held.start + wanted.end;
        }
        if left.length() > 0 {
            frames.extend(ranges.read(left).await?);
        }
        Ok(frames)
    }

    fn record_read(&self, ranges: &Arc<RangeReader>, read: Extent) -> OverlappingPieces<Fetch> {
        let version = ranges.version();
        let settings = &version.router.settings;
        let clock = &settings.seams.clock;
        let bounds = Bounds {
            file_bytes: version.entry.size().get(),
            window_bytes_max: settings.limits.download_window_bytes_max.get(),
        };
        let mut state = self.0.lock();
        let supply = state.runs.record(read, bounds, clock.now(), |extent| start_fetch(ranges, extent));
        if !state.is_watched && state.runs.has_pieces() {
            state.is_watched = true;
            task::spawn(drop_idle_runs(Arc::downgrade(&self.0), clock.clone()));
        }
        supply
    }
}

/// Returns `None` if the budget has no room.
fn start_fetch(ranges: &Arc<RangeReader>, extent: Extent) -> Option<Fetch> {
    let buffers = u32::try_from(extent.length().div_ceil(FRAME_BYTES as u64)).ok()?;
    let permit = Arc::clone(&ranges.version().router.read_ahead_buffers).try_acquire_many_owned(buffers).ok()?;
    let ranges = Arc::clone(ranges);
    let task = task::spawn(async move {
        let frames = ranges.read(extent).await.inspect_err(|error| tracing::debug!(%error, "cannot read ahead"));
        Some(Arc::new(Fetched { frames: frames.ok()?, _permit: permit }))
    });
    Some(AbortOnDropHandle::new(task).map(|joined| joined.ok().flatten()).boxed().shared())
}

/// Returns the pieces of an idle reader to the budget. Ends when no piece is left.
async fn drop_idle_runs(state: Weak<Mutex<State>>, clock: Clock) {
    loop {
        clock.sleep(IDLE_PERIOD).await;
        let Some(state) = state.upgrade() else { return };
        let mut state = state.lock();
        state.runs.drop_idle(clock.now());
        state.is_watched = state.runs.has_pieces();
        if !state.is_watched {
            return;
        }
    }
}
