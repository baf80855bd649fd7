//! The connection reader's side of a put. It forwards blocks as they arrive, and completes the put after the last
//! block.
//!
//! Invariant: dropping a [`PutReceiver`] cancels the put. A task that waits for blocks then finds its inbox closed.

use common::task;
use common::time::Instant;
use proto::bulk::frame::RequestNumber;
use proto::bulk::message::{Failure, PutEnd};
use proto::load::LoadKey;
use tokio::sync::mpsc;
use tracing::Instrument;

use super::admitted_put::AdmittedPut;
use super::blocks::{Blocks, Part};
use super::local_replica::unless_disk_stalls;
use super::{PutError, report, small, stream};
use crate::data_plane::server::{DataPlane, ReservedBuffer, ResponseWriter, WeakBufferReservation, failure};

pub(crate) enum PutReceiver {
    /// A task takes the blocks as they arrive.
    Streamed { window: WeakBufferReservation, inbox: mpsc::Sender<Part>, load_key: LoadKey },
    /// The whole chunk arrives in one frame. The task starts once the chunk has arrived.
    Small(Box<SmallPutReceiver>),
}

/// A small put, with its blocks once they have arrived.
pub(crate) struct SmallPutReceiver {
    admitted: AdmittedPut,
    length: usize,
    blocks: Option<Blocks>,
    /// The deadline of the put.
    due: Instant,
}

impl AdmittedPut {
    pub(crate) fn start(self, plane: &DataPlane, request: RequestNumber, responses: &ResponseWriter) -> PutReceiver {
        if let Some(length) = self.small_length() {
            return PutReceiver::Small(Box::new(SmallPutReceiver {
                due: plane.clock().now() + self.transfer_timeout(plane),
                admitted: self,
                length,
                blocks: None,
            }));
        }
        // The inbox has room for all of the put's buffers, so that the connection's reader never waits for this task.
        let (inbox, parts) = mpsc::channel(plane.settings().put_buffers_max as usize + 1);
        let window = self.window.downgrade();
        let load_key = self.grant.charged_key();
        let (plane, responses) = (plane.clone(), responses.clone());
        let span = self.span();
        let receiving = async move {
            let limit = self.transfer_timeout(&plane);
            let running = Box::pin(stream::run(&plane, &self, parts, responses.request_progress()));
            let outcome = plane.clock().timeout(limit, unless_disk_stalls(&plane, &self, running)).await;
            let outcome = outcome.unwrap_or_else(|| {
                let message = format!("the put took longer than {limit:?}");
                Err(PutError::Failed(failure::too_slow(plane.me(), message)))
            });
            report(&plane, &responses, request, outcome).await;
        };
        task::spawn(receiving.instrument(span));
        PutReceiver::Streamed { window, inbox, load_key }
    }
}

impl PutReceiver {
    pub(crate) fn load_key(&self) -> LoadKey {
        match self {
            PutReceiver::Streamed { load_key, .. } => *load_key,
            PutReceiver::Small(gathered) => gathered.admitted.grant.charged_key(),
        }
    }

    /// Whether the task has ended, so that no further block is expected.
    pub(crate) fn is_over(&self) -> bool {
        matches!(self, PutReceiver::Streamed { inbox, .. } if inbox.is_closed())
    }

    /// Whether the deadline for the blocks has passed at `now`. The task of a streamed put enforces its own time limit.
    pub(crate) fn is_overdue(&self, now: Instant) -> bool {
        matches!(self, PutReceiver::Small(gathered) if now >= gathered.due)
    }

    /// Returns a buffer for the next blocks. Waits until earlier blocks are stored and forwarded. Returns `None` if the
    /// put has ended.
    pub(crate) async fn buffer(&self, plane: &DataPlane) -> Result<Option<ReservedBuffer>, Failure> {
        match self {
            PutReceiver::Streamed { window, inbox, .. } => Ok(tokio::select! {
                biased;
                () = inbox.closed() => None,
                buffer = window.take() => buffer,
            }),
            PutReceiver::Small(gathered) if gathered.blocks.is_some() => {
                Err(failure::malformed(plane.me(), "a small chunk must arrive in one frame"))
            }
            PutReceiver::Small(gathered) => Ok(Some(gathered.admitted.window.take().await)),
        }
    }

    pub(crate) async fn push_blocks(&mut self, blocks: Blocks) {
        match self {
            // An error means that the put has ended; its task has reported why.
            PutReceiver::Streamed { inbox, .. } => drop(inbox.send(Part::Blocks(blocks)).await),
            PutReceiver::Small(gathered) => gathered.blocks = Some(blocks),
        }
    }

    /// Completes the put after its last block.
    pub(crate) async fn end(
        self,
        end: PutEnd,
        plane: &DataPlane,
        request: RequestNumber,
        responses: &ResponseWriter,
    ) -> Result<(), Failure> {
        match self {
            PutReceiver::Streamed { inbox, .. } => {
                // An error means that the put has ended. Its task has reported why.
                let _ = inbox.send(Part::End(end)).await;
                Ok(())
            }
            PutReceiver::Small(gathered) => {
                let SmallPutReceiver { admitted, length, blocks, due: _ } = *gathered;
                let whole = blocks.filter(|blocks| {
                    blocks.first_block == 0 && blocks.data.len() == length && end.length == length as u64
                });
                let wrong = "the length of a small chunk differs from its hint";
                let blocks = whole.ok_or_else(|| failure::malformed(plane.me(), wrong))?;
                let (plane, responses) = (plane.clone(), responses.clone());
                let span = admitted.span();
                let storing = async move {
                    let running = small::run(&plane, &admitted, blocks, end, responses.request_progress());
                    let outcome = unless_disk_stalls(&plane, &admitted, Box::pin(running)).await;
                    report(&plane, &responses, request, outcome.map_err(PutError::Failed)).await;
                };
                task::spawn(storing.instrument(span));
                Ok(())
            }
        }
    }
}
