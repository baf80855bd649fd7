//! A signal that tells every task of a process, or of a part of it, to stop.

use tokio_util::sync::CancellationToken;

/// A cloneable handle: any holder can trigger the signal, and all holders see it. Triggering a parent triggers its
/// children, not the reverse.
#[derive(Clone, Debug, Default)]
pub struct Shutdown(CancellationToken);

impl Shutdown {
    /// A signal that is not triggered.
    pub fn new() -> Self {
        Self::default()
    }

    /// A child signal, which is also triggered when this one is.
    pub fn child(&self) -> Self {
        Self(self.0.child_token())
    }

    /// Triggers the signal. Repeating it has no effect.
    pub fn trigger(&self) {
        self.0.cancel();
    }

    /// Whether the signal was triggered.
    pub fn is_triggered(&self) -> bool {
        self.0.is_cancelled()
    }

    /// Waits until the signal is triggered.
    pub async fn triggered(&self) {
        self.0.cancelled().await;
    }

    /// Runs `work` to its end. If the signal is triggered first, drops `work` and returns `None`.
    pub async fn guard<F: Future>(&self, work: F) -> Option<F::Output> {
        self.0.run_until_cancelled(work).await
    }
}
