//! The work of one command, and how its outcome becomes the reply.

use std::collections::BTreeMap;

use proto::error::RpcError;
use proto::kv::v1::{Batch, ExecuteReply, OperationResult, RunScriptsReply, RunScriptsRequest};
use proto::kv::{BATCH_BYTES_MAX, check_batches, check_keys_share_slot, check_operations, check_size, shard_of};

use super::operations::{Plan, ReplyFormat};
use super::reply::Outcome;
use crate::merging::{Caller, Executed};

/// Builds a reply.
pub(super) type Finish<T> = Box<dyn FnOnce(T) -> Outcome + Send + Sync>;

pub(super) enum Job {
    Done(Outcome),
    /// At most one batch for each shard.
    Batches(Vec<Part>, Finish<Vec<Executed>>),
    Scripts(Box<RunScriptsRequest>, Finish<Result<RunScriptsReply, RpcError>>),
}

pub(super) struct Part {
    pub(super) shard: u32,
    pub(super) batch: Batch,
    pub(super) outcome: Option<Executed>,
}

/// The shard of keys that must change atomically. If the store has several shards, all keys must have the same hash
/// slot. Without this rule, success would depend on which keys happen to share a shard.
pub(super) fn shard_of_all<'a>(caller: &Caller, keys: impl Iterator<Item = &'a [u8]>) -> Result<u32, RpcError> {
    let (shards, mut keys) = (caller.access.store.definition.shards, keys.peekable());
    let Some(first) = keys.peek().copied().filter(|_| shards > 1) else { return Ok(0) };
    check_keys_share_slot(keys).map(|()| shard_of(first, shards))
}

impl Part {
    /// Checks the limits and the caller's rights.
    pub(super) fn new(caller: &Caller, shard: u32, batch: Batch) -> Result<Self, RpcError> {
        check_batches(std::slice::from_ref(&batch))?;
        caller.access.require(batch.needs()).map(|()| Self { shard, batch, outcome: None })
    }
}

impl Job {
    /// The job of one command. Its operations are atomic within each shard.
    pub(super) fn of_plan(caller: &Caller, Plan { operations, answer }: Plan) -> Outcome<Self> {
        let shards = caller.access.store.definition.shards;
        if shards == 1 || operations.len() == 1 || answer == ReplyFormat::Applied {
            let batch = Batch::of(operations);
            let part = Part::new(caller, shard_of_all(caller, batch.keys())?, batch)?;
            let finish = move |mut outcomes: Vec<Executed>| {
                let steps = outcomes.pop().transpose().map_err(|error| answer.error(error))?;
                Ok(answer.reply(steps.and_then(|mut steps| steps.pop()).unwrap_or_default()))
            };
            return Ok(Self::Batches(vec![part], Box::new(finish)));
        }
        check_operations(&operations)?;
        let mut by_shard: BTreeMap<u32, (Vec<usize>, Vec<_>)> = BTreeMap::new();
        for (place, operation) in operations.into_iter().enumerate() {
            by_shard.entry(shard_of(&operation.key, shards)).or_default().extend([(place, operation)]);
        }
        let (mut places, mut parts) = (Vec::new(), Vec::new());
        for (shard, (of_shard, operations)) in by_shard {
            places.extend(of_shard);
            parts.push(Part::new(caller, shard, Batch::of(operations))?);
        }
        let finish = move |outcomes: Vec<Executed>| {
            let steps = outcomes.into_iter().collect::<Result<Vec<_>, _>>()?;
            let results = steps.into_iter().flatten().flat_map(|step| step.results);
            let results: Vec<OperationResult> =
                BTreeMap::from_iter(places.into_iter().zip(results)).into_values().collect();
            check_size("reply", results.iter().map(|result| result.value.len()).sum(), BATCH_BYTES_MAX)?;
            Ok(answer.reply(ExecuteReply { results, condition_failed: false }))
        };
        Ok(Self::Batches(parts, Box::new(finish)))
    }

    /// The batches that have no outcome yet.
    pub(super) fn open_parts(&mut self) -> impl Iterator<Item = &mut Part> {
        let parts = if let Self::Batches(parts, _) = self { parts.as_mut_slice() } else { &mut [] };
        parts.iter_mut().filter(|part| part.outcome.is_none())
    }
}
