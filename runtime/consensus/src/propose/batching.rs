//! Batches the commands of many callers into few log entries.
//!
//! While an entry is in flight, the commands for the next one accumulate. A single caller therefore never waits, and
//! batches grow with the load. Each command gets its own outcome.

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use common::ids::Epoch;
use common::task;
use prost::bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, RwLock, Semaphore, mpsc, oneshot};

use crate::engine::{ApplyResult, Outcome};
use crate::error::Error;
use crate::propose::log_proposer::{LogProposer, PendingEntry};
use crate::schema::{self, Command, Commands, Kind};
use crate::settings::Limits;

/// A command that waits for its log entry.
pub(crate) struct Proposal<R> {
    pub(crate) epoch: Option<Epoch>,
    pub(crate) body: Bytes,
    pub(crate) reply: oneshot::Sender<Result<R, Error>>,
}

/// Delays the next entry while a caller queues several commands, like plugging in Linux's block layer. Otherwise the
/// first command would be sent alone, and the others would wait for its round trip. Clones share one plug.
#[derive(Clone, Default)]
pub(crate) struct Plug(Arc<RwLock<()>>);

impl Plug {
    /// Runs the future `proposing`, and holds the plug until that future first yields.
    pub(crate) async fn hold_during<F: Future>(&self, proposing: F) -> F::Output {
        let mut proposing = pin!(proposing);
        // `try_read` fails if an entry is already waiting for the plug. This caller then runs without the plug, so that
        // a stream of callers cannot delay the entry forever.
        let plugged = self.0.try_read();
        let first = futures::poll!(&mut proposing);
        drop(plugged);
        match first {
            Poll::Ready(output) => output,
            Poll::Pending => proposing.await,
        }
    }

    async fn wait_released(&self) {
        drop(self.0.write().await);
    }
}

/// Runs until all senders of proposals are dropped.
pub(crate) async fn run<R: Send + 'static>(
    mut waiting: mpsc::Receiver<Proposal<R>>,
    plug: Plug,
    proposer: LogProposer,
    limits: Limits,
) {
    let slots = Arc::new(Semaphore::new(limits.entries_in_flight_max));
    while let Some(first) = waiting.recv().await {
        let Ok(slot) = Arc::clone(&slots).acquire_owned().await else {
            return;
        };
        plug.wait_released().await;
        submit(gather(first, &mut waiting, &limits), slot, &proposer).await;
    }
}

fn gather<R>(first: Proposal<R>, waiting: &mut mpsc::Receiver<Proposal<R>>, limits: &Limits) -> Vec<Proposal<R>> {
    let mut bytes = first.body.len();
    let mut batch = vec![first];
    while batch.len() < limits.commands_per_entry_max
        && bytes < limits.entry_bytes_max
        && let Ok(next) = waiting.try_recv()
    {
        bytes += next.body.len();
        batch.push(next);
    }
    batch
}

async fn submit<R: Send + 'static>(batch: Vec<Proposal<R>>, slot: OwnedSemaphorePermit, proposer: &LogProposer) {
    let (replies, commands): (Vec<_>, Vec<_>) = batch
        .into_iter()
        .map(|proposal| {
            let command = Command { epoch: proposal.epoch.map(Epoch::get), body: proposal.body };
            ((proposal.epoch, proposal.reply), command)
        })
        .unzip();
    match append_commands(proposer, commands).await {
        Ok(pending) => {
            let proposer = proposer.clone();
            task::spawn(async move {
                let outcome = proposer.outcome(pending).await;
                drop(slot);
                send_replies(replies, outcome);
            });
        }
        Err(error) => send_replies(replies, Err(error)),
    }
}

async fn append_commands(proposer: &LogProposer, commands: Vec<Command>) -> Result<PendingEntry, Error> {
    let leading = proposer.leadership()?;
    let stamp = proposer.member_view.timekeeper.stamp();
    let payload = schema::encode_entry(stamp, Kind::Commands(Commands { commands }));
    proposer.append(leading.term, payload).await
}

type Replies<R> = Vec<(Option<Epoch>, oneshot::Sender<Result<R, Error>>)>;

/// Sends each caller its outcome. Callers that dropped their future are ignored.
fn send_replies<R: Send + 'static>(replies: Replies<R>, outcome: Result<ApplyResult, Error>) {
    let outcomes = outcome.and_then(|applied| match applied {
        ApplyResult::Commands(outcomes) => outcomes.downcast::<Vec<Outcome<R>>>().map_err(|_| Error::OutcomeUnknown),
        _ => Err(Error::OutcomeUnknown),
    });
    match outcomes {
        Ok(outcomes) => {
            for ((asked, reply), outcome) in replies.into_iter().zip(*outcomes) {
                let _ = reply.send(match outcome {
                    Outcome::Applied(answer) => Ok(answer),
                    Outcome::Stale => Err(Error::Stale { asked: asked.unwrap_or_default() }),
                });
            }
        }
        Err(error) => {
            for (_, reply) in replies {
                let _ = reply.send(Err(error.clone()));
            }
        }
    }
}
