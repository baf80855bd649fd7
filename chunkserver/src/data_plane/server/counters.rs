//! Counters of the data plane. Read by the heartbeat (in-flight bytes), by `/metrics`, and by tests.

use common::error::Kind;
use prometheus::{IntCounter, IntCounterVec, IntGauge};

server::metrics! {
    /// Chunk bytes between clients, nodes and disks
    pub struct DataPlaneCounters {
        /// Payload received for storage.
        received_bytes: IntCounter = "dbfs_data_received_bytes_total",
        /// Payload forwarded to delegates.
        forwarded_bytes: IntCounter = "dbfs_data_forwarded_bytes_total",
        /// Payload sent to readers.
        sent_bytes: IntCounter = "dbfs_data_sent_bytes_total",
        /// Payload copied here from other nodes.
        copied_bytes: IntCounter = "dbfs_data_copied_bytes_total",
        /// Puts that ended with a receipt.
        puts: IntCounter = "dbfs_data_puts_total",
        /// Gets that were answered in full.
        gets: IntCounter = "dbfs_data_gets_total",
        /// Requests that failed, by kind.
        failures: IntCounterVec = "dbfs_data_failures_total" ["kind"],
        /// Connections closed because the peer was slow and waiting requests needed the memory.
        slow_peers_ended: IntCounter = "dbfs_data_slow_peers_ended_total",
        /// Memory reserved for puts in progress.
        in_flight_bytes: IntGauge = "dbfs_data_in_flight_bytes",
        /// Connections of clients and nodes.
        connections: IntGauge = "dbfs_data_connections",
    }
}

impl DataPlaneCounters {
    pub(crate) fn count_failure(&self, kind: Kind) {
        self.failures.with_label_values(&[&kind.to_string()]).inc();
    }
}
