//! Gateway metrics.

use prometheus::{HistogramVec, IntCounter, IntCounterVec, IntGauge};
use server::metrics::{Section, section};

/// The metric tables of this crate.
pub fn sections() -> Vec<Section> {
    vec![section::<Metrics>()]
}

server::metrics! {
    /// Gateways
    pub(crate) struct Metrics {
        /// HTTP requests answered, by route and status code.
        requests: IntCounterVec = "dbfs_gateway_requests_total" ["route", "status"],
        /// S3 requests answered, by operation and status code.
        s3_requests: IntCounterVec = "dbfs_gateway_s3_requests_total" ["operation", "status"],
        /// Time until the headers of an HTTP response, including any upload. `kind` is `read` or `write`.
        request_seconds: HistogramVec = "dbfs_gateway_request_seconds" ["route", "kind"],
        /// Time until the result of an S3 request, including an upload but not a download.
        s3_request_seconds: HistogramVec = "dbfs_gateway_s3_request_seconds" ["operation"],
        /// HTTP requests in progress, including downloads.
        requests_active: IntGauge = "dbfs_gateway_requests_active",
        /// Bytes of request bodies.
        received_bytes: IntCounter = "dbfs_gateway_received_bytes_total",
        /// Bytes of downloads.
        sent_bytes: IntCounter = "dbfs_gateway_sent_bytes_total",
        /// Memory that transfers have reserved.
        memory_bytes: IntGauge = "dbfs_gateway_memory_reserved_bytes",
        /// Transfers that wait for memory.
        transfers_waiting: IntGauge = "dbfs_gateway_transfers_waiting",
        /// Uploads that left a failed cluster. Each started again in another cluster, or was answered with status 503.
        failovers: IntCounter = "dbfs_gateway_failovers_total",
        /// Lines that the access log lacks, because its output was too slow or failed.
        access_log_dropped_lines: IntCounter = "dbfs_gateway_access_log_dropped_lines_total",
        /// Anonymous reads, by the request limit that refused them: `none`, `total` or `address`.
        anonymous_requests: IntCounterVec = "dbfs_gateway_anonymous_requests_total" ["limit"],
        /// Anonymous requests in progress.
        anonymous_active: IntGauge = "dbfs_gateway_anonymous_requests_active",
        /// Memory that anonymous requests have reserved.
        anonymous_memory_bytes: IntGauge = "dbfs_gateway_anonymous_memory_reserved_bytes",
        /// Anonymous requests that wait for memory.
        anonymous_waiting: IntGauge = "dbfs_gateway_anonymous_requests_waiting",
        /// 1 if the supernodes acknowledged the last heartbeat.
        registered: IntGauge = "dbfs_gateway_registered",
    }
}

/// Adds an amount to a gauge until this guard is dropped.
pub(crate) struct GaugeGuard(IntGauge, i64);

impl GaugeGuard {
    pub(crate) fn new(gauge: &IntGauge, amount: i64) -> Self {
        gauge.add(amount);
        Self(gauge.clone(), amount)
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.sub(self.1);
    }
}
