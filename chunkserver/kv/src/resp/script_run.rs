//! Runs scripts on the leader of their shard. Lua never runs while a command is applied.
//!
//! The leader reads the declared keys, and runs the scripts on that copy. It commits their writes on the condition that
//! no declared key has changed, and otherwise starts again.
//!
//! Invariant (P4): the replies are committed with the writes, so a retry gets the replies of the run that was applied.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use common::error::Kind;
use prost::Message;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::{Batch, Refusal, RunScriptsReply, RunScriptsRequest};
use proto::kv::{BATCH_BYTES_MAX, KEY_BYTES_MAX, OPERATIONS_MAX, check_batches, check_operations, check_size};
use proto::kv_log::v1::Write;
use proto::rights::Rights;

use super::lua::budget::Budget;
use super::reply::{Outcome, Reply, quote};
use super::{lua, operations, table};
use crate::access::Access;
use crate::node::Node;
use crate::router::{Route, SCRIPT};
use crate::shard::batch::{Failure, Keys};
use crate::shard::requests::{self, Shard, refusal_error};

/// After this many conflicts, a run keeps the other writes of its shard waiting. Each conflict costs a Raft round,
/// while other scripts wait for the keys.
const OPTIMISTIC_RUNS: u32 = 1;
/// Only the expiry of a key can defeat the later runs.
const RUNS_MAX: u32 = 8;

impl Node {
    pub(crate) async fn run_scripts(&self, mut request: RunScriptsRequest) -> Result<RunScriptsReply, RpcError> {
        let target = request.target.take().unwrap_or_default();
        let access = self.authorize(&target.ticket)?;
        access.require(if request.watches.is_empty() { Rights::NONE } else { Rights::READ })?;
        let keys = Vec::from_iter(BTreeSet::from_iter(table::keys_of(&request).cloned()));
        if keys.len().max(request.commands.len()) > OPERATIONS_MAX {
            let message = format!("scripts may have at most {OPERATIONS_MAX} keys and commands");
            return Err(RpcError::new(Kind::Invalid, ErrorCode::TooMany, message));
        }
        keys.iter().try_for_each(|key| check_size("key", key.len(), KEY_BYTES_MAX).map(drop))?;
        access.store.check_shard(request.shard, keys.iter().map(Bytes::as_ref))?;
        let _own_id = self.complete_id(&access, &mut request.write_id, true)?;
        let route =
            Route { access: &access, target: &target, shard: request.shard, operation: (SCRIPT, 1), is_write: true };
        let was_sent = AtomicBool::new(request.is_retry);
        let attempt = || RunScriptsRequest { is_retry: was_sent.swap(true, Ordering::Relaxed), ..request.clone() };
        let local = |shard| self.run_as_leader(shard, &access, &keys, Arc::new(attempt()));
        self.route(&route, local, |target| RunScriptsRequest { target: Some(target), ..attempt() }).await
    }

    async fn run_as_leader(
        &self,
        shard: Shard,
        access: &Access,
        keys: &[Bytes],
        request: Arc<RunScriptsRequest>,
    ) -> Result<RunScriptsReply, RpcError> {
        let (clock, store) = (&self.seams.clock, access.store.definition.id);
        let (_keys, gate) = (self.scripts.lock_keys(store, keys).await, self.scripts.gate(store, request.shard));
        // On the keys as they are now, the scripts could exceed a limit before they reach the log.
        if request.is_retry
            && let Some(stored) = requests::stored_reply(&shard, request.write_id.clone()).await?
        {
            let refusal = requests::refusal_of(&stored);
            return stored.result.ok_or_else(|| refusal_error(refusal));
        }
        for number in 0..RUNS_MAX {
            let alone = if number >= OPTIMISTIC_RUNS { Some(gate.write().await) } else { None };
            let (loaded, are_unchanged) = requests::load(&shard, clock, keys.to_vec(), request.watches.clone()).await?;
            let declared = keys.to_vec();
            let run = Run { keys: loaded, declared, access: access.clone(), wall_millis: clock.wall().as_millis() };
            let asked = Arc::clone(&request);
            let (batch, result) = self.run_lua(move || run.all(&asked, !are_unchanged)).await?;
            check_size(
                "script's changes and reply",
                check_batches(std::slice::from_ref(&batch))? + result.encoded_len(),
                BATCH_BYTES_MAX,
            )?;
            // A retry goes through the log even if it writes nothing, to learn whether an earlier attempt was applied.
            if !batch.is_write() && !request.is_retry {
                let replies = requests::read(&shard, clock, false, vec![batch]).await?;
                if replies.iter().all(|reply| reply.refusal() == Refusal::None) {
                    return Ok(result);
                }
                continue;
            }
            let _turn = if alone.is_none() { Some(gate.read().await) } else { None };
            let write =
                Write { batches: vec![batch], result: Some(result), id: request.write_id.clone(), ..Write::default() };
            match self.commit(&shard, access, write).await {
                Err(error) if error.code == ErrorCode::KvCondition => {}
                reply => return reply?.result.ok_or_else(|| RpcError::outcome_unknown(Kind::Conflict)),
            }
        }
        Err(RpcError::new(Kind::Busy, ErrorCode::Busy, "the script's keys keep changing"))
    }

    /// Runs `work` on a thread that may block.
    pub(super) async fn run_lua<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RpcError> {
        let permit = Arc::clone(&self.scripts.running).acquire_owned().await;
        let running = tokio::task::spawn_blocking(move || (work(), permit).0);
        running
            .await
            .map_err(|error| RpcError::new(Kind::Fatal, ErrorCode::Panic, format!("the script has failed: {error}")))
    }
}

/// One run of a request's commands, on a copy of their keys.
struct Run {
    keys: Keys,
    /// In order.
    declared: Vec<Bytes>,
    access: Access,
    wall_millis: u64,
}

impl Run {
    /// Runs no command if a watched key has `changed`.
    fn all(mut self, request: &RunScriptsRequest, changed: bool) -> (Batch, RunScriptsReply) {
        let (mut replies, mut bytes, budget) = (Vec::new(), 0, Budget::new());
        // Replies beyond the limit fail the whole request.
        for command in request.commands.iter().filter(|_| !changed) {
            let (Ok(reply) | Err(reply)) = self.command(&command.words, &budget);
            let mut encoded = Vec::new();
            reply.encode(request.resp3, &mut encoded);
            bytes += encoded.len();
            replies.push(encoded.into());
            if bytes > BATCH_BYTES_MAX {
                break;
            }
        }
        (self.keys.into_batch(), RunScriptsReply { replies, changed })
    }

    fn command(&mut self, words: &[Bytes], budget: &Budget) -> Outcome {
        let command = table::check(words)?;
        if !matches!(command.name, "eval" | "eval_ro") {
            return self.call(words, false);
        }
        let ((source, keys, arguments), before) =
            (table::split_script(words.get(1..).unwrap_or_default())?, self.keys.clone());
        let is_read_only = command.name == "eval_ro" || lua::is_read_only(source);
        let mut call = |words: &[Bytes]| self.call(words, is_read_only).unwrap_or_else(|error| error);
        // A script that exceeds a limit changes nothing.
        lua::run(source, keys, arguments, budget, &mut call).inspect_err(|_| self.keys = before)
    }

    /// Answers `redis.call`, or a command of a transaction.
    fn call(&mut self, words: &[Bytes], is_read_only: bool) -> Outcome {
        let command = table::check(words)?;
        let plan = match (command.name, words.get(1..).unwrap_or_default()) {
            ("time", _) => return Ok(Reply::time(self.wall_millis)),
            ("ping", []) => return Ok(Reply::Status("PONG")),
            ("ping" | "echo", [text]) => return Ok(Reply::Bulk(text.clone())),
            (name @ ("rename" | "renamenx"), [from, to]) => {
                return self.rename(from, to, name == "renamenx", is_read_only);
            }
            (name, arguments) if command.has_plan() => operations::plan(name, arguments)?,
            (name, _) => return Err(Reply::error(format!("'{name}' is not allowed in a script"))),
        };
        check_operations(&plan.operations)?;
        for operation in &plan.operations {
            self.access.require(operation.needs())?;
            if self.declared.binary_search(&operation.key).is_err() {
                return Err(Reply::error(format!(
                    "the script uses the key '{}', which is not in KEYS",
                    quote(&operation.key)
                )));
            }
            if is_read_only && operation.change.is_some() {
                return Err(Reply::error("Write commands are not allowed from read-only scripts."));
            }
        }
        match self.keys.step(None, &plan.operations) {
            Ok(executed) => Ok(plan.answer.reply(executed)),
            Err(Failure::Refused(refusal)) => Err(plan.answer.error(refusal_error(refusal))),
            Err(Failure::Sql(error)) => Err(Reply::error(error)),
        }
    }

    fn rename(&mut self, from: &Bytes, to: &Bytes, if_absent: bool, is_read_only: bool) -> Outcome {
        // Once the first write has succeeded, the second must not fail.
        self.access.require(Rights::DELETE)?;
        let mut call = |words: &[Bytes]| self.call(words, is_read_only);
        let Reply::Bulk(value) = call(&["get".into(), from.clone()])? else { return Err(Reply::error("no such key")) };
        let mut set = vec!["set".into(), to.clone(), value];
        if let Reply::Integer(deadline @ 0..) = call(&["pexpiretime".into(), from.clone()])? {
            set.extend(["pxat".into(), deadline.to_string().into()]);
        }
        set.extend(if_absent.then(|| "nx".into()));
        let is_moved = from != to && call(&set)? != Reply::Nil;
        if is_moved {
            call(&["del".into(), from.clone()])?;
        }
        Ok(if if_absent { Reply::Integer(is_moved.into()) } else { Reply::OK })
    }
}
