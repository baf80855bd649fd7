//! The `supernode` section of the configuration: every key with its default, checked once at start.
//!
//! Invariant: a [`Config`] that passed [`Config::validate`] needs no further checks. An invalid value fails with an
//! error that names the key and how to correct it (P11).

pub mod issuers;

use std::path::PathBuf;

use common::address;
use common::units::{BLOCK_BYTES, ByteCount, CHUNK_BYTES_MAX, Span};
use proto::ASKED_CHUNK_BYTES_MIN;
use proto::rights::BUCKETS_PER_USER_MAX;
use serde::{Deserialize, Serialize};

use crate::core::user_name::DEFAULT_SUBJECT_CLAIM;
use server::config::{Invalid, Section};

const SECTION: Section = Section("supernode");

common::settings! {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Config {
        /// Display name of this supernode. Empty: its control address.
        pub name: String = String::new(),
        /// The site of this supernode. Empty: that of its machine, or of the one cluster that has nodes at its address.
        pub site: String = String::new(),
        /// Failure domain (rack, room). Empty: the host is its own zone.
        pub zone: String = String::new(),
        /// Name of the machine. Empty: the machine's own name.
        pub host: String = String::new(),
        /// Directory of the Raft log and the state machine.
        pub data_dir: PathBuf = PathBuf::new(),
        /// Directory with `ca.pem`, `node.pem` and `node.key`.
        pub identity_dir: PathBuf = PathBuf::new(),
        /// Address to bind: `host:port`.
        pub listen: String = "127.0.0.1:7001".to_owned(),
        /// Address that other processes connect to. Empty: the bound address.
        pub advertise: String = String::new(),
        /// Whether to found a new names group if `data_dir` holds none. Set it on exactly one supernode.
        pub found: bool = false,
        /// Addresses of supernodes whose group a new supernode joins.
        pub join: Vec<String> = Vec::new(),
        /// How many supernodes vote: 1, 3 or 5. 0: one, and three once there are three supernodes.
        pub voters: u32 = 3,
        /// Whether rights can be granted to everyone. If false, existing grants to everyone have no effect. It must be
        /// the same on all supernodes.
        pub public_read: bool = true,
        pub admin: Admin = Admin::default(),
        pub sso: Sso = Sso::default(),
        pub backup: Backup = Backup::default(),
        pub timings: Timings = Timings::default(),
        pub placement: Placement = Placement::default(),
        pub limits: Limits = Limits::default(),
    }
}

common::settings! {
    /// Scheduled backups of all metadata, which the leader writes.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Backup {
        /// Empty: no scheduled backups.
        pub directory: PathBuf = PathBuf::new(),
        pub interval: Span = Span::seconds(6 * 3600),
        /// How many scheduled backups the directory keeps.
        pub keep: u32 = 8,
        /// The tier that gets a copy of each scheduled backup. Empty: none.
        pub tier: String = String::new(),
    }
}

impl Backup {
    pub(crate) fn is_scheduled(&self) -> bool {
        !self.directory.as_os_str().is_empty()
    }
}

/// The administrator that the leader creates if the installation has none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Admin {
    /// Name of the user. Empty: no administrator is created.
    pub user: String,
    /// File whose first line is the password.
    pub password_file: PathBuf,
    /// Id of an access key that the leader keeps in place for the user. Empty: no key is created or revoked.
    pub access_key_id: String,
    /// Secret of that key.
    pub secret_access_key: String,
}

common::settings! {
    /// Single sign-on. `context/identity/provider.rs` checks these settings, because a wrong one must not prevent a
    /// start.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Sso {
        /// URL of the OpenID Connect provider. Empty: no single sign-on.
        pub issuer: String = String::new(),
        /// The provider's name on the login page.
        pub name: String = "single sign-on".to_owned(),
        pub client_id: String = String::new(),
        /// Empty for a public client.
        pub client_secret: String = String::new(),
        /// File whose first line replaces `client_secret`.
        pub client_secret_file: PathBuf = PathBuf::new(),
        /// Empty: the system's CA certificates.
        pub ca_file: PathBuf = PathBuf::new(),
        /// The gateway through which commands log in. Empty: the first live one.
        pub gateway_url: String = String::new(),
        /// Separated by spaces.
        pub scopes: String = "openid profile email".to_owned(),
        /// The claim that identifies a user at the provider.
        pub subject_claim: String = DEFAULT_SUBJECT_CLAIM.to_owned(),
        pub name_claim: String = "preferred_username".to_owned(),
        pub groups_claim: String = "groups".to_owned(),
        /// The provider's group of administrators. Empty: logins do not change roles.
        pub admin_group: String = String::new(),
        /// The provider's groups that may log in. Empty: everyone may, but a public provider creates no users.
        pub allowed_groups: Vec<String> = Vec::new(),
        /// The domains whose users may log in. Empty: all domains.
        #[serde(deserialize_with = "deserialize_domains")]
        pub allowed_domains: Vec<String> = Vec::new(),
        /// Quota of new users. 0: that of `dbfs user defaults`.
        pub quota_bytes: ByteCount = ByteCount::new(0),
        /// Longest lifetime of these users' access keys and share links, which outlive an account at the provider.
        pub key_lifetime_max: Span = Span::seconds(30 * 24 * 3600),
    }
}

impl Sso {
    /// The issuer as it identifies users. Providers differ in the trailing slash.
    pub fn issuer(&self) -> &str {
        self.issuer.trim().trim_end_matches('/')
    }

    pub(crate) fn subject_claim(&self) -> &str {
        Some(self.subject_claim.trim()).filter(|name| !name.is_empty()).unwrap_or(DEFAULT_SUBJECT_CLAIM)
    }

    /// Whether only certain groups or domains may log in.
    pub const fn is_restricted(&self) -> bool {
        !self.allowed_groups.is_empty() || !self.allowed_domains.is_empty()
    }

    /// `domain` is not normalized, because that would map lookalike characters to an allowed domain.
    pub(crate) fn allows_domain(&self, domain: &str) -> bool {
        self.allowed_domains.iter().any(|allowed| allowed.eq_ignore_ascii_case(domain))
    }

    /// Checks the settings that apply to a user's claims.
    ///
    /// # Errors
    /// A message that names the wrong setting.
    pub fn check_claim_rules(&self) -> Result<(), String> {
        let is_label = |label: &str| !label.is_empty() && label.chars().all(|it| it.is_alphanumeric() || it == '-');
        if let Some(wrong) = self.allowed_domains.iter().find(|domain| !domain.split('.').all(is_label)) {
            return Err(format!("supernode.sso.allowed_domains: write a whole domain like example.org, not {wrong:?}"));
        }
        if self.subject_claim().contains(' ') {
            return Err("supernode.sso.subject_claim: write the name of one claim, without spaces".to_owned());
        }
        Ok(())
    }
}

/// Also accepts one text with commas, as is usual in an environment variable.
fn deserialize_domains<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a list of domains")]
    enum Domains {
        List(Vec<String>),
        Text(String),
    }
    let clean = |domain: &str| domain.trim().trim_start_matches('@').to_lowercase();
    Ok(match Domains::deserialize(deserializer)? {
        Domains::List(domains) => domains.iter().map(|domain| clean(domain)).collect(),
        Domains::Text(text) => text.trim_matches(['[', ']']).split(',').map(clean).collect(),
    })
}

common::settings! {
    /// Lifetimes, in cluster time of the names group, and periods of the background loops.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Timings {
        pub token_lifetime: Span = Span::seconds(12 * 3600),
        /// Lifetime of the certificates that the supernodes issue to nodes and gateways.
        pub certificate_lifetime: Span = Span::seconds(365 * 86_400),
        /// Lifetime of an upload ticket. The client renews the ticket before it expires.
        pub upload_ticket_lifetime: Span = Span::seconds(3600),
        /// Lifetime of a ticket for reading a version.
        pub read_ticket_lifetime: Span = Span::seconds(3600),
        /// Longest lifetime of a ticket that depends on a grant or an access key.
        pub shared_ticket_lifetime: Span = Span::seconds(45),
        /// How long a retry is recognized by its idempotency key (P4).
        pub dedupe_window: Span = Span::seconds(24 * 3600),
        /// How long a deleted or replaced version can be restored (P6).
        pub trash_keep: Span = Span::seconds(7 * 24 * 3600),
        /// How long an unfinished multipart upload is kept after its last part (P8).
        pub multipart_keep: Span = Span::seconds(7 * 24 * 3600),
        /// How often the history limits and lifecycle rules of buckets are applied.
        pub lifecycle_period: Span = Span::seconds(600),
        /// How long a bucket's change feed keeps a change.
        pub change_feed_keep: Span = Span::seconds(7 * 24 * 3600),
        /// An open upload is aborted when no client has asked about it for this long.
        pub session_idle_max: Span = Span::seconds(24 * 3600),
        /// How often the leader replaces the key that signs tickets.
        pub signing_key_period: Span = Span::seconds(7 * 24 * 3600),
        /// If all known members of a cluster are silent for this long, their keys may have changed. Any process with a
        /// certificate of the cluster is then accepted, and so is a restored cluster at a new address.
        pub new_identity_wait: Span = Span::seconds(600),
        /// The lease and the locks of a mount may be taken over if it is silent for this long.
        pub mount_lease: Span = Span::seconds(30),
        /// A mount relies on a delegation for this long after it has renewed it. Other clients wait twice as long for a
        /// mount that has died. 0 turns delegations off.
        pub delegation_trust: Span = Span::seconds(5),
        /// The patches of a file are folded into chunks once it has not changed for this long, unless they add a large
        /// hole.
        pub fold_after: Span = Span::seconds(300),
        /// How often the leader expires trash and sessions.
        pub tidy_period: Span = Span::seconds(5),
    }
}

common::settings! {
    /// Which clusters receive new files.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Placement {
        /// A cluster gets no new files once its chunks take this percentage of the space that they could use.
        pub high_water_percent: u32 = 90,
        /// Once a cluster has used this percentage of its room below the high-water mark, old files move to other
        /// clusters of its site until the figure is 10 points lower. 0: never.
        pub rebalance_percent: u32 = 95,
        /// A cluster whose last report is older than this receives no new files.
        pub cluster_silence_max: Span = Span::seconds(5),
        /// After a cluster has been silent for this long, its replicated files get another copy in an available
        /// cluster.
        pub cluster_dead_after: Span = Span::seconds(24 * 3600),
    }
}

common::settings! {
    /// Limits on the load that a supernode accepts (P10).
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Limits {
        /// Concurrent requests of clients.
        pub requests_in_flight_max: u32 = 1024,
        /// Requests of clients that wait for a permit; further ones fail with Busy.
        pub requests_queued_max: u32 = 4096,
        /// How long a request waits for a permit before it fails with Busy.
        pub queue_wait_max: Span = Span::seconds(2),
        /// Concurrent requests of clusters. They have permits of their own, so that clients cannot starve them.
        pub cluster_requests_in_flight_max: u32 = 256,
        /// How long a caller waits for an admitted request. The request itself runs to completion.
        pub request_time_max: Span = Span::seconds(30),
        /// Concurrent password checks; each takes 19 MiB and one core for about 30 ms.
        pub password_checks_max: u32 = 2,
        /// Password checks that wait for a permit; further ones fail with Busy.
        pub password_checks_queued_max: u32 = 64,
        /// Concurrent calls that wait for an upload's outcome; further ones return the current state at once.
        pub upload_waits_max: u32 = 256,
        /// Entries in one page of a listing or search.
        pub page_entries_max: u32 = 1000,
        /// Rows read for one page. A search or a sum reads 10 times as many.
        pub page_rows_max: u32 = 20_000,
        pub uploads_open_per_user_max: u32 = 10_000,
        /// Maximum number of refused or aborted uploads per user that still have a row. At this limit the user cannot
        /// open another upload.
        pub uploads_failed_per_user_max: u32 = 10_000,
        /// Files and directories per user, including the trash. Each KiB of metadata counts as one more entry.
        pub entries_per_user_max: u64 = 10_000_000,
        /// Buckets and key-value stores that one user may own.
        pub buckets_per_user_max: u64 = BUCKETS_PER_USER_MAX,
        /// Files up to this size are stored inline on the supernodes. 0 disables inline storage. A group of fewer than
        /// three voters stores no files inline.
        pub inline_file_bytes_max: ByteCount = ByteCount::new(16 << 10),
        /// Total size of inline files. Above 90 % of this limit the oldest files move to clusters. At the limit, new
        /// files go to clusters directly.
        pub inline_total_bytes_max: ByteCount = ByteCount::mib(4 << 10),
        /// Space for the appends and small writes that are not folded into chunks yet. Above half of this limit all of
        /// them are folded. At the limit, or with 0, such writes rewrite whole chunks.
        pub patch_total_bytes_max: ByteCount = ByteCount::mib(512),
        /// Size of the audit log. The oldest records are deleted first.
        pub audit_bytes_max: ByteCount = ByteCount::mib(256),
        /// Size of all change feeds together. The largest feed loses its oldest changes first.
        pub change_feed_bytes_max: ByteCount = ByteCount::mib(256),
        /// Largest chunk size of new uploads. It must be the same on all supernodes: an upload fails if the size
        /// changes while it is open.
        pub chunk_bytes: ByteCount = ByteCount::new(CHUNK_BYTES_MAX),
        /// Smallest chunk size that clients choose for a file of known size, unless `chunk_bytes` is lower.
        pub chunk_bytes_min: ByteCount = ByteCount::new(ASKED_CHUNK_BYTES_MIN),
        /// Disk space kept free under `data_dir`, so that deletions still commit on a full disk. Unless a majority of
        /// the voters has this much free space, the group refuses commands that add data.
        pub disk_reserve_bytes: ByteCount = ByteCount::mib(256),
        /// Sizes the readers and the cache of the database ([`consensus::Limits::for_scale`]). The binary sets it.
        #[serde(skip)]
        pub hardware_scale: u32 = 1,
    }
}

/// Lower bound of `page_rows_max`: enough to resolve the longest path and still return entries.
const PAGE_ROWS_MIN: u32 = 5000;
/// Largest number of concurrent password checks.
const PASSWORD_CHECKS_MAX: u32 = 64;

/// Upper bound of `inline_file_bytes_max`.
const INLINE_FILE_BYTES_LIMIT: ByteCount = ByteCount::new(32 << 10);

impl Config {
    /// The keys and values that decide who may log in and how long data is kept. Whichever supernode leads applies its
    /// own, so they should be equal on all.
    pub(crate) fn policy_settings(&self) -> Vec<(String, String)> {
        const SECTIONS: [&str; 10] = [
            "public_read",
            "sso",
            "backup",
            "timings.token_lifetime",
            "timings.trash_keep",
            "timings.multipart_keep",
            "timings.change_feed_keep",
            "limits.entries_per_user_max",
            "limits.buckets_per_user_max",
            "limits.audit_bytes_max",
        ];
        let mut pairs = Vec::new();
        for (key, value) in common::config::flatten(self) {
            if SECTIONS.iter().any(|section| proto::machines::is_in_section(&key, section)) {
                // A path may differ between machines, but not whether there is one.
                let is_path = proto::machines::is_local_setting(&key) && !value.is_empty();
                pairs.push((format!("supernode.{key}"), if is_path { "a path".to_owned() } else { value }));
            }
        }
        pairs
    }

    /// Checks the constraints that the types cannot express.
    /// Errors: the first invalid key, and how to correct it.
    pub fn validate(&self) -> Result<(), Invalid> {
        self.check_node_settings()?;
        self.check_timings()?;
        self.check_backup()?;
        self.check_limits()
    }

    fn check_backup(&self) -> Result<(), Invalid> {
        let Backup { directory, interval, keep, tier } = &self.backup;
        SECTION.require(tier.is_empty() || self.backup.is_scheduled(), "backup.tier", "set backup.directory too")?;
        SECTION.require(
            !directory.starts_with(&self.data_dir),
            "backup.directory",
            "name a directory outside data_dir",
        )?;
        SECTION.require(*interval >= Span::seconds(1), "backup.interval", "write at least 1s")?;
        SECTION.require(*keep > 0, "backup.keep", "keep at least 1")
    }

    fn check_node_settings(&self) -> Result<(), Invalid> {
        SECTION.require(!self.data_dir.as_os_str().is_empty(), "data_dir", "name a directory on a local disk")?;
        SECTION.require(
            !self.identity_dir.as_os_str().is_empty(),
            "identity_dir",
            "name the directory with ca.pem, node.pem and node.key",
        )?;
        let is_name = self.site.len() <= 255 && self.site.trim() == self.site && !self.site.contains(char::is_control);
        SECTION.require(is_name, "site", "write the name of a site, such as lyon")?;
        SECTION.address("listen", address::parse(&self.listen))?;
        SECTION.address("join", address::check_distinct(&self.join))?;
        self.advertised_address(&self.listen)?;
        SECTION.require(matches!(self.voters, 0 | 1 | 3 | 5), "voters", "write 1, 3 or 5, or 0 for automatic")?;
        SECTION.require(
            self.admin.user.is_empty() || !self.admin.password_file.as_os_str().is_empty(),
            "admin.password_file",
            "name the file that holds the password of admin.user",
        )?;
        let Admin { user, access_key_id: id, secret_access_key: secret, .. } = &self.admin;
        if id.is_empty() && secret.is_empty() {
            return Ok(());
        }
        SECTION.require(!user.is_empty(), "admin.user", "name the user of admin.access_key_id")?;
        proto::account::check_key_credentials(id, secret)
            .or_else(|rule| SECTION.require(false, "admin.access_key_id", rule))
    }

    /// The address that other processes connect to, if the process is bound to `bound`.
    /// Errors: others cannot connect to `bound`, and the configuration names no other address.
    pub(crate) fn advertised_address(&self, bound: &str) -> Result<String, Invalid> {
        SECTION.address("advertise", address::announced(&self.advertise, bound, &self.join))
    }

    fn check_timings(&self) -> Result<(), Invalid> {
        let timings = &self.timings;
        for (key, span) in [
            ("timings.token_lifetime", timings.token_lifetime),
            ("timings.upload_ticket_lifetime", timings.upload_ticket_lifetime),
            ("timings.read_ticket_lifetime", timings.read_ticket_lifetime),
            ("timings.shared_ticket_lifetime", timings.shared_ticket_lifetime),
            ("timings.dedupe_window", timings.dedupe_window),
            ("timings.session_idle_max", timings.session_idle_max),
            ("timings.multipart_keep", timings.multipart_keep),
            ("timings.lifecycle_period", timings.lifecycle_period),
            ("timings.change_feed_keep", timings.change_feed_keep),
            ("timings.mount_lease", timings.mount_lease),
            ("timings.tidy_period", timings.tidy_period),
            ("placement.cluster_silence_max", self.placement.cluster_silence_max),
            ("placement.cluster_dead_after", self.placement.cluster_dead_after),
            ("limits.request_time_max", self.limits.request_time_max),
        ] {
            SECTION.require(!span.get().is_zero(), key, "write a duration above zero")?;
        }
        SECTION.require(
            timings.session_idle_max >= timings.upload_ticket_lifetime,
            "timings.session_idle_max",
            "write at least timings.upload_ticket_lifetime: a client renews its ticket only when it is about to expire",
        )?;
        SECTION.require(
            timings.shared_ticket_lifetime <= Span::seconds(600),
            "timings.shared_ticket_lifetime",
            "write at most 10m: a revoked grant stays usable for this long",
        )?;
        SECTION.require(
            timings.certificate_lifetime >= Span::seconds(3),
            "timings.certificate_lifetime",
            "write at least 3s",
        )?;
        let trust = timings.delegation_trust;
        SECTION.require(
            trust.get().is_zero() || (Span::millis(50)..=Span::seconds(3600)).contains(&trust),
            "timings.delegation_trust",
            "write 50ms to 1h, or 0s to turn delegations off",
        )?;
        let longest = [timings.token_lifetime, timings.upload_ticket_lifetime, timings.read_ticket_lifetime];
        SECTION.require(
            longest.iter().all(|span| timings.signing_key_period >= *span),
            "timings.signing_key_period",
            "write at least the longest lifetime of tokens and tickets: two keys are kept",
        )
    }

    fn check_limits(&self) -> Result<(), Invalid> {
        let limits = &self.limits;
        for (key, count) in [
            ("limits.requests_in_flight_max", limits.requests_in_flight_max),
            ("limits.cluster_requests_in_flight_max", limits.cluster_requests_in_flight_max),
            ("limits.page_entries_max", limits.page_entries_max),
            ("limits.uploads_open_per_user_max", limits.uploads_open_per_user_max),
            ("limits.uploads_failed_per_user_max", limits.uploads_failed_per_user_max),
        ] {
            SECTION.require(count > 0, key, "write a number above zero")?;
        }
        SECTION.require(
            (1..=PASSWORD_CHECKS_MAX).contains(&limits.password_checks_max),
            "limits.password_checks_max",
            "write a number from 1 to 64: each check takes 19 MiB",
        )?;
        SECTION.require(
            limits.inline_file_bytes_max <= INLINE_FILE_BYTES_LIMIT,
            "limits.inline_file_bytes_max",
            "write at most 32KiB: client requests are limited to 64KiB",
        )?;
        SECTION.require(
            (1..=10_000).contains(&limits.buckets_per_user_max),
            "limits.buckets_per_user_max",
            "write a number from 1 to 10000",
        )?;
        SECTION.require(limits.audit_bytes_max.get() >= 64 << 10, "limits.audit_bytes_max", "write at least 64KiB")?;
        let feed_bytes = limits.change_feed_bytes_max.get();
        SECTION.require(feed_bytes >= 64 << 10, "limits.change_feed_bytes_max", "write at least 64KiB")?;
        let chunk_bytes = limits.chunk_bytes.get();
        SECTION.require(
            chunk_bytes.is_power_of_two() && (BLOCK_BYTES as u64..=CHUNK_BYTES_MAX).contains(&chunk_bytes),
            "limits.chunk_bytes",
            "write a power of two from 64KiB to 64MiB",
        )?;
        let smallest = limits.chunk_bytes_min.get();
        SECTION.require(
            smallest.is_power_of_two() && (ASKED_CHUNK_BYTES_MIN..=CHUNK_BYTES_MAX).contains(&smallest),
            "limits.chunk_bytes_min",
            "write a power of two from 1MiB to 64MiB",
        )?;
        SECTION.require(limits.page_rows_max >= PAGE_ROWS_MIN, "limits.page_rows_max", "write at least 5000")?;
        SECTION.require(
            matches!(self.placement.rebalance_percent, 0 | 20..=100),
            "placement.rebalance_percent",
            "write a percentage from 20 to 100, or 0",
        )?;
        SECTION.require(
            (1..=100).contains(&self.placement.high_water_percent),
            "placement.high_water_percent",
            "write a percentage from 1 to 100",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid_config() -> Config {
        Config { data_dir: "/data".into(), identity_dir: "/identity".into(), ..Config::default() }
    }

    #[test]
    fn defaults_need_only_their_directories() {
        assert_eq!(valid_config().validate(), Ok(()));
        assert_eq!(Config::default().validate().unwrap_err().key, "data_dir");
        let text = common::config::to_yaml(&valid_config()).unwrap();
        assert_eq!(common::config::parse::<Config>(&text), Ok(valid_config()));
        assert!(common::config::parse::<Config>("lisen: a").is_err());
    }

    #[test]
    fn chunk_size_must_be_a_power_of_two_in_range() {
        let sizes =
            [(0, false), (32 << 10, false), (64 << 10, true), (3 << 20, false), (64 << 20, true), (128 << 20, false)];
        for (bytes, is_valid) in sizes {
            let mut config = valid_config();
            config.limits.chunk_bytes = ByteCount::new(bytes);
            assert_eq!(config.validate().is_ok(), is_valid, "{bytes}");
        }
    }

    #[test]
    fn invalid_settings_are_reported_by_key() {
        type ConfigEdit = fn(&mut Config);
        let cases: [(&str, ConfigEdit); 12] = [
            ("site", |config| config.site = "lyon\n".to_owned()),
            ("voters", |config| config.voters = 2),
            ("listen", |config| config.listen = "7001".to_owned()),
            ("admin.password_file", |config| config.admin.user = "root".to_owned()),
            ("admin.user", |config| config.admin.access_key_id = "minioadmin".to_owned()),
            ("timings.tidy_period", |config| {
                config.timings.tidy_period = Span::millis(0);
            }),
            ("timings.session_idle_max", |config| {
                config.timings.session_idle_max = Span::seconds(60);
            }),
            ("limits.page_rows_max", |config| config.limits.page_rows_max = 1),
            ("limits.password_checks_max", |config| config.limits.password_checks_max = 0),
            ("join", |config| config.join = vec!["a:1".to_owned(), "a:1".to_owned()]),
            ("placement.rebalance_percent", |config| config.placement.rebalance_percent = 10),
            ("placement.high_water_percent", |config| {
                config.placement.high_water_percent = 101;
            }),
        ];
        for (key, spoil) in cases {
            let mut config = valid_config();
            spoil(&mut config);
            assert_eq!(config.validate().unwrap_err().key, key);
        }
    }
}
