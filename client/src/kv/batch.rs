//! A batch applies several operations atomically and in order. All its keys are in one shard.

use std::time::Duration;

use bytes::Bytes;
use proto::kv::v1 as wire;
use proto::kv::v1::operation::{Change, Condition};

/// The operations for [`super::Store::batch`].
///
/// If the store has several shards, all keys must have the same hash slot. Keys with the same hash tag, such as
/// `{user1}.name` and `{user1}.mail`, always share a slot.
#[derive(Clone, PartialEq, Debug, Default)]
#[must_use]
pub struct Batch(pub(super) Vec<wire::Operation>);

/// The result of a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BatchOutcome {
    /// False if a condition failed. The batch then changed nothing.
    pub applied: bool,
    /// One per operation, in order. If a condition failed, the last result is that of the condition.
    pub results: Vec<OperationOutcome>,
}

/// The result of one operation of a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct OperationOutcome {
    /// Whether the key existed before the operation.
    pub existed: bool,
    /// The value that a `get` found, or the new value after an `increment`.
    pub value: Option<Bytes>,
    /// The remaining lifetime before the operation; `None` if the key had no expiry, or if the caller lacks the read
    /// right.
    pub ttl: Option<Duration>,
}

impl Batch {
    /// An empty batch.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Reads a key. The read sees the earlier operations of the batch.
    pub fn get(self, key: impl AsRef<[u8]>) -> Self {
        self.with(get(key.as_ref()))
    }

    /// Sets a key, and removes its expiry.
    pub fn put(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.with(put(key.as_ref(), value.as_ref(), None))
    }

    /// Sets a key that expires after `ttl`.
    pub fn put_with_ttl(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) -> Self {
        self.with(put(key.as_ref(), value.as_ref(), Some(ttl)))
    }

    /// Deletes a key, if it exists.
    pub fn delete(self, key: impl AsRef<[u8]>) -> Self {
        self.with(operation(key.as_ref(), Some(Change::Delete(wire::Delete {}))))
    }

    /// As [`super::Store::increment`]. If the increment fails, the whole batch fails.
    pub fn increment(self, key: impl AsRef<[u8]>, by: i64) -> Self {
        self.with(operation(key.as_ref(), Some(Change::Increment(by))))
    }

    /// Applies the batch only if the key has the value `expected` at this point in the batch. If `expected` is `None`,
    /// the key must not exist.
    pub fn require(self, key: impl AsRef<[u8]>, expected: Option<&[u8]>) -> Self {
        self.with(with_condition(expected, operation(key.as_ref(), None)))
    }

    fn with(mut self, operation: wire::Operation) -> Self {
        self.0.push(operation);
        self
    }

    pub(super) fn outcome(&self, reply: wire::ExecuteReply) -> BatchOutcome {
        let convert = |(operation, result): (&wire::Operation, wire::OperationResult)| {
            let incremented = result.changed && matches!(operation.change, Some(Change::Increment(_)));
            OperationOutcome {
                existed: result.existed,
                value: (incremented || (operation.return_value && result.existed)).then_some(result.value),
                ttl: result.ttl_millis.map(Duration::from_millis),
            }
        };
        BatchOutcome {
            applied: !reply.condition_failed,
            results: self.0.iter().zip(reply.results).map(convert).collect(),
        }
    }
}

pub(super) fn operation(key: &[u8], change: Option<Change>) -> wire::Operation {
    wire::Operation { key: Bytes::copy_from_slice(key), change, ..wire::Operation::default() }
}

pub(super) fn get(key: &[u8]) -> wire::Operation {
    wire::Operation { return_value: true, ..operation(key, None) }
}

pub(super) fn put(key: &[u8], value: &[u8], ttl: Option<Duration>) -> wire::Operation {
    let put = wire::Put { value: Bytes::copy_from_slice(value), ttl_millis: ttl.map(millis), ..wire::Put::default() };
    operation(key, Some(Change::Put(put)))
}

pub(super) fn with_condition(expected: Option<&[u8]>, operation: wire::Operation) -> wire::Operation {
    let condition = expected.map_or(Condition::IfExists(false), |it| Condition::IfValue(Bytes::copy_from_slice(it)));
    wire::Operation { condition: Some(condition), ..operation }
}

/// Converts `ttl` to milliseconds. Rounds up, because a lifetime of 0 would delete the key.
pub(super) fn millis(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
