//! Configuration of a client: addresses, credentials, limits, and replaceable sources of time, randomness and
//! connections.

use std::time::Duration;

use common::net::Network;
use common::random::Random;
use common::time::Clock;
use common::units::ByteCount;
use proto::trace::TraceParent;

/// The addresses and the credentials for one installation, and the client's limits.
#[derive(Clone)]
pub struct Settings {
    /// Control addresses (`host:port`) of supernodes. One reachable supernode is enough, because it returns the
    /// addresses of the others. Chunkservers of one cluster may be listed instead, or before the supernodes: that
    /// cluster becomes the client's [home cluster](crate::overlay).
    pub supernodes: Vec<String>,
    /// The installation's CA certificate, PEM. The client trusts no other CA.
    pub ca_pem: String,
    /// The token of an earlier login; `None` if the client logs in first.
    pub token: Option<String>,
    /// Program and version, which the servers log.
    pub agent: String,
    /// The name of the client's machine, as its chunkservers have it. The client prefers that machine's replicas,
    /// cluster and site.
    pub host: String,
    /// The site or the cluster that the client prefers. Empty: that of its machine, or else the nearest site.
    pub site: String,
    /// The trace that this client's requests belong to; `None` to start a new trace. Servers log the requests under the
    /// trace id.
    pub trace: Option<TraceParent>,
    /// The sources of time, randomness and connections.
    pub seams: Seams,
    /// Limits on memory, parallelism, rates and waits.
    pub limits: Limits,
    /// The cache that this client shares with others.
    pub cache: CacheSettings,
}

impl Settings {
    /// Settings with the real clock, random source and network, default limits and no token.
    pub fn new(supernodes: Vec<String>, ca_pem: impl Into<String>) -> Self {
        Self {
            supernodes,
            ca_pem: ca_pem.into(),
            token: None,
            agent: concat!("dbfs-client/", env!("CARGO_PKG_VERSION")).to_owned(),
            host: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            site: String::new(),
            trace: None,
            seams: Seams::real(),
            limits: Limits::default(),
            cache: CacheSettings::default(),
        }
    }
}

impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The token is a secret and stays out of logs.
        f.debug_struct("Settings")
            .field("supernodes", &self.supernodes)
            .field("agent", &self.agent)
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}

/// The sources of time, randomness and connections, which tests replace.
#[derive(Clone, Debug)]
pub struct Seams {
    /// The clock for deadlines, waits and measurements.
    pub clock: Clock,
    /// The random source for idempotency keys, jitter and the choice of copies.
    pub random: Random,
    /// The network that opens connections.
    pub network: Network,
}

impl Seams {
    /// The real clock, the system's random source, and TCP.
    pub fn real() -> Self {
        Self { clock: Clock::real(), random: Random::system(), network: Network::tcp(None) }
    }
}

common::settings! {
    /// Limits of one client. Each limit applies to all transfers together unless its description says otherwise.
    #[derive(Clone, Debug)]
    pub struct Limits {
        /// Chunks of one upload that are sent in parallel. An upload uses more than a few only if the link has a long
        /// delay.
        pub upload_chunks_in_flight_max: usize = 32,
        /// Chunks of one stream upload that are held in memory until they are acknowledged.
        pub stream_chunks_held_max: usize = 2,
        /// The same for one download.
        pub download_chunks_in_flight_max: usize = 32,
        /// Bytes of one download to a writer that are fetched ahead of the write position.
        pub download_window_bytes_max: ByteCount = ByteCount::mib(32),
        /// The number of chunk plans that one upload requests in advance.
        pub plans_ahead_max: usize = 16,
        /// Attempts at one chunk, over all nodes, before the upload fails.
        pub chunk_tries_max: u32 = 8,
        /// The timeout of a control call. After it the client tries another server.
        pub call_timeout: Duration = Duration::from_secs(10),
        /// The retry deadline of a control call, used until this client has made progress. No new attempt starts after
        /// the deadline. Consecutive calls share the deadline, so that a command fails quickly if there is no quorum.
        pub give_up_after: Duration = Duration::from_secs(7),
        /// Replaces `give_up_after` once a transfer of this client has moved bytes, and while servers are busy or
        /// accept connections without answering. It also applies to the supernodes, and to an open key-value store,
        /// once they have served a call that needs a quorum.
        pub patient_give_up_after: Duration = Duration::from_secs(35),
        /// The idle timeout of a data connection: the connection fails if no byte moves for this long. A connection
        /// that is merely slow does not fail.
        pub data_stall_timeout: Duration = Duration::from_secs(10),
        /// How long the client retries one chunk at busy nodes without making progress. It also limits the wait for a
        /// mount that must return its delegation.
        pub busy_wait_max: Duration = Duration::from_secs(600),
        /// How long the client asks for the outcome of a seal or an abort before it reports the outcome as unknown.
        pub outcome_wait_max: Duration = Duration::from_secs(60),
        /// The rate limit in bytes of file content per second, for uploads and downloads together; at least
        /// [`crate::BYTES_PER_SECOND_MIN`].
        pub bytes_per_second_max: Option<ByteCount> = None,
    }
}

common::settings! {
    /// An optional Redis cache in which the clients of one site share files of up to 1 MiB. It affects only speed.
    #[derive(Clone)]
    pub struct CacheSettings {
        /// The URL of the cache, or `None` for no cache. The forms are
        /// `redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]`, the same with `rediss://` for TLS, and `unix:///PATH`.
        /// With TLS, the query parameter `ca` names a PEM file that replaces the system's CAs, and `cert` and `key`
        /// name a client certificate. [`crate::handles::Connection::cache_problem`] reports an invalid URL.
        pub redis_url: Option<String> = None,
        /// How long a download waits for the cache, in addition to the network's round trips. It waits up to 15 times
        /// as long for a new connection.
        pub budget: Duration = Duration::from_millis(20),
    }
}
