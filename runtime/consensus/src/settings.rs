//! The settings of a group member: identity, addresses, timings and limits. [`crate::Group::open`] validates them
//! once.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common::encryption::MasterKeys;
use common::net::Network;
use common::random::Random;
use common::shutdown::Shutdown;
use common::time::Clock;
use common::tls;

use crate::error::Error;
use crate::status::MemberRecord;

/// A value of [`Settings::voters`]: three voters, or five after [`crate::Group::set_promises_two_failures`].
pub const VOTERS_AUTOMATIC: usize = 0;

/// Bytes of a message that are reserved for overhead and cannot hold commands.
const MESSAGE_OVERHEAD_BYTES: usize = 2 << 20;

/// The arguments of [`crate::Group::open`].
#[derive(Clone, Debug)]
pub struct Settings {
    /// The data directory of this member, created if absent. One process at a time can use it.
    pub directory: PathBuf,
    /// With master keys, the directory is encrypted. Existing files are converted before the member starts.
    pub keys: Option<MasterKeys>,
    /// The name of the group: `names`, `cluster-alpha`. Members and directories with another label are refused.
    pub label: String,
    /// The role that the certificate of every member must carry.
    pub role: tls::Role,
    /// The TLS identity of this process. If the group has committed a different key for the member, the member presents
    /// that key instead ([`crate::Group::identity`]).
    pub identity: Arc<tls::Identity>,
    /// The addresses and names of this member. If they changed since the last run, the member announces them and the
    /// leader commits the change.
    pub record: MemberRecord,
    /// Control addresses (`host:port`) of possible members. They are needed to join, and to find the group after the
    /// addresses of all members have changed. This member's own address may be in the list.
    pub join: Vec<String>,
    /// Whether this process may found the group. It does so only if the directory is empty and the processes at all
    /// other addresses in `join` report that they belong to no group. Ignored if the directory already holds a member.
    pub found: bool,
    /// Number of voters: 1, 3, 5 or [`VOTERS_AUTOMATIC`]. Further members are learners, and replace voters that stay
    /// unreachable.
    pub voters: usize,
    /// With [`VOTERS_AUTOMATIC`]: whether a group of one or two members has a single voter. Two voters would both be
    /// needed for a quorum.
    pub allows_single_voter: bool,
    /// Periods and deadlines.
    pub timings: Timings,
    /// Sizes and counts.
    pub limits: Limits,
    /// The clock.
    pub clock: Clock,
    /// The source of randomness.
    pub random: Random,
    /// Opens connections to peers.
    pub network: Network,
    /// Shuts the member down when it is triggered.
    pub shutdown: Shutdown,
}

common::settings! {
    /// Periods and deadlines of a group.
    #[derive(Clone, Copy, Debug)]
    pub struct Timings {
        /// Time between two heartbeats of a leader.
        pub heartbeat: Duration = Duration::from_millis(200),
        /// The shortest election timeout. A follower that receives no heartbeat stands for election after a random time
        /// between `election_min` and `election_max`.
        pub election_min: Duration = Duration::from_secs(1),
        /// The longest election timeout without load. See [`crate::Group::delay_allowance`].
        pub election_max: Duration = Duration::from_secs(2),
        /// An idle leader commits an entry at this interval, so that cluster time advances.
        pub tick: Duration = Duration::from_secs(2),
        /// A group is idle after this time without any entries other than ticks. Its leader then sends a heartbeat
        /// every `election_min / 2`.
        pub idle_after: Duration = Duration::from_secs(10),
        /// A group becomes quiet after this time without any entries other than ticks, if all members respond.
        pub quiet_after: Duration = Duration::from_secs(30),
        /// A quiet leader commits a tick only at this interval, so that the disks of the group can sleep. A restart of
        /// the majority loses up to this much cluster time. With zero, the group never becomes quiet.
        pub quiet_tick: Duration = Duration::from_secs(30 * 60),
        /// Time after which a proposal fails with [`Error::OutcomeUnknown`].
        pub propose_timeout: Duration = Duration::from_secs(10),
        /// The time limit for each of the two waits of a linearizable read: for a confirmed read index, and for this
        /// member to apply the log up to that index.
        pub read_timeout: Duration = Duration::from_secs(5),
        /// Time after which a running query is interrupted.
        pub query_timeout: Duration = Duration::from_secs(10),
        /// A snapshot transfer fails if its receiver is silent for this long. The whole transfer has no time limit.
        pub snapshot_silence_max: Duration = Duration::from_secs(60),
        /// Time after which a live learner replaces an unreachable voter.
        pub voter_replace_after: Duration = Duration::from_secs(300),
        /// How long the group keeps the record of a deactivated member. The member can still return after that.
        pub member_forget_after: Duration = Duration::from_secs(7 * 24 * 3600),
        /// Every page of the member's databases is read and verified within this time, including pages that no query
        /// reads.
        pub scrub_period: Duration = Duration::from_secs(14 * 24 * 3600),
        /// The pause after the members have compared all their tables. Within a comparison, the pause between two
        /// slices is 5 % of this.
        pub compare_period: Duration = Duration::from_secs(300),
    }
}

impl Timings {
    /// The shortest time between the end of a leader's lease, which is half of `election_max`, and an election.
    pub(crate) fn candidate_timeout_min(&self) -> Duration {
        self.election_min.saturating_sub(self.election_max / 2).max(self.heartbeat * 2)
    }
}

common::settings! {
    /// Sizes and counts of a group.
    #[derive(Clone, Copy, Debug)]
    pub struct Limits {
        /// Proposals waiting to be appended to the log. Beyond this limit callers get [`Error::Busy`].
        pub proposals_waiting_max: usize = 8192,
        /// Largest size of one command.
        pub command_bytes_max: usize = 8 << 20,
        /// Commands in one log entry.
        pub commands_per_entry_max: usize = 512,
        /// Bytes of commands in one log entry (one larger command still gets an entry of its own).
        pub entry_bytes_max: usize = 1 << 20,
        /// The maximum number of log entries that are appended but not yet applied.
        pub entries_in_flight_max: usize = 1,
        /// Linearizable reads waiting for a confirmed read index. Beyond this limit callers get [`Error::Busy`].
        pub reads_waiting_max: usize = 16_384,
        /// The maximum number of concurrent short queries.
        pub readers: usize = 4,
        /// The maximum number of concurrent scans, in addition to `readers`.
        pub scanners: usize = 3,
        /// The page cache of the connection that applies commands and runs most short queries.
        pub state_cache_bytes: u64 = 16 << 20,
        /// If the state machine's SQLite write-ahead log is longer than this, new queries wait briefly so that SQLite
        /// can reset it.
        pub wal_bytes_max: u64 = 64 << 20,
        /// Bytes of recent log entries cached in memory.
        pub log_cache_bytes: usize = 32 << 20,
        /// The state machine is fsynced after this many entries, which makes the log up to that point purgeable.
        pub snapshot_entries: u64 = 50_000,
        /// The state machine is also fsynced after this many bytes of log, if that comes before `snapshot_entries`.
        pub snapshot_bytes: u64 = 64 << 20,
        /// Log entries kept for members that lag. A member that lags further receives a snapshot.
        pub log_keep_entries: u64 = 20_000,
        /// Bytes of log kept for members that lag. Entries beyond this limit are purged even if `log_keep_entries`
        /// would keep them. The leader of a large database keeps more while a member needs them.
        pub log_keep_bytes: u64 = 256 << 20,
        /// Rows in one slice of a comparison of the members' tables.
        pub compared_rows_max: u32 = 20_000,
        /// The maximum number of active members. The group also keeps the records of up to this many deactivated
        /// members.
        pub members_max: usize = 64,
        /// Free bytes on this member's disk below which the group refuses commands that add data. Commands that free
        /// space need this reserve.
        pub disk_reserve_bytes: u64 = 256 << 20,
        /// The maximum size of the ballast, a file that holds space for use when the disk is completely full.
        pub ballast_bytes_max: u64 = u64::MAX,
    }
}

impl Limits {
    /// The defaults for a member with `scale` times the hardware of a small machine. The caches of the readers do not
    /// grow, because each commit empties them.
    pub fn for_scale(scale: u32) -> Self {
        let small = Self::default();
        Self {
            readers: small.readers.max(2 * scale as usize),
            state_cache_bytes: small.state_cache_bytes * u64::from(scale),
            ..small
        }
    }
}

impl Settings {
    pub(crate) fn check(&self) -> Result<(), Error> {
        let fail = |reason: &str| Err(Error::Settings { reason: reason.to_owned() });
        let timings = &self.timings;
        if !matches!(self.voters, VOTERS_AUTOMATIC | 1 | 3 | 5) {
            return fail("voters must be 1, 3 or 5, or 0 for automatic");
        }
        if self.label.is_empty() || self.record.control.is_empty() {
            return fail("label and control address must be given");
        }
        if timings.heartbeat.is_zero()
            || timings.election_min < timings.heartbeat * 2
            || timings.election_max <= timings.election_min
            || timings.election_max < timings.heartbeat * 6
        {
            return fail(
                "election_min must be at least 2 heartbeats; election_max must exceed it and be at least 6 heartbeats",
            );
        }
        if self.limits.readers == 0
            || self.limits.scanners == 0
            || self.limits.commands_per_entry_max == 0
            || self.limits.entries_in_flight_max == 0
        {
            return fail("readers, scanners, commands_per_entry_max and entries_in_flight_max must be at least 1");
        }
        let message = self.limits.entry_bytes_max + self.limits.command_bytes_max;
        if message + MESSAGE_OVERHEAD_BYTES > proto::CONTROL_MESSAGE_BYTES_MAX {
            return fail("entry_bytes_max and command_bytes_max together do not fit into a message");
        }
        Ok(())
    }
}
