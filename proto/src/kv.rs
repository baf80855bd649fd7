//! Key-value stores: their messages, their limits, and the mapping of keys to shards.
//!
//! The mapping decides where keys are stored, so it can never change (P12).

use std::ops::RangeInclusive;
use std::time::Duration;

use common::error::Kind;
use crc_fast::CrcAlgorithm;
use parking_lot::Mutex;

use crate::error::{ErrorCode, RpcError};
use crate::rights::Rights;
use v1::operation::{Change, Condition};

generated!(pub, "kv");

/// The number of hash slots, as in Redis Cluster.
pub const SLOTS: u32 = 16_384;
/// The longest key, in bytes.
pub const KEY_BYTES_MAX: usize = 4 << 10;
/// The longest value, in bytes.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
/// Maximum number of operations in one batch, and of keys in one page of a scan.
pub const OPERATIONS_MAX: usize = 1000;
/// Maximum total size of the keys and values in one batch, in bytes. The values in a reply have the same limit.
pub const BATCH_BYTES_MAX: usize = 8 << 20;
/// The largest encoded request or reply.
pub const MESSAGE_BYTES_MAX: usize = BATCH_BYTES_MAX + (128 << 10);
/// The longest time to live: 100 years.
pub const TTL_MILLIS_MAX: u64 = 100 * 365 * 86_400_000;
/// The latest deadline, as a Unix time: the end of the year 9999.
pub const DEADLINE_MILLIS_MAX: u64 = 253_402_300_799_999;
/// Shards in one store.
pub const SHARDS_MAX: u32 = 64;
/// Stores in an installation.
pub const STORES_MAX: u64 = 64;
/// A new store is refused if its cluster would have more replicas than this per node, on average.
pub const REPLICAS_PER_NODE_MAX: u64 = 64;
/// The lifetime of a store's ticket. It bounds the time until the removal of a grant takes effect.
pub const TICKET_LIFETIME: Duration = Duration::from_secs(60);

/// The hash slot of `key`. If the key has a non-empty hash tag, such as `user1` in `{user1}.name`, only the tag counts.
pub fn slot_of(key: &[u8]) -> u32 {
    let tag = || {
        let rest = key.get(key.iter().position(|byte| *byte == b'{')? + 1..)?;
        rest.get(..rest.iter().position(|byte| *byte == b'}')?).filter(|tag| !tag.is_empty())
    };
    crc_fast::checksum(CrcAlgorithm::Crc16Xmodem, tag().unwrap_or(key)) as u32 % SLOTS
}

/// The index of the shard that holds `key`, in a store with `shards` shards.
pub fn shard_of(key: &[u8], shards: u32) -> u32 {
    slot_of(key) * shards / SLOTS
}

/// The hash slots of a shard. `shard` must be below `shards`.
pub fn slots_of(shard: u32, shards: u32) -> RangeInclusive<u32> {
    let first = |shard: u32| (shard * SLOTS).div_ceil(shards);
    first(shard)..=first(shard + 1) - 1
}

/// Checks a batch against the limits.
///
/// # Errors
/// The batch is empty or too large, or an operation is invalid.
pub fn check_operations(operations: &[v1::Operation]) -> Result<(), RpcError> {
    check_count(operations.len(), 1)?;
    let bytes = operations.iter().map(v1::Operation::checked_bytes).sum::<Result<usize, _>>()?;
    check_size("batch", bytes, BATCH_BYTES_MAX).map(drop)
}

/// Checks the batches of one request against the limits. Returns the size of their keys and values.
///
/// # Errors
/// The batches are too large, or an operation is invalid.
pub fn check_batches(batches: &[v1::Batch]) -> Result<usize, RpcError> {
    let (operations, watches) =
        (|| batches.iter().flat_map(v1::Batch::operations), || batches.iter().flat_map(|it| &it.watches));
    let steps = batches.iter().map(|batch| batch.steps.len()).sum();
    [batches.len(), steps, operations().count(), watches().count()]
        .into_iter()
        .try_for_each(|count| check_count(count, 0))?;
    let of_watches = watches().map(|watch| check_size("key", watch.key.len(), KEY_BYTES_MAX));
    let bytes = operations().map(v1::Operation::checked_bytes).chain(of_watches).sum::<Result<usize, _>>()?;
    check_size("batch", bytes, BATCH_BYTES_MAX)
}

fn check_count(count: usize, count_min: usize) -> Result<(), RpcError> {
    if (count_min..=OPERATIONS_MAX).contains(&count) {
        return Ok(());
    }
    let code = if count == 0 { ErrorCode::Invalid } else { ErrorCode::TooMany };
    Err(RpcError::new(Kind::Invalid, code, format!("a batch must have 1 to {OPERATIONS_MAX} operations, not {count}")))
}

impl v1::Batch {
    /// A batch with one step.
    pub fn of(operations: Vec<v1::Operation>) -> Self {
        Self { steps: vec![v1::Step { operations }], ..Self::default() }
    }

    /// The operations of all steps.
    pub fn operations(&self) -> impl Iterator<Item = &v1::Operation> {
        self.steps.iter().flat_map(|step| &step.operations)
    }

    /// The keys of the watches and the operations.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.watches.iter().map(|watch| watch.key.as_ref()).chain(self.operations().map(|it| it.key.as_ref()))
    }

    /// Whether an operation may change a key.
    pub fn is_write(&self) -> bool {
        self.operations().any(|operation| operation.change.is_some())
    }

    /// The rights that the batch needs.
    pub fn needs(&self) -> Rights {
        let of_watches = if self.watches.is_empty() { Rights::NONE } else { Rights::READ };
        self.operations().fold(of_watches, |needs, operation| needs.union(operation.needs()))
    }
}

/// Checks that all keys of a batch have the same hash slot.
///
/// # Errors
/// The keys have different hash slots.
pub fn check_one_slot(operations: &[v1::Operation]) -> Result<(), RpcError> {
    check_keys_share_slot(operations.iter().map(|operation| operation.key.as_ref()))
}

/// Like [`check_one_slot`], given the keys.
///
/// # Errors
/// The keys have different hash slots.
pub fn check_keys_share_slot<'a>(keys: impl Iterator<Item = &'a [u8]>) -> Result<(), RpcError> {
    let mut slots = keys.map(slot_of);
    let first = slots.next();
    if slots.all(|slot| Some(slot) == first) {
        return Ok(());
    }
    let error = RpcError::new(Kind::Invalid, ErrorCode::KvCrossSlot, "the keys of a batch must have one hash slot");
    Err(error.hint("give them the same hash tag, as in {user1}.name and {user1}.mail"))
}

/// Checks the size `bytes` and returns it. `part` names the item in the error text, for example "key".
///
/// # Errors
/// The size exceeds `bytes_max`.
pub fn check_size(part: &str, bytes: usize, bytes_max: usize) -> Result<usize, RpcError> {
    if bytes <= bytes_max {
        return Ok(bytes);
    }
    let message = format!("the {part} has {bytes} bytes, and the limit is {bytes_max}");
    Err(RpcError::new(Kind::Invalid, ErrorCode::TooLarge, message))
}

/// The permanent error for a request to a lost shard.
pub fn lost_error(store: &str, shard: u32) -> RpcError {
    let message = format!("shard {shard} of store '{store}' is lost: too few of its replicas still have their data");
    RpcError::new(Kind::Corrupt, ErrorCode::KvLost, message).hint(format!(
        "an administrator rebuilds it from a surviving replica with `dbfs kv rebuild {store}`, restores it with `dbfs \
         backup restore DIR --kv {store}`, or empties it with `dbfs kv reset {store}`"
    ))
}

impl v1::Operation {
    /// The rights that the operation needs.
    pub fn needs(&self) -> Rights {
        let of_change = match self.change {
            None => Rights::READ,
            Some(Change::Put(_) | Change::Expire(_)) => Rights::WRITE,
            Some(Change::Delete(_)) => Rights::DELETE,
            Some(Change::Increment(_) | Change::IncrementFloat(_) | Change::Append(_)) => {
                Rights::READ.union(Rights::WRITE)
            }
        };
        let reveals_value =
            self.return_value || matches!(self.condition, Some(Condition::IfValue(_) | Condition::IfVersion(_)));
        if reveals_value { of_change.union(Rights::READ) } else { of_change }
    }

    /// The Unix time at which the operation lets the key expire, if it names one.
    const fn deadline_millis(&self) -> Option<u64> {
        match &self.change {
            Some(Change::Put(v1::Put { deadline_millis, .. }) | Change::Expire(v1::Expire { deadline_millis, .. })) => {
                *deadline_millis
            }
            _ => None,
        }
    }

    /// Validates the operation, and returns the size of its key and values.
    fn checked_bytes(&self) -> Result<usize, RpcError> {
        let invalid = |message| Err(RpcError::new(Kind::Invalid, ErrorCode::Invalid, message));
        let (value, ttl_millis) = match &self.change {
            Some(Change::Put(put)) => (put.value.len(), put.ttl_millis),
            Some(Change::Expire(expire)) => (0, expire.ttl_millis),
            Some(Change::Append(bytes)) => (bytes.len(), None),
            Some(Change::IncrementFloat(by)) if !by.is_finite() => return invalid("the increment must be finite"),
            _ => (0, None),
        };
        if ttl_millis.is_some_and(|ttl| ttl > TTL_MILLIS_MAX) {
            return invalid("the time to live must be at most 100 years");
        }
        if self.deadline_millis().is_some_and(|deadline| deadline > DEADLINE_MILLIS_MAX || ttl_millis.is_some()) {
            return invalid("a deadline must lie before the year 10000, and excludes a time to live");
        }
        let expected = if let Some(Condition::IfValue(value)) = &self.condition { value.len() } else { 0 };
        Ok(check_size("key", self.key.len(), KEY_BYTES_MAX)?
            + check_size("value", value, VALUE_BYTES_MAX)?
            + check_size("expected value", expected, VALUE_BYTES_MAX)?)
    }
}

/// Issues the ids that make writes apply exactly once (P4). Sessions are reused, and a shard stores one row per
/// session. The number of rows therefore depends on how many writes run concurrently, not on the total number of
/// writes.
#[derive(Debug, Default)]
pub struct WriteSessions(Mutex<Vec<v1::WriteId>>);

impl WriteSessions {
    /// Returns the id for a new write whose ticket was issued at `born_millis`.
    pub fn begin(&self, born_millis: u64, random: &common::random::Random) -> v1::WriteId {
        match self.0.lock().pop() {
            Some(last) => v1::WriteId { sequence: last.sequence + 1, born_millis, ..last },
            None => v1::WriteId { session: random.bytes::<16>().to_vec().into(), sequence: 1, born_millis },
        }
    }

    /// Frees the session of a write that will not be retried any more.
    pub fn end(&self, id: v1::WriteId) {
        self.0.lock().push(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_match_redis_cluster() {
        assert_eq!([&b"123456789"[..], b"foo", b"bar", b""].map(slot_of), [0x31c3, 12182, 5061, 0]);
        assert_eq!(slot_of(b"{foo}.name"), slot_of(b"foo"));
        assert_eq!(slot_of(b"x{bar}{foo}"), slot_of(b"bar"));
        assert_eq!(slot_of(b"x{{bar}}"), slot_of(b"{bar"));
        assert_ne!(slot_of(b"x{}{bar}"), slot_of(b"bar"));
    }

    #[test]
    fn slot_ranges_cover_all_slots_and_agree_with_shard_of() {
        for shards in 1..=SHARDS_MAX {
            assert!((0..shards).flat_map(|shard| slots_of(shard, shards)).eq(0..SLOTS));
            for key in (0..300_u32).map(u32::to_be_bytes) {
                assert!(slots_of(shard_of(&key, shards), shards).contains(&slot_of(&key)));
            }
        }
    }

    #[test]
    fn batches_at_the_limits_pass_and_larger_ones_fail() {
        let put = |key, value| v1::Operation {
            key: vec![0; key].into(),
            change: Some(Change::Put(v1::Put { value: vec![0; value].into(), ..v1::Put::default() })),
            ..v1::Operation::default()
        };
        let passes = |operation, count| check_operations(&vec![operation; count]).is_ok();
        assert!(passes(put(KEY_BYTES_MAX, VALUE_BYTES_MAX), 1) && passes(put(KEY_BYTES_MAX, 4096), OPERATIONS_MAX));
        assert!(!passes(put(KEY_BYTES_MAX + 1, 0), 1) && !passes(put(1, VALUE_BYTES_MAX + 1), 1));
        assert!(!passes(put(1, 1), 0) && !passes(put(1, 1), OPERATIONS_MAX + 1) && !passes(put(1, VALUE_BYTES_MAX), 8));
    }
}
