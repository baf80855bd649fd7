//! Orders the copies of one key. They are published in sequence, because each names the previous one as its position.
//!
//! Invariant: a copy takes its slot and its memory only after the previous one has, so no holder waits for a task that
//! still needs them. Only a few copies of a key hold any, so a long history does not delay the following keys.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, ready};
use proto::objects::v1::origin::Position;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::error::Error;

const COPIES_PER_KEY_MAX: usize = 8;

/// Gives `None` if the previous copy has ended the run.
type Signal<T> = Shared<BoxFuture<'static, Option<T>>>;

/// The place of a copy in its sequence.
pub(super) struct Turn {
    slots_of_key: Arc<Semaphore>,
    may_start: Signal<()>,
    position: Signal<Position>,
}

/// The signals to the next copy. They have no receiver after the oldest version.
pub(super) struct Successor {
    pub(super) may_start: oneshot::Sender<()>,
    pub(super) position: oneshot::Sender<Position>,
}

impl Turn {
    pub(super) fn first(position: Position) -> Self {
        Self {
            slots_of_key: Arc::new(Semaphore::new(COPIES_PER_KEY_MAX)),
            may_start: ready(Some(())).boxed().shared(),
            position: ready(Some(position)).boxed().shared(),
        }
    }

    pub(super) fn add_successor(&self) -> (Successor, Self) {
        let (may_start, start_received) = oneshot::channel();
        let (position, position_received) = oneshot::channel();
        let next = Self {
            slots_of_key: Arc::clone(&self.slots_of_key),
            may_start: start_received.map(Result::ok).boxed().shared(),
            position: position_received.map(Result::ok).boxed().shared(),
        };
        (Successor { may_start, position }, next)
    }

    pub(super) async fn start(&self) -> Result<OwnedSemaphorePermit, Error> {
        self.may_start.clone().await.ok_or(Error::Cancelled)?;
        Arc::clone(&self.slots_of_key).acquire_owned().await.map_err(|_| Error::Cancelled)
    }

    /// Waits until the previous copy has ended.
    pub(super) async fn position(&self) -> Result<Position, Error> {
        self.position.clone().await.ok_or(Error::Cancelled)
    }
}
