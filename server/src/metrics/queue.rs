//! Queues and other limited amounts: how much of each is in use.

use prometheus::Registry;

use super::table::{MetricTable, ReadGauge};

crate::metrics! {
    /// Queues and limited amounts, each with its label `queue`
    pub struct QueueMetrics {
        /// How much of a limited amount is in use: requests, connections or bytes.
        used: ReadGauge = "dbfs_queue_used",
        /// The limit of that amount.
        limit: ReadGauge = "dbfs_queue_limit",
    }
}

/// What is in use of a limited amount, and the limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Usage {
    pub used: u64,
    pub limit: u64,
}

/// Shows the limited amount `queue`, as `read` returns it.
/// Errors: it is registered already.
pub fn register_queue(
    registry: &Registry,
    queue: &str,
    read: impl Fn() -> Usage + Send + Sync + 'static,
) -> Result<(), prometheus::Error> {
    QueueMetrics::read_with(registry, &[("queue", queue)], move |metrics| {
        let Usage { used, limit } = read();
        metrics.used.set([], used as f64);
        metrics.limit.set([], limit as f64);
    })
}
