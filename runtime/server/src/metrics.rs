//! The metrics common to supernodes and chunkservers: requests, background loops, connections, queues and Raft. Read
//! [`table`] first: it shows how metrics are declared.
//!
//! `call` is the name of an RPC, `outcome` is `ok` or the kind of an error. The binary adds the labels `cluster` and
//! `node` to each series that lacks them ([`crate::seams::Seams`]).

mod process_usage;
mod queue;
mod table;

use std::sync::Arc;
use std::time::Duration;

use crate::slots::ConnectionCounts;
use common::error::Kind;
use common::time::WallTime;
use parking_lot::Mutex;
pub use prometheus::Error as PrometheusError;
pub use prometheus::core::Collector;
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry};
use proto::load::Amounts;

pub(crate) use process_usage::register_process_usage;
pub use queue::{QueueMetrics, Usage, register_queue};
pub use table::{Description, Metric, MetricTable, ReadCounter, ReadGauge, Reading, Section, label, section};

/// The tables of this crate.
pub fn sections() -> Vec<Section> {
    vec![
        section::<ProcessMetrics>(),
        section::<RequestMetrics>(),
        section::<QueueMetrics>(),
        section::<ConnectionMetrics>(),
        section::<LoopMetrics>(),
        section::<CertificateMetrics>(),
        section::<PublicCertificateMetrics>(),
    ]
}

crate::metrics! {
    /// Processes
    pub struct ProcessMetrics {
        /// 1, with the version of the program.
        build: ReadGauge = "dbfs_build_info" ["version"],
        /// The clock of the machine, in seconds since 1970.
        time: ReadGauge = "dbfs_time_seconds",
        /// 1 once the process serves requests, as `/readyz` answers.
        ready: ReadGauge = "dbfs_ready",
        /// 1 while the process's Raft group has a quorum, as `/quorumz` answers.
        quorum: ReadGauge = "dbfs_quorum",
    }
}

crate::metrics! {
    /// Requests
    pub struct RequestMetrics {
        /// Requests answered, by call and outcome.
        answered: IntCounterVec = "dbfs_requests_total" ["call", "outcome"],
        /// Requests being handled or waiting for admission.
        in_progress: IntGaugeVec = "dbfs_requests_in_progress" ["call"],
        /// Time to answer a request, including the wait for admission.
        seconds: HistogramVec = "dbfs_request_seconds" ["call"],
        /// Time that requests wait for admission.
        wait_seconds: Histogram = "dbfs_request_wait_seconds",
        /// Bytes of requests.
        received_bytes: IntCounterVec = "dbfs_request_bytes_total" ["call"],
        /// Bytes of replies.
        sent_bytes: IntCounterVec = "dbfs_reply_bytes_total" ["call"],
        /// Requests of clients on all ports, as `dbfs top` counts them.
        client_requests: IntCounter = "dbfs_client_requests_total",
        /// Bytes sent to clients: chunk data and replies. Traffic between servers does not count.
        client_read_bytes: IntCounter = "dbfs_client_read_bytes_total",
        /// Bytes received from clients: chunk data and requests. Traffic between servers does not count.
        client_written_bytes: IntCounter = "dbfs_client_written_bytes_total",
    }
}

/// A guard that counts a request as in progress until the guard is dropped.
#[derive(Debug)]
pub(crate) struct InProgress(IntGauge);

impl Drop for InProgress {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl RequestMetrics {
    pub(crate) fn record_request(&self, call: &str, bytes: usize) -> InProgress {
        self.received_bytes.with_label_values(&[call]).inc_by(bytes as u64);
        let in_progress = self.in_progress.with_label_values(&[call]);
        in_progress.inc();
        InProgress(in_progress)
    }

    /// Counts the answer to a request: its size in bytes or the kind of its error, and the time that it took.
    pub(crate) fn record_reply(&self, call: &str, outcome: Result<usize, Kind>, took: Duration) {
        let word = outcome_label(outcome.err());
        self.answered.with_label_values(&[call, &word]).inc();
        self.sent_bytes.with_label_values(&[call]).inc_by(outcome.unwrap_or(0) as u64);
        self.seconds.with_label_values(&[call]).observe(took.as_secs_f64());
    }

    pub(crate) fn record_load(&self, amounts: Amounts) {
        self.client_requests.inc_by(amounts.requests);
        self.client_read_bytes.inc_by(amounts.read_bytes);
        self.client_written_bytes.inc_by(amounts.written_bytes);
    }
}

crate::metrics! {
    /// Background loops
    pub struct LoopMetrics {
        /// Steps of the background loops, by loop and outcome.
        steps: IntCounterVec = "dbfs_loop_steps_total" ["loop", "outcome"],
        /// When a step of the loop last succeeded, in seconds since 1970.
        success: IntGaugeVec = "dbfs_loop_success_timestamp_seconds" ["loop"],
    }
}

impl LoopMetrics {
    pub(crate) fn record_step(&self, name: &str, failure: Option<Kind>, now: WallTime) {
        self.steps.with_label_values(&[name, &outcome_label(failure)]).inc();
        if failure.is_none() {
            let seconds = i64::try_from(now.as_millis() / 1000).unwrap_or(i64::MAX);
            self.success.with_label_values(&[name]).set(seconds);
        }
    }
}

crate::metrics! {
    /// Connections, by the label `listener`
    pub struct ConnectionMetrics {
        /// Open connections of a listener, by kind. The listener `relay` has those forwarded to another member.
        open: ReadGauge = "dbfs_connections" ["kind"],
        /// Connections evicted to make room for others.
        evicted: ReadCounter = "dbfs_connections_evicted_total",
        /// Memory used by requests in progress and by replies that the peer has not read yet.
        held_bytes: ReadGauge = "dbfs_message_held_bytes",
        /// Refused handshakes and requests, by reason.
        refused: ReadCounter = "dbfs_refused_total" ["reason"],
    }
}

/// Registers the connection metrics of `listener`. Fails if they are already registered.
pub fn register_connections(
    registry: &Registry,
    listener: &str,
    counts: &ConnectionCounts,
) -> Result<(), PrometheusError> {
    let counts = counts.clone();
    ConnectionMetrics::read_with(registry, &[("listener", listener)], move |metrics| {
        for (kind, count) in counts.open() {
            metrics.open.set([kind], count as f64);
        }
        metrics.evicted.set([], counts.evicted() as f64);
        metrics.held_bytes.set([], counts.held_bytes() as f64);
        for (reason, count) in counts.refused() {
            metrics.refused.set([reason], count as f64);
        }
    })
}

crate::metrics! {
    /// Certificates
    pub struct CertificateMetrics {
        /// When the certificate of the process expires, in seconds since 1970.
        expires: ReadGauge = "dbfs_certificate_expiry_timestamp_seconds",
        /// Failed attempts to load a changed identity. The process keeps its previous identity.
        failures: ReadCounter = "dbfs_certificate_reload_failures_total",
    }
}

crate::metrics! {
    /// Certificates for browsers, S3 and Redis clients
    pub struct PublicCertificateMetrics {
        /// When the certificate that these clients see expires, in seconds since 1970.
        expires: ReadGauge = "dbfs_public_certificate_expiry_timestamp_seconds",
    }
}

/// The state of the certificate that this process uses.
#[derive(Clone, Debug, Default)]
pub struct CertificateState {
    pub expires: Option<WallTime>,
    /// The number of failed reloads.
    pub failures: u64,
}

/// Registers the metrics for this process's certificate: its expiry time and failed reloads.
pub fn register_certificate(registry: &Registry, state: Arc<Mutex<CertificateState>>) -> Result<(), PrometheusError> {
    CertificateMetrics::read_with(registry, &[], move |metrics| {
        let CertificateState { expires, failures } = state.lock().clone();
        if let Some(expires) = expires {
            metrics.expires.set([], expires.as_millis() as f64 / 1000.0);
        }
        metrics.failures.set([], failures as f64);
    })
}

fn outcome_label(failure: Option<Kind>) -> String {
    failure.map_or_else(|| "ok".to_owned(), |kind| kind.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(registry: &Registry) -> String {
        prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap()
    }

    #[test]
    fn requests_are_counted_by_outcome() {
        let registry = Registry::new();
        let metrics = RequestMetrics::create(&[]).unwrap();
        metrics.register(&registry).unwrap();
        let first = metrics.record_request("Stat", 10);
        metrics.record_reply("Stat", Ok(30), Duration::from_millis(3));
        drop(first);
        let _second = metrics.record_request("Stat", 10);
        metrics.record_reply("Stat", Err(Kind::NotFound), Duration::from_millis(1));
        let text = text(&registry);
        for line in [
            "dbfs_requests_total{call=\"Stat\",outcome=\"ok\"} 1",
            "dbfs_requests_total{call=\"Stat\",outcome=\"NotFound\"} 1",
            "dbfs_requests_in_progress{call=\"Stat\"} 1",
            "dbfs_request_bytes_total{call=\"Stat\"} 20",
            "dbfs_reply_bytes_total{call=\"Stat\"} 30",
            "dbfs_request_seconds_count{call=\"Stat\"} 2",
        ] {
            assert!(text.contains(line), "{line} in {text}");
        }
        assert!(metrics.register(&registry).is_err());
    }

    #[test]
    fn queue_gauges_show_the_value_at_scrape_time() {
        let registry = Registry::new();
        let used = std::sync::Arc::new(std::sync::atomic::AtomicU64::new(1));
        let now = std::sync::Arc::clone(&used);
        let read = move || Usage { used: now.load(std::sync::atomic::Ordering::SeqCst), limit: 5 };
        register_queue(&registry, "a", read.clone()).unwrap();
        register_queue(&registry, "b", read.clone()).unwrap();
        assert!(register_queue(&registry, "a", read).is_err());
        for number in [1, 3] {
            used.store(number, std::sync::atomic::Ordering::SeqCst);
            let text = text(&registry);
            let lines: Vec<&str> = text.lines().filter(|line| line.contains("queue_used{")).collect();
            let expected = ["a", "b"].map(|name| format!("dbfs_queue_used{{queue=\"{name}\"}} {number}"));
            assert_eq!(lines, expected);
        }
    }
}
