//! The tables, log entries and identity of a member, with their tags and versions (P12). The messages are those of
//! `proto/proto/raft_log.proto`. `log/end_mark.rs` defines the log's end mark, and `vfs/` the checksums and encryption
//! of database pages.
//!
//! In a member's directory:
//!
//! | file | content |
//! |---|---|
//! | `lock` | held while a process uses the directory |
//! | `identity` | [`Identity`], framed by [`seal`]: the identity of this member; durable before the member uses it |
//! | `key.pem` | the key that the group has committed for this member, and its certificate (`member/own_key.rs`) |
//! | `log.db` | the Raft log: SQLite, WAL, `synchronous=FULL` |
//! | `state.current` | the number N of the state machine file in use (decimal) |
//! | `state-N.db` | the state machine: SQLite, WAL, `synchronous=NORMAL` (commits lost in a crash are replayed) |
//! | `failed` | left by a member that has failed (`member/data_dir.rs`) |
//! | `data-key`, `data-key.copy` | the wrapped data key of an encrypted directory |
//! | `ballast` | reserved disk space (`vfs/ballast.rs`) |
//! | `rebuild.*/` | the files of a new timeline, until they are in place (`member/data_dir.rs`) |
//! | `superseded-N/` | the files that timeline N replaced, or that diverged at index N; never read or removed |
//! | `incoming-*`, `outgoing-*` | snapshots in transfer, incoming ones named after their digest; removed at start |
//!
//! A log entry is one tag byte, then its content: nothing ([`TAG_BLANK`]), an [`Entry`] ([`TAG_ENTRY`]) or a
//! [`Membership`] ([`TAG_MEMBERSHIP`]). Members send each other the same bytes. In `log.db` each row has a
//! [`row_checksum`] over index, term and content.
//!
//! The row checksum is the `crc64` of the index, the term and `crc64(payload)`, each as 8 big-endian bytes. The table
//! `log` has no gaps after the entry that `meta` records as `purged`. The key `committed` is written every 256 entries.
//! Unsigned integers are stored by their bit pattern.
//!
//! In the state machine, the table `consensus_state` has one row with a `Position` and a `Membership`, each followed by
//! its `crc64` ([`seal`]). The table `consensus_members` stores for each node:
//!
//! - its join nonce;
//! - its status (0 deactivated, 1 active, 2 forgotten, 3 retired);
//! - its record (addresses, name, zone, host, highest supported feature level, key digests);
//! - its time of deactivation and its `VotePolicy`.
//!
//! `identity`, `key.pem` and `state.current` are replaced atomically and durably. Startup removes every `state-N.db`
//! except the one that `state.current` names.

use std::io;

use common::checksum::crc64;
use common::ids::Digest;
use common::time::ClusterTime;
use prost::Message;
use prost::bytes::{BufMut, Bytes, BytesMut};
use proto::names::v1::VotePolicy;
pub(crate) use proto::raft::v1::{LogId, Vote};
pub(crate) use proto::raft_log::v1::entry::Kind;
pub(crate) use proto::raft_log::v1::history_step::Step;
pub(crate) use proto::raft_log::v1::{
    Announce, BeginEra, Command, Commands, CompareTables, ConfirmDivergences, Deactivate, Entry, Forget, HistoryStep,
    Identity, Join, LeaderStarted, Leadership, Membership, Owner, Position, RaiseLevel, Record, SetVotePolicy,
    SnapshotMeta, Stage, Tick, Voters,
};

use crate::machine::FeatureLevel;
use crate::status::MemberRecord;

/// Version of `log.db`.
pub(crate) const LOG_FORMAT: u32 = 1;
/// Version of the `consensus_*` tables in the state machine.
pub(crate) const STATE_FORMAT: u32 = 5;
/// Version of [`Identity`].
pub(crate) const IDENTITY_FORMAT: u32 = 1;
/// Version of [`Identity`] in an encrypted directory. Builds without encryption refuse this version, instead of
/// treating the databases as damaged.
pub(crate) const ENCRYPTED_IDENTITY_FORMAT: u32 = 2;
/// Version of [`Entry`]. A member that reads a higher version fails, and must be upgraded.
pub(crate) const ENTRY_FORMAT: u32 = 1;

/// An entry without content, which a new leader appends.
pub(crate) const TAG_BLANK: u8 = 0;
/// An [`Entry`] follows.
pub(crate) const TAG_ENTRY: u8 = 1;
/// A [`Membership`] follows.
pub(crate) const TAG_MEMBERSHIP: u8 = 2;

pub(crate) const LOG_TABLES: &str = "
CREATE TABLE IF NOT EXISTS meta (
    key TEXT PRIMARY KEY,
    value BLOB NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS log (
    idx INTEGER PRIMARY KEY,
    term INTEGER NOT NULL,
    payload BLOB NOT NULL,
    checksum INTEGER NOT NULL
) STRICT;
";

/// The tables of this crate in the state machine. The layer's tables are in the same database.
pub(crate) const STATE_TABLES: &str = "
CREATE TABLE IF NOT EXISTS consensus_state (
    id INTEGER PRIMARY KEY CHECK (id = 1),
    position BLOB NOT NULL,
    membership BLOB NOT NULL
) STRICT;
CREATE TABLE IF NOT EXISTS consensus_members (
    node INTEGER PRIMARY KEY,
    nonce BLOB NOT NULL UNIQUE,
    -- 1: it takes part; 0: it was set aside; 2: it was forgotten, and only its keys count, if it comes back;
    -- 3: it was retired, and is refused if it comes back.
    active INTEGER NOT NULL,
    record BLOB NOT NULL,
    -- Cluster time in ms at which the member was set aside; 0 while it takes part.
    aside_since INTEGER NOT NULL DEFAULT 0,
    -- What an administrator wants of its vote: a `VotePolicy` of names.proto. If its keys were revoked, newcomers with
    -- one of them are refused.
    vote_policy INTEGER NOT NULL DEFAULT 0
) STRICT;
";

/// The tables of `history/`. The first `BeginEra` entry of a timeline creates them.
pub(crate) const HISTORY_TABLES: &str = "
CREATE TABLE consensus_fingerprints (
    next_index INTEGER PRIMARY KEY,
    -- Those of the entries before `next_index`, 4 big-endian bytes each.
    fingerprints BLOB NOT NULL
) STRICT;
CREATE TABLE consensus_eras (
    first_index INTEGER PRIMARY KEY,
    fingerprint INTEGER NOT NULL
) STRICT;
";

/// Keys of `meta` in `log.db`. Values are framed by [`seal`].
pub(crate) mod meta_key {
    /// [`super::Owner`].
    pub(crate) const OWNER: &str = "owner";
    /// [`super::Vote`].
    pub(crate) const VOTE: &str = "vote";
    /// [`super::LogId`]: the last entry known to be committed.
    pub(crate) const COMMITTED: &str = "committed";
    /// [`super::LogId`]: the last entry that was purged.
    pub(crate) const PURGED: &str = "purged";
}

impl From<&MemberRecord> for Record {
    fn from(record: &MemberRecord) -> Self {
        Self {
            control: record.control.clone(),
            data: record.data.clone(),
            name: record.name.clone(),
            zone: record.zone.clone(),
            host: record.host.clone(),
            site: record.site.clone(),
            level: record.level.get(),
            public_keys: encode_public_keys(&record.public_keys),
        }
    }
}

impl From<Record> for MemberRecord {
    fn from(record: Record) -> Self {
        Self {
            control: record.control,
            data: record.data,
            name: record.name,
            zone: record.zone,
            host: record.host,
            site: record.site,
            level: FeatureLevel::new(record.level),
            public_keys: public_keys(&record.public_keys),
        }
    }
}

pub(crate) fn encode_public_keys(keys: &[Digest]) -> Vec<Bytes> {
    keys.iter().map(|key| Bytes::copy_from_slice(key.bytes())).collect()
}

/// Parses the public keys of a member, skipping invalid ones.
pub(crate) fn public_keys(keys: &[Bytes]) -> Vec<Digest> {
    keys.iter().filter_map(|key| Digest::try_from(key.as_ref()).ok()).collect()
}

/// Encodes an entry as the log stores it, tag first.
pub(crate) fn encode_entry(time: ClusterTime, kind: Kind) -> Bytes {
    let entry = Entry { format: ENTRY_FORMAT, cluster_time: time.as_millis(), kind: Some(kind) };
    tagged(TAG_ENTRY, &entry)
}

pub(crate) const fn history(step: Step) -> Kind {
    Kind::History(HistoryStep { step: Some(step) })
}

/// The step in an encoded entry. Skips all other kinds of entries without decoding them.
pub(crate) fn peek_history(payload: &[u8]) -> Option<Step> {
    #[derive(Message)]
    struct HistoryEntry {
        #[prost(message, optional, tag = "30")]
        history: Option<HistoryStep>,
    }
    HistoryEntry::decode(payload.get(1..)?).ok()?.history?.step
}

/// Encodes `tag`, then `message`.
pub(crate) fn tagged(tag: u8, message: &impl Message) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + message.encoded_len());
    out.put_u8(tag);
    message.encode_raw(&mut out);
    out.freeze()
}

/// The inverse of [`encode_entry`].
pub(crate) fn decode_entry(payload: &Bytes) -> io::Result<Entry> {
    let entry = match payload.split_first() {
        Some((&TAG_ENTRY, _)) => Entry::decode(payload.slice(1..)).map_err(invalid)?,
        _ => return Err(invalid("a log entry has an unknown tag")),
    };
    if entry.format > ENTRY_FORMAT {
        return Err(newer_build_error(format!(
            "a log entry has format {}, this build reads up to {ENTRY_FORMAT}: upgrade this member",
            entry.format
        )));
    }
    let is_known = match &entry.kind {
        None => false,
        Some(Kind::SetVotePolicy(set)) => VotePolicy::try_from(set.policy).is_ok(),
        Some(_) => true,
    };
    if !is_known || 1 + entry.encoded_len() != payload.len() {
        return Err(unknown_format_error("a log entry"));
    }
    Ok(entry)
}

/// Decodes a layer's command. Fails if the command has fields that this build does not know. prost drops unknown
/// fields, so they are detected by comparing the encoded lengths.
pub(crate) fn decode_command<C: Message + Default>(body: Bytes) -> io::Result<C> {
    let length = body.len();
    let command = C::decode(body).map_err(invalid)?;
    if command.encoded_len() != length {
        return Err(unknown_format_error("a command"));
    }
    Ok(command)
}

fn unknown_format_error(what: &str) -> io::Error {
    newer_build_error(format!("{what} contains fields or values that this build does not know: upgrade this member"))
}

/// An error for data that appears to come from a newer build.
pub(crate) fn newer_build_error(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, reason)
}

/// Encodes `message` followed by its checksum. Used for values that are stored individually.
pub(crate) fn seal(message: &impl Message) -> Vec<u8> {
    let mut out = message.encode_to_vec();
    let checksum = crc64(&out);
    out.extend_from_slice(&checksum.to_be_bytes());
    out
}

/// The inverse of [`seal`].
pub(crate) fn unseal<T: Message + Default>(what: &str, sealed: &[u8]) -> io::Result<T> {
    let broken = || invalid(format!("{what} fails its checksum"));
    let (content, checksum) = sealed.split_last_chunk::<8>().ok_or_else(broken)?;
    if crc64(content) != u64::from_be_bytes(*checksum) {
        return Err(broken());
    }
    T::decode(content).map_err(invalid)
}

/// The checksum of a log row. It also covers the index and the term, so that a misplaced row fails verification.
pub(crate) fn row_checksum(index: u64, term: u64, payload: &[u8]) -> u64 {
    let mut place = [0_u8; 24];
    let parts = [index, term, crc64(payload)];
    for (slot, part) in place.chunks_exact_mut(8).zip(parts) {
        slot.copy_from_slice(&part.to_be_bytes());
    }
    crc64(&place)
}

pub(crate) fn invalid(reason: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flipped_bit_is_detected() {
        let vote = Vote { term: 7, node: 3, committed: true };
        let sealed = seal(&vote);
        assert_eq!(unseal::<Vote>("vote", &sealed).unwrap(), vote);
        for at in 0..sealed.len() {
            let mut broken = sealed.clone();
            broken[at] ^= 1;
            assert!(unseal::<Vote>("vote", &broken).is_err());
        }
        assert_ne!(row_checksum(1, 2, b"x"), row_checksum(2, 1, b"x"));
    }

    #[test]
    fn formats_are_frozen() {
        let entry = encode_entry(
            ClusterTime::from_millis(300),
            Kind::Commands(Commands { commands: vec![Command { epoch: Some(5), body: Bytes::from_static(b"ab") }] }),
        );
        assert_eq!(entry.as_ref(), [1, 8, 1, 16, 172, 2, 26, 8, 10, 6, 8, 5, 18, 2, b'a', b'b']);
        assert_eq!(decode_entry(&entry).unwrap().cluster_time, 300);
        assert_eq!(row_checksum(1, 2, b"abc"), 9_623_840_569_329_122_096);
    }

    #[test]
    fn newer_entries_are_refused() {
        let entry = Entry { format: ENTRY_FORMAT + 1, cluster_time: 0, kind: None };
        assert!(decode_entry(&tagged(TAG_ENTRY, &entry)).is_err());
        assert!(decode_entry(&Bytes::new()).is_err());
        // An entry of a kind that only a newer build knows.
        let newer = Bytes::from_static(&[TAG_ENTRY, 8, 1, 0xfa, 0x01, 0]);
        assert!(decode_entry(&newer).unwrap_err().to_string().contains("upgrade"));
    }
}
