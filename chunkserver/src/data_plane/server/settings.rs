//! The `data_plane` section of the configuration.

use std::time::Duration;

use common::units::{ByteCount, Span};
use serde::{Deserialize, Serialize};
use server::slots::ConnectionLimits;

common::settings! {
    /// Limits and deadlines of the data plane (P10).
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct DataPlaneSettings {
        /// Connections that have presented neither a valid grant nor a node's certificate, including those in their
        /// handshake. At the limit, each new connection evicts an existing one from the address with the most
        /// connections. Silent connections are evicted first.
        pub unauthenticated_connections_max: u32 = 256,
        /// Connections that have presented a valid grant. At the limit, the user with the most connections loses one,
        /// to make room for another user. Other new connections are refused as busy.
        pub client_connections_max: u32 = 512,
        /// Connections from other nodes of the cluster, limited separately, so that many clients cannot block traffic
        /// between nodes.
        pub peer_connections_max: u32 = 256,
        /// Time limit for TLS and hello together.
        pub handshake_timeout: Span = Span::seconds(5),
        /// A connection without a request is closed after this time.
        pub idle_timeout: Span = Span::seconds(90),
        /// A connection is closed if no byte moves for this time while blocks are due or a response waits to be sent.
        pub progress_timeout: Span = Span::seconds(30),
        /// How often a node reports to its client that payload arrives, or that a request waits for its turn.
        pub progress_period: Span = Span::seconds(1),
        /// A put or a get may take this time, plus the time that its bytes need at `bytes_per_second_min`.
        pub transfer_grace: Span = Span::seconds(60),
        /// A put or a get with a lower average rate is ended, because it holds memory that others need.
        pub bytes_per_second_min: ByteCount = ByteCount::new(2 << 10),
        /// Time limit for one disk operation of a put, and for the time from its last byte to the receipt. The put
        /// fails if a disk takes longer.
        pub finish_timeout: Span = Span::seconds(15),
        /// Requests in progress on one connection.
        pub requests_per_connection_max: u32 = 512,
        /// How long a connection accepts new requests. The peer then reconnects with its current certificates.
        pub connection_age_max: Span = Span::seconds(3600),
        /// Memory for bytes that are being received: half for clients, half for other nodes, so that two nodes that
        /// forward to each other cannot deadlock.
        pub write_in_flight_bytes_max: ByteCount = ByteCount::mib(128),
        /// Buffers of 1 MiB that one large put may hold.
        pub put_buffers_max: u32 = 3,
        /// The percentage of the memory for puts, of the concurrent gets and of the client connections that one
        /// principal may use.
        pub principal_share_percent: u32 = 75,
        /// How long a put or a get waits for its turn before it is refused as busy. Its client gets PROGRESS frames
        /// meanwhile.
        pub admission_wait_max: Span = Span::seconds(30),
        /// How long a client that was refused as busy should wait before it retries.
        pub busy_retry_after: Span = Span::millis(200),
        /// Gets in progress; further ones wait for their turn.
        pub gets_in_flight_max: u32 = 128,
        /// Connections from this node to other nodes of its cluster.
        pub delegate_connections_max: u32 = 128,
        /// A file's repeatedly read chunks are hot if this node serves them at this total rate or higher, and far more
        /// often than its other chunks. A hot chunk gets two extra copies. Each request counts as an additional
        /// 256 KiB. 0 disables hot chunks.
        pub hot_bytes_per_second_min: ByteCount = ByteCount::mib(32),
        /// Memory for the bytes of hot chunks. 0: they are read from the page cache like all others.
        pub hot_cache_bytes_max: ByteCount = ByteCount::mib(128),
    }
}

impl DataPlaneSettings {
    /// Time limit for a put or a get of `bytes`.
    pub(crate) fn transfer_timeout(&self, bytes: u64) -> Duration {
        let rate = self.bytes_per_second_min.get().max(1);
        self.transfer_grace.get() + Duration::from_millis(bytes.saturating_mul(1000) / rate)
    }

    pub(super) fn connection_limits(&self) -> ConnectionLimits {
        ConnectionLimits {
            unauthenticated_max: self.unauthenticated_connections_max as usize,
            principals_max: self.client_connections_max as usize,
            principal_share_percent: self.principal_share_percent,
            members_max: self.peer_connections_max as usize,
            // Puts and gets reserve their memory (`admission.rs`).
            held_bytes_max: 0,
        }
    }

    /// Checks the rules that the types do not express.
    /// Errors: the first invalid key, and the rule for its value.
    pub fn validate(&self) -> Result<(), (&'static str, &'static str)> {
        let counts = [
            ("unauthenticated_connections_max", self.unauthenticated_connections_max),
            ("client_connections_max", self.client_connections_max),
            ("peer_connections_max", self.peer_connections_max),
            ("requests_per_connection_max", self.requests_per_connection_max),
            ("put_buffers_max", self.put_buffers_max),
            ("gets_in_flight_max", self.gets_in_flight_max),
            ("delegate_connections_max", self.delegate_connections_max),
        ];
        if let Some((key, _)) = counts.into_iter().find(|(_, count)| *count == 0) {
            return Err((key, "must be at least 1"));
        }
        let spans = [
            ("handshake_timeout", self.handshake_timeout),
            ("idle_timeout", self.idle_timeout),
            ("connection_age_max", self.connection_age_max),
            ("progress_timeout", self.progress_timeout),
            ("progress_period", self.progress_period),
            ("transfer_grace", self.transfer_grace),
            ("finish_timeout", self.finish_timeout),
        ];
        if let Some((key, _)) = spans.into_iter().find(|(_, span)| span.get().is_zero()) {
            return Err((key, "must not be zero"));
        }
        if self.bytes_per_second_min == ByteCount::new(0) {
            return Err(("bytes_per_second_min", "must not be zero"));
        }
        if !(1..=100).contains(&self.principal_share_percent) {
            return Err(("principal_share_percent", "must be 1 to 100"));
        }
        let window = u64::from(self.put_buffers_max).saturating_mul(2 << 20);
        if self.write_in_flight_bytes_max.get() / 2 < window {
            return Err(("write_in_flight_bytes_max", "must be at least 4 MiB for each of put_buffers_max"));
        }
        Ok(())
    }
}
