//! Delivers the outcomes of versions to the calls that wait for them.

use std::collections::BTreeMap;

use common::ids::{UploadId, VersionId};
use parking_lot::Mutex;
use proto::registry::v1::PublishOutcome;
use tokio::sync::oneshot;

/// Resolves to the outcome, or to an error if the outcome will not be delivered.
pub(crate) type OutcomeReceiver = oneshot::Receiver<PublishOutcome>;

/// Waiters by version. Outcomes that were decided earlier are in the state machine's tables, not here.
#[derive(Default)]
pub(crate) struct OutcomeWaiters(Mutex<BTreeMap<VersionId, Vec<oneshot::Sender<PublishOutcome>>>>);

impl OutcomeWaiters {
    /// Resolves to the outcome of `version` once the names group has committed it. To miss no outcome, query the
    /// tables after this call, or make this call before the seal.
    pub(crate) fn wait(&self, version: VersionId) -> OutcomeReceiver {
        let (wake, woken) = oneshot::channel();
        let mut waiting = self.0.lock();
        let list = waiting.entry(version).or_default();
        list.retain(|sender| !sender.is_closed());
        list.push(wake);
        woken
    }

    /// Delivers an outcome to everyone who waits for it.
    pub(crate) fn notify(&self, outcome: &PublishOutcome) {
        let list = self.0.lock().remove(&version_of(outcome));
        for waiter in list.into_iter().flatten() {
            // Sending fails only if the waiter has stopped waiting.
            let _ = waiter.send(outcome.clone());
        }
    }

    /// Removes waiters that have stopped waiting.
    pub(crate) fn remove_cancelled(&self) {
        self.0.lock().retain(|_, list| {
            list.retain(|sender| !sender.is_closed());
            !list.is_empty()
        });
    }
}

/// The version that an outcome is about.
pub(super) fn version_of(outcome: &PublishOutcome) -> VersionId {
    UploadId::new(outcome.upload_id).version()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waiters_are_woken_once() {
        let outcomes = OutcomeWaiters::default();
        let outcome = PublishOutcome { upload_id: 1, published: true, ..PublishOutcome::default() };
        let version = version_of(&outcome);
        let (one, other) = (outcomes.wait(version), outcomes.wait(version));
        drop(outcomes.wait(VersionId::new(2)));
        outcomes.notify(&outcome);
        assert_eq!((one.await.unwrap(), other.await.unwrap()), (outcome.clone(), outcome));
        outcomes.remove_cancelled();
        assert!(outcomes.0.lock().is_empty());
    }
}
