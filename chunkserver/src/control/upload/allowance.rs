//! Lets the leader pace a read that runs on another node, so that one limit covers the whole cluster.
use tokio::sync::watch;

/// The bytes that one pull has received from other clusters, and those that the leader has admitted.
#[derive(Default)]
pub(crate) struct Allowance(watch::Sender<Balance>);

#[derive(Default)]
struct Balance {
    received_bytes: u64,
    /// `None` means no limit.
    admitted_bytes: Option<u64>,
}

impl Balance {
    fn is_exceeded(&self) -> bool {
        self.admitted_bytes.is_some_and(|admitted| self.received_bytes > admitted)
    }
}

impl Allowance {
    /// Counts `bytes`, and waits until the leader has admitted them.
    pub(super) async fn consume(&self, bytes: u64) {
        self.0.send_modify(|balance| balance.received_bytes += bytes);
        let mut balance = self.0.subscribe();
        drop(balance.wait_for(|balance| !balance.is_exceeded()).await);
    }

    /// Sets the total that the pull may have received when it continues.
    pub(crate) fn admit(&self, bytes: Option<u64>) {
        self.0.send_modify(|balance| balance.admitted_bytes = bytes);
    }

    pub(crate) fn received_bytes(&self) -> u64 {
        self.0.borrow().received_bytes
    }

    pub(crate) async fn wait_until_exceeded(&self) {
        let mut balance = self.0.subscribe();
        drop(balance.wait_for(Balance::is_exceeded).await);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn read_pauses_until_its_bytes_are_admitted() {
        let allowance = Allowance::default();
        assert!(allowance.consume(10).now_or_never().is_some(), "no limit");
        allowance.admit(Some(10));
        assert!(allowance.wait_until_exceeded().now_or_never().is_none());
        let mut reading = pin!(allowance.consume(5));
        assert!(reading.as_mut().now_or_never().is_none());
        assert!(allowance.wait_until_exceeded().now_or_never().is_some());
        allowance.admit(Some(allowance.received_bytes()));
        assert!(reading.now_or_never().is_some());
    }
}
