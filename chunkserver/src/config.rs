//! The `chunkserver` section of the configuration: every key with its default, checked once at start.
//!
//! Invariant: a [`Config`] that passes [`Config::validate`] needs no further checks. If values conflict, the error
//! names the key and says how to fix it (P11).

use std::path::PathBuf;
use std::time::Duration;

use common::address;
use common::tls::is_cluster_name;
use common::units::{ByteCount, Span};
use serde::{Deserialize, Serialize};
use server::config::{Invalid, Section};

use crate::cache::config::CacheConfig;
use crate::data_plane::server::settings::DataPlaneSettings;
use crate::tiering::config::TierConfig;
use chunkstore::config::StoreConfig;

pub(crate) const SECTION: Section = Section("chunkserver");

/// The longest a [`proto::files::v1::SealRequest`] may wait for an outcome.
pub const SEAL_WAIT_MAX: Duration = Duration::from_secs(30);

common::settings! {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Config {
        /// Name of the cluster: lower-case letters, digits, hyphens. Part of every node's certificate.
        pub cluster: String = "alpha".to_owned(),
        /// Name of this node, as shown to users.
        pub node: String = String::new(),
        /// Failure domain (rack, room). Empty: the host is its own zone.
        pub zone: String = String::new(),
        /// Name of the machine; processes with the same host are one failure domain. Empty: the name of the node, which
        /// is then its own failure domain.
        pub host: String = String::new(),
        /// The cluster's site, if most nodes that name one agree. A site from `dbfs cluster set` takes precedence.
        pub site: String = String::new(),
        /// Directory of metadata: Raft log, state machine, identity of the node.
        pub data_dir: PathBuf = PathBuf::new(),
        /// Directory with `ca.pem`, `node.pem` and `node.key`.
        pub identity_dir: PathBuf = PathBuf::new(),
        pub listen: Addresses = Addresses { control: "127.0.0.1:7101".to_owned(), data: "127.0.0.1:7102".to_owned() },
        /// Addresses that others connect to. Empty: the bound ones.
        pub advertise: Addresses = Addresses::default(),
        /// Founds a new cluster if `data_dir` has none yet. Set on exactly one node of a cluster.
        pub found: bool = false,
        /// Control addresses of nodes of the cluster that this node joins if it is new.
        pub join: Vec<String> = Vec::new(),
        /// Number of voters: 1, 3 or 5. 0: three, or five once a bucket promises to survive two failures.
        pub voters: u32 = 0,
        /// Control addresses of supernodes. One that answers is enough.
        pub supernodes: Vec<String> = Vec::new(),
        /// Whether an upload may be acknowledged with fewer than two copies.
        pub durability: Durability = Durability::Full,
        /// Where and how chunks are stored.
        pub store: StoreConfig = StoreConfig::default(),
        /// Limits and deadlines of the bulk data plane.
        pub data_plane: DataPlaneSettings = DataPlaneSettings::default(),
        /// The read cache for the chunks of other clusters and of tiers.
        pub cache: CacheConfig = CacheConfig::default(),
        pub tier: TierConfig = TierConfig::default(),
        /// The Redis protocol of key-value stores.
        pub kv: kv::Config = kv::Config::default(),
        pub timings: Timings = Timings::default(),
        /// Limits (P10).
        pub limits: Limits = Limits::default(),
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Addresses {
    /// gRPC: `host:port`.
    pub control: String,
    /// Bulk data plane: `host:port`.
    pub data: String,
}

/// How many copies an upload needs before it is acknowledged (P1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// Two copies of every chunk on two nodes. Needs three nodes to accept uploads after the loss of one.
    Full,
    /// One copy is accepted if there is no second node. Receipts and `status` report the reduced durability.
    Reduced,
    /// Like `Reduced` while fewer than three nodes store chunks, and like `Full` from then on. Dead nodes count.
    Automatic,
}

common::settings! {
    /// Periods and deadlines, in cluster time where stated.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Timings {
        /// Period of the Raft leader's heartbeats to its members.
        pub raft_heartbeat: Span = Span::millis(200),
        /// The election timeout is random, between this and `election_max`.
        pub election_min: Span = Span::seconds(1),
        pub election_max: Span = Span::seconds(2),
        pub heartbeat_period: Span = Span::millis(500),
        pub registry_period: Span = Span::seconds(1),
        /// Silence after which a node gets no new data.
        pub suspect_after: Span = Span::seconds(2),
        /// Silence after which a node is dead and its chunks count as under-replicated.
        pub dead_after: Span = Span::seconds(30),
        /// A chunk that has not been hot for this time loses its extra copies.
        pub cold_after: Span = Span::seconds(60),
        /// Client inactivity after which an upload is abandoned (cluster time).
        pub upload_silence_max: Span = Span::seconds(600),
        /// Lifetime of a grant to write or read one chunk (cluster time).
        pub grant_lifetime: Span = Span::seconds(120),
        /// Time between marking an unreferenced chunk and dooming it, during which a mistake can be undone (cluster
        /// time).
        pub mark_undo_window: Span = Span::seconds(600),
        /// Time from doom to the first drop order. At least the lifetime of a grant, so that long reads can end
        /// (cluster time).
        pub drop_delay: Span = Span::seconds(150),
        /// How long an upload that no longer owns data is remembered, so that late requests find its outcome (cluster
        /// time).
        pub upload_memory: Span = Span::seconds(7 * 86_400),
        /// How often the leader scans for chunks to reclaim.
        pub reclaim_period: Span = Span::seconds(5),
        /// How often a node reports the replicas that its leader has not settled yet. Every 24th report covers all
        /// replicas.
        pub inventory_period: Span = Span::seconds(600),
        /// Delay from the start of a node, or of a leadership, to the inventory. No surplus copy is dropped before
        /// then.
        pub inventory_delay: Span = Span::seconds(2),
        /// Every stored record is read and verified once in this period, even if no client reads it (cluster time).
        pub scrub_period: Span = Span::seconds(14 * 86_400),
        /// The replicas on a disk that has been absent for this long are forgotten, once their chunks have enough
        /// copies elsewhere (cluster time).
        pub forget_disk_after: Span = Span::seconds(7 * 86_400),
        /// How often the data-plane key is replaced (cluster time).
        pub key_period: Span = Span::seconds(86_400),
    }
}

common::settings! {
    /// Limits on the load of a chunkserver (P10).
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Limits {
        /// Control requests in progress; further ones are answered with `Busy`.
        pub requests_in_flight_max: u32 = 2048,
        /// Seals that wait for their outcome at the same time.
        pub seals_waiting_max: u32 = 1024,
        /// Uploads open in this cluster at the same time.
        pub uploads_open_max: u64 = 100_000,
        /// Bytes that a user with a quota may have in unfinished uploads, in addition to twice the quota. A user
        /// without a quota may have this many bytes of retried chunks, in addition to a quarter of the free space.
        pub quota_spare_bytes: ByteCount = ByteCount::mib(256),
        /// Memory for cached manifests. Manifests are immutable, so the cache is never stale.
        pub manifest_cache_bytes_max: ByteCount = ByteCount::mib(64),
        /// Threads for Raft and for requests from other nodes. Control requests from clients get a separate pool of the
        /// same size.
        pub control_threads: u32 = 2,
        /// Threads for the data plane.
        pub data_threads: u32 = 2,
        /// Space kept free under `data_dir`, so that deletions can still be recorded when the disk is full. Unless a
        /// majority of the voters has this much, the cluster accepts no uploads. A chunk directory on the same file
        /// system adds this amount to its own reserve.
        pub disk_reserve_bytes: ByteCount = ByteCount::mib(256),
        /// Sizes the readers and the cache of the database ([`consensus::Limits::for_scale`]). The binary sets it.
        #[serde(skip)]
        pub hardware_scale: u32 = 1,
    }
}

impl Config {
    /// Where the node records which directories have held its disks.
    pub fn mounts_dir(&self) -> PathBuf {
        self.data_dir.join("mounts")
    }

    /// Where the node keeps its read cache.
    pub fn cache_dir(&self) -> PathBuf {
        let configured = &self.cache.directory;
        if configured.as_os_str().is_empty() { self.data_dir.join("cache") } else { configured.clone() }
    }

    /// Checks the constraints that the types cannot express.
    /// Errors: the first unusable key, and the reason.
    pub fn validate(&self) -> Result<(), Invalid> {
        let require = |holds, key, reason| SECTION.require(holds, key, reason);
        require(
            is_cluster_name(&self.cluster) && self.cluster != proto::SUPERNODES,
            "cluster",
            "use 1 to 63 lower-case letters, digits and hyphens, but not the name `supernodes`",
        )?;
        require(!self.node.is_empty(), "node", "give the node a name")?;
        require(!self.data_dir.as_os_str().is_empty(), "data_dir", "name a directory for metadata")?;
        require(
            !self.identity_dir.as_os_str().is_empty(),
            "identity_dir",
            "name the directory with ca.pem, node.pem and node.key",
        )?;
        self.check_addresses()?;
        require(matches!(self.voters, 0 | 1 | 3 | 5), "voters", "must be 1, 3 or 5, or 0 for automatic")?;
        require(
            self.voters != 1 || self.durability == Durability::Reduced,
            "voters",
            "a single voter tolerates no failure: use 3, or set `durability: reduced`",
        )?;
        require(
            !self.store.directories.is_empty() || self.durability == Durability::Automatic,
            "store.directories",
            "name at least one data directory; a node that only votes needs `durability: automatic`",
        )?;
        self.store.validate().map_err(|error| SECTION.invalid("store", error.to_string()))?;
        let data_plane = self.data_plane.validate();
        data_plane.map_err(|(key, reason)| SECTION.invalid("data_plane", format!("{key} {reason}")))?;
        let is_separate = !self.store.directories.iter().any(|disk| self.cache.directory.starts_with(&disk.path));
        require(is_separate, "cache.directory", "must be outside the directories of `store`")?;
        require(self.cache.free_percent_min <= 100, "cache.free_percent_min", "must be 0 to 100")?;
        require(!self.cache.unused_max.get().is_zero(), "cache.unused_max", "must not be zero")?;
        require((1..=64).contains(&self.tier.transfers_max), "tier.transfers_max", "must be 1 to 64")?;
        let TierConfig { period, timeout, audit_period, .. } = self.tier;
        for (key, span) in [("tier.period", period), ("tier.timeout", timeout), ("tier.audit_period", audit_period)] {
            require((Span::millis(1)..=Span::seconds(365 * 86_400)).contains(&span), key, "must be 1ms to 365d")?;
        }
        self.kv.validate()?;
        self.timings.validate()?;
        self.limits.validate()
    }

    fn check_addresses(&self) -> Result<(), Invalid> {
        SECTION.address("join", address::check_distinct(&self.join))?;
        SECTION.address("supernodes", address::check_distinct(&self.supernodes))?;
        SECTION.address("listen.control", address::parse(&self.listen.control))?;
        let (_, port) = SECTION.address("listen.data", address::parse(&self.listen.data))?;
        let differs = port == 0 || self.listen.data != self.listen.control;
        SECTION.require(differs, "listen.data", "must differ from listen.control")?;
        self.announced(&self.listen.control, &self.listen.data).map(drop)
    }

    /// Returns the addresses that others connect to, if the two planes are bound to `control` and `data`.
    /// Errors: others cannot connect to the bound addresses, and the configuration names no others.
    pub fn announced(&self, control: &str, data: &str) -> Result<Addresses, Invalid> {
        let seeds: Vec<String> = self.join.iter().chain(&self.supernodes).cloned().collect();
        let of = |key, advertise: &str, bound: &str| SECTION.address(key, address::announced(advertise, bound, &seeds));
        Ok(Addresses {
            control: of("advertise.control", &self.advertise.control, control)?,
            data: of("advertise.data", &self.advertise.data, data)?,
        })
    }
}

impl Timings {
    /// The heartbeat period in an idle cluster: twice the normal period, if that is at most half of `suspect_after`.
    pub(crate) fn idle_heartbeat_period(&self) -> std::time::Duration {
        let usual = self.heartbeat_period.get();
        if usual.saturating_mul(4) <= self.suspect_after.get() { usual * 2 } else { usual }
    }

    fn validate(&self) -> Result<(), Invalid> {
        let periods = [
            ("timings.raft_heartbeat", self.raft_heartbeat),
            ("timings.heartbeat_period", self.heartbeat_period),
            ("timings.registry_period", self.registry_period),
            ("timings.reclaim_period", self.reclaim_period),
            ("timings.inventory_period", self.inventory_period),
            ("timings.scrub_period", self.scrub_period),
            ("timings.key_period", self.key_period),
        ];
        if let Some((key, _)) = periods.into_iter().find(|(_, period)| period.get().is_zero()) {
            return Err(SECTION.invalid(key, "must not be zero"));
        }
        let heartbeats = |count: u64| Span::millis(self.raft_heartbeat.as_millis().saturating_mul(count));
        let longer = Span::millis(self.election_min.as_millis().saturating_add(1));
        let floors = [
            ("timings.election_min", self.election_min, heartbeats(2), "must be at least twice raft_heartbeat"),
            ("timings.election_max", self.election_max, longer, "must be longer than election_min"),
            ("timings.election_max", self.election_max, heartbeats(6), "must be at least six times raft_heartbeat"),
            ("timings.suspect_after", self.suspect_after, self.heartbeat_period, "must be at least heartbeat_period"),
            ("timings.dead_after", self.dead_after, self.suspect_after, "must be at least suspect_after"),
            (
                "timings.grant_lifetime",
                self.grant_lifetime,
                Span::seconds(2),
                "must be at least 2s: clients do not use a grant that expires within a second",
            ),
            (
                "timings.drop_delay",
                self.drop_delay,
                self.grant_lifetime,
                "must be at least grant_lifetime, so that reads in progress can finish",
            ),
            (
                "timings.upload_silence_max",
                self.upload_silence_max,
                self.grant_lifetime,
                "must be at least grant_lifetime: a chunk may take that long",
            ),
        ];
        match floors.into_iter().find(|(_, span, floor, _)| span < floor) {
            Some((key, _, _, reason)) => Err(SECTION.invalid(key, reason)),
            None => Ok(()),
        }
    }
}

/// More threads would only waste memory, or fail to start.
const THREADS_MAX: u32 = 1024;

impl Limits {
    fn validate(&self) -> Result<(), Invalid> {
        let uploads = u32::try_from(self.uploads_open_max).unwrap_or(u32::MAX);
        let counts = [
            ("limits.requests_in_flight_max", self.requests_in_flight_max, u32::MAX),
            ("limits.seals_waiting_max", self.seals_waiting_max, u32::MAX),
            ("limits.uploads_open_max", uploads, u32::MAX),
            ("limits.control_threads", self.control_threads, THREADS_MAX),
            ("limits.data_threads", self.data_threads, THREADS_MAX),
        ];
        match counts.into_iter().find(|(_, count, max)| *count == 0 || count > max) {
            Some((key, _, u32::MAX)) => Err(SECTION.invalid(key, "must be at least 1")),
            Some((key, _, max)) => Err(SECTION.invalid(key, format!("must be 1 to {max}"))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid_config() -> Config {
        let store = StoreConfig {
            directories: vec![chunkstore::config::DirectoryConfig {
                path: "/tmp/a/chunks".into(),
                capacity_bytes: None,
            }],
            ..StoreConfig::default()
        };
        Config {
            store,
            node: "a1".to_owned(),
            data_dir: "/tmp/a".into(),
            identity_dir: "/tmp/i".into(),
            ..Config::default()
        }
    }

    #[test]
    fn defaults_with_the_required_settings_are_valid() {
        assert_eq!(valid_config().validate(), Ok(()));
    }

    #[test]
    fn inconsistent_settings_are_reported_by_key() {
        type ConfigMutation = fn(&mut Config);
        let cases: [(&str, ConfigMutation); 15] = [
            ("store.directories", |config| config.store.directories.clear()),
            ("cache.directory", |config| config.cache.directory = "/tmp/a/chunks/cache".into()),
            ("cache.free_percent_min", |config| config.cache.free_percent_min = 101),
            ("voters", |config| config.voters = 2),
            ("voters", |config| config.voters = 1),
            ("cluster", |config| config.cluster = "Al pha".to_owned()),
            ("timings.drop_delay", |config| {
                config.timings.drop_delay = Span::seconds(1);
            }),
            ("timings.dead_after", |config| {
                config.timings.dead_after = Span::millis(1);
            }),
            ("timings.election_max", |config| {
                config.timings.election_max = config.timings.election_min;
            }),
            ("timings.election_min", |config| {
                config.timings.raft_heartbeat = Span::seconds(1);
            }),
            ("timings.registry_period", |config| config.timings.registry_period = Span::millis(0)),
            ("limits.seals_waiting_max", |config| config.limits.seals_waiting_max = 0),
            ("limits.data_threads", |config| config.limits.data_threads = u32::MAX),
            ("listen.data", |config| config.listen.data.clone_from(&config.listen.control)),
            ("join", |config| config.join = vec!["a:1".to_owned(), "a:1".to_owned()]),
        ];
        for (key, spoil) in cases {
            let mut config = valid_config();
            spoil(&mut config);
            assert_eq!(config.validate().unwrap_err().key, key);
        }
    }

    #[test]
    fn unknown_keys_are_refused() {
        assert!(common::config::parse::<Config>("clusster: a\n").is_err());
        let config: Config = common::config::parse("durability: reduced\nvoters: 1\n").unwrap();
        assert_eq!(config.durability, Durability::Reduced);
    }
}
