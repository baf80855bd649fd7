//! Identifier types. Each concept has its own newtype, which is parsed and printed in one place.
//!
//! There are two families. **Counters** (`u64`, printed in decimal) come from committed Raft entries and therefore
//! never repeat within their group. **Tokens** (128 random bits, printed as 32 hex digits) need no coordination.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use hex::FromHex;

/// A string is not an identifier of the expected kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{text}' is not a {kind}: expected {expected}")]
pub struct ParseIdError {
    kind: &'static str,
    expected: &'static str,
    text: String,
}

impl ParseIdError {
    fn of_text(kind: &'static str, expected: &'static str, text: &str) -> Self {
        Self { kind, expected, text: text.to_owned() }
    }

    fn of_bytes(kind: &'static str, expected: &'static str, bytes: &[u8]) -> Self {
        Self { kind, expected, text: format!("{} bytes", bytes.len()) }
    }
}

macro_rules! counter {
    ($(#[$doc:meta])* $name:ident, $kind:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, serde::Serialize, serde::Deserialize)]
        #[serde(transparent)]
        pub struct $name(u64);

        impl $name {
            /// Wraps a number that comes from a committed entry.
            pub const fn new(number: u64) -> Self {
                Self(number)
            }

            /// The number, for wire and disk.
            pub const fn get(self) -> u64 {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self.0)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;
            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                text.parse().map(Self).map_err(|_| ParseIdError::of_text($kind, "a decimal number", text))
            }
        }
    };
}

macro_rules! token {
    ($(#[$doc:meta])* $name:ident, $kind:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name([u8; 16]);

        impl $name {
            /// Wraps 128 bits that came from a random source, the wire or the disk.
            pub const fn new(bits: [u8; 16]) -> Self {
                Self(bits)
            }

            /// The bits, for wire and disk.
            pub const fn bytes(&self) -> &[u8; 16] {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&hex::encode(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;
            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                let bits = FromHex::from_hex(text);
                bits.map(Self).map_err(|_| ParseIdError::of_text($kind, "32 hexadecimal digits", text))
            }
        }

        impl TryFrom<&[u8]> for $name {
            type Error = ParseIdError;
            fn try_from(bytes: &[u8]) -> Result<Self, ParseIdError> {
                bytes.try_into().map(Self).map_err(|_| ParseIdError::of_bytes($kind, "16 bytes", bytes))
            }
        }

        impl TryFrom<String> for $name {
            type Error = ParseIdError;
            fn try_from(text: String) -> Result<Self, ParseIdError> {
                text.parse()
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> String {
                id.to_string()
            }
        }
    };
}

counter!(
    /// Identifies a member of one Raft group by the log index of its committed join entry (1 for the first member). The
    /// node stores the id in its data directory. The id is never derived from a hostname, an ordinal or an address. A
    /// node whose disk was emptied gets a new id.
    NodeId,
    "node id"
);
counter!(
    /// Identifies one period of leadership. The epoch is the log index of the `LeaderStarted` entry, which the leader
    /// commits before it sends any order (instruction) to a node. Receivers refuse orders whose epoch is lower than the
    /// highest they have seen (P7).
    Epoch,
    "epoch"
);
counter!(
    /// A position in one group's Raft log.
    LogIndex,
    "log index"
);

/// Identifies an entry of a Raft log. Of two logs, the one whose last entry is greater is the later one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEntryId {
    /// The term of the leader that has appended the entry.
    pub term: u64,
    /// The entry's position.
    pub index: LogIndex,
}

counter!(
    /// Identifies an upload session. The id comes from the names group's committed counter. One upload creates at most
    /// one version.
    UploadId,
    "upload id"
);
counter!(
    /// A cluster's own sequence number for an upload, written into every chunk record. The leader takes it from a block
    /// of numbers reserved by a commit. The highest reserved number is the cluster's high-water mark. If a chunk record
    /// has a number at or below the mark, its upload is dead unless the cluster lists it as live. A record with a
    /// number above the mark proves that the cluster lost state.
    ClusterUploadSeq,
    "upload number"
);
counter!(
    /// Identifies a version, the immutable content of a file. The number equals the [`UploadId`] of its upload.
    VersionId,
    "version id"
);
counter!(
    /// A user account of the installation.
    UserId,
    "user id"
);
counter!(
    /// A top-level namespace with an owner and a quota.
    BucketId,
    "bucket id"
);
counter!(
    /// A directory. Its parent and name are columns of its row, so that a rename changes one row.
    DirectoryId,
    "directory id"
);
counter!(
    /// How many times the state of a cluster or of the names group has been founded or rebuilt.
    ClusterGeneration,
    "cluster generation"
);
counter!(
    /// Distinguishes the stored copies of an attempt. The copies that an upload writes have generation 1. Every later
    /// copy gets a higher number from a counter in the cluster's log.
    Generation,
    "generation"
);
counter!(
    /// A data-plane key of one cluster. Nodes accept the current key and previous ones.
    KeyId,
    "key id"
);

token!(
    /// One Raft group of the installation: a cluster or the names group. Chosen when the group is founded.
    ClusterId,
    "cluster id"
);
token!(
    /// One data directory of one node. Chosen when the node first uses the directory.
    DiskId,
    "disk id"
);
token!(
    /// The key that a client chooses for each upload, so that a retry finds the same session (P4).
    IdempotencyKey,
    "idempotency key"
);
token!(
    /// Identifies one request in logs and error messages.
    RequestId,
    "request id"
);
token!(
    /// Identifies a join request. A node persists the nonce before sending the request, so that a retry after a lost
    /// reply is not committed twice.
    JoinNonce,
    "join nonce"
);

impl UploadId {
    /// The id of the version that this upload creates if it is published.
    pub const fn version(self) -> VersionId {
        VersionId::new(self.0)
    }
}

impl Generation {
    /// The generation of the copies that an upload writes.
    pub const FIRST: Self = Self(1);
}

impl VersionId {
    /// The upload that made this version.
    pub const fn upload(self) -> UploadId {
        UploadId::new(self.0)
    }
}

/// Identifies one attempt to write one chunk. The id is unique in its cluster without needing a commit, because each
/// epoch has one leader and that leader numbers its attempts. Printed as `epoch-sequence`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct AttemptId {
    epoch: u64,
    sequence: u64,
}

impl AttemptId {
    /// Sorts before every attempt that a leader plans.
    pub const MIN: Self = Self { epoch: 0, sequence: 0 };
    /// Sorts after every attempt that a leader plans.
    pub const MAX: Self = Self { epoch: u64::MAX, sequence: u64::MAX };

    /// The `sequence`-th attempt planned by the leader of `epoch`.
    pub const fn new(epoch: Epoch, sequence: u64) -> Self {
        Self { epoch: epoch.get(), sequence }
    }

    /// The epoch whose leader planned the attempt.
    pub const fn epoch(self) -> Epoch {
        Epoch::new(self.epoch)
    }

    /// The attempt's number within its epoch.
    pub const fn sequence(self) -> u64 {
        self.sequence
    }

    /// 16 bytes, big endian, so that the encoding sorts by epoch and then by sequence. One user's attempts within an
    /// epoch sort in planning order.
    pub fn to_bytes(self) -> [u8; 16] {
        ((u128::from(self.epoch) << 64) | u128::from(self.sequence)).to_be_bytes()
    }

    /// The inverse of [`AttemptId::to_bytes`].
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        let bits = u128::from_be_bytes(bytes);
        Self { epoch: (bits >> 64) as u64, sequence: bits as u64 }
    }
}

impl fmt::Display for AttemptId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.epoch, self.sequence)
    }
}

impl fmt::Debug for AttemptId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AttemptId({self})")
    }
}

impl FromStr for AttemptId {
    type Err = ParseIdError;
    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let parse = || {
            let (epoch, sequence) = text.split_once('-')?;
            Some(Self { epoch: epoch.parse().ok()?, sequence: sequence.parse().ok()? })
        };
        parse().ok_or_else(|| ParseIdError::of_text("attempt id", "epoch-sequence, both decimal", text))
    }
}

impl TryFrom<&[u8]> for AttemptId {
    type Error = ParseIdError;
    fn try_from(bytes: &[u8]) -> Result<Self, ParseIdError> {
        bytes.try_into().map(Self::from_bytes).map_err(|_| ParseIdError::of_bytes("attempt id", "16 bytes", bytes))
    }
}

/// One stored copy of an attempt. A node whose copy was damaged or dropped can store the attempt again under a higher
/// generation, so an order to drop the old copy never affects the new copy. Printed as `epoch-sequence.generation`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId {
    attempt: AttemptId,
    generation: Generation,
}

impl ReplicaId {
    /// The copy of `attempt` that has this `generation`.
    pub const fn new(attempt: AttemptId, generation: Generation) -> Self {
        Self { attempt, generation }
    }

    /// The copy that an upload writes.
    pub const fn first(attempt: AttemptId) -> Self {
        Self::new(attempt, Generation::FIRST)
    }

    /// The ids of all copies that `attempt` can have, in order.
    pub const fn all_of(attempt: AttemptId) -> RangeInclusive<Self> {
        RangeInclusive::new(Self::new(attempt, Generation(0)), Self::new(attempt, Generation(u64::MAX)))
    }

    /// The attempt whose bytes the replica holds.
    pub const fn attempt(self) -> AttemptId {
        self.attempt
    }

    /// Which copy of the attempt it is.
    pub const fn generation(self) -> Generation {
        self.generation
    }

    /// 24 bytes, big endian: the attempt, then the generation. The encoding sorts in the same order as the ids.
    pub fn to_bytes(self) -> [u8; 24] {
        let mut bytes = [0; 24];
        let (attempt, generation) = bytes.split_at_mut(16);
        attempt.copy_from_slice(&self.attempt.to_bytes());
        generation.copy_from_slice(&self.generation.0.to_be_bytes());
        bytes
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.attempt, self.generation)
    }
}

impl fmt::Debug for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplicaId({self})")
    }
}

impl FromStr for ReplicaId {
    type Err = ParseIdError;
    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let parse = || {
            let (attempt, generation) = text.split_once('.')?;
            Some(Self { attempt: attempt.parse().ok()?, generation: generation.parse().ok()? })
        };
        parse().ok_or_else(|| ParseIdError::of_text("replica id", "epoch-sequence.generation, all decimal", text))
    }
}

impl TryFrom<&[u8]> for ReplicaId {
    type Error = ParseIdError;
    fn try_from(bytes: &[u8]) -> Result<Self, ParseIdError> {
        let parse = || {
            let (attempt, generation) = bytes.split_first_chunk::<16>()?;
            let generation = u64::from_be_bytes(generation.try_into().ok()?);
            Some(Self { attempt: AttemptId::from_bytes(*attempt), generation: Generation(generation) })
        };
        parse().ok_or_else(|| ParseIdError::of_bytes("replica id", "24 bytes", bytes))
    }
}

/// A BLAKE3 digest (32 bytes), printed as `b3sum` prints it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest([u8; 32]);

impl Digest {
    /// Wraps 32 bytes of BLAKE3 output.
    pub const fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The bytes, for wire and disk.
    pub const fn bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Digest({self})")
    }
}

impl TryFrom<&[u8]> for Digest {
    type Error = ParseIdError;
    fn try_from(bytes: &[u8]) -> Result<Self, ParseIdError> {
        bytes.try_into().map(Self).map_err(|_| ParseIdError::of_bytes("digest", "32 bytes", bytes))
    }
}

impl FromStr for Digest {
    type Err = ParseIdError;
    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        FromHex::from_hex(text).map(Self).map_err(|_| ParseIdError::of_text("digest", "64 hexadecimal digits", text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_print_and_parse() {
        let id = ClusterId::new([0xab; 16]);
        assert_eq!(id.to_string().parse::<ClusterId>(), Ok(id));
        assert!("abc".parse::<ClusterId>().is_err());
        assert!("+0000000000000000000000000000000".parse::<ClusterId>().is_err());
        let digest = Digest::new(std::array::from_fn(|at| at as u8));
        assert_eq!(digest.to_string().parse(), Ok(digest));
        assert!(id.to_string().parse::<Digest>().is_err());
    }

    #[test]
    fn attempts_order_by_epoch_then_sequence() {
        let early = AttemptId::new(Epoch::new(1), u64::MAX);
        let late = AttemptId::new(Epoch::new(2), 0);
        assert!(early.to_bytes() < late.to_bytes());
        assert_eq!(AttemptId::from_bytes(early.to_bytes()), early);
        assert_eq!(late.to_string().parse::<AttemptId>(), Ok(late));
    }

    #[test]
    fn replicas_order_by_attempt_then_generation() {
        let attempt = |sequence| AttemptId::new(Epoch::new(1), sequence);
        let replica = |sequence, generation| ReplicaId::new(attempt(sequence), Generation::new(generation));
        let ordered = [replica(1, 1), replica(1, 2), replica(1, u64::MAX), replica(2, 1)];
        assert!(ordered.is_sorted() && ordered.map(ReplicaId::to_bytes).is_sorted());
        assert_eq!(ReplicaId::first(attempt(1)), ordered[0]);
        assert_eq!(ordered.map(|id| ReplicaId::all_of(attempt(1)).contains(&id)), [true, true, true, false]);
        for id in ordered {
            assert_eq!(ReplicaId::try_from(&id.to_bytes()[..]), Ok(id));
            assert_eq!(id.to_string().parse::<ReplicaId>(), Ok(id));
        }
        assert_eq!(ordered[1].to_string(), "1-1.2");
        for text in ["1-1", "1-1.", "1.1", "1-1.1.1"] {
            assert!(text.parse::<ReplicaId>().is_err(), "{text}");
        }
        for length in [0, 16, 23, 25] {
            assert!(ReplicaId::try_from(&[0; 32][..length]).is_err(), "{length} bytes");
        }
    }
}
