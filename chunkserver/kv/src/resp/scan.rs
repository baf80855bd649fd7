//! `SCAN`, `KEYS`, `DBSIZE` and `FLUSHDB`. They cover the whole store, whichever node the client is connected to.

use bytes::Bytes;
use proto::kv::v1::operation::Change;
use proto::kv::v1::scan_request::Position;
use proto::kv::v1::{CountRequest, Delete, ExecuteRequest, Operation, ScanRequest, Target};
use proto::kv::{BATCH_BYTES_MAX, KEY_BYTES_MAX, SHARDS_MAX};
use proto::rights::Rights;
use server::admission::busy;
use server::slots::HeldBytes;

use super::pattern::{Pattern, TOKENS_MAX};
use super::reply::{Outcome, Reply, keyword, parse_integer};
use crate::merging::Caller;
use crate::node::Node;

const COUNT_DEFAULT: u32 = 100;
/// The keys with the pattern's prefix that one `KEYS` examines.
const EXAMINED_KEYS_MAX: usize = 100_000;

fn parse_pattern(text: &[u8]) -> Outcome<Pattern> {
    Some(text).filter(|text| text.len() <= KEY_BYTES_MAX).and_then(Pattern::parse).ok_or_else(|| {
        Reply::error(format!("a pattern may have {KEY_BYTES_MAX} bytes, and {TOKENS_MAX} after its first wildcard"))
    })
}

/// A cursor encodes a shard and a row, so any node can continue the scan.
pub(super) async fn scan(node: &Node, target: Target, shards: u32, cursor: &[u8], options: &[Bytes]) -> Outcome {
    let cursor = std::str::from_utf8(cursor).ok().and_then(|text| text.parse::<u64>().ok());
    let position = cursor.map(|cursor| ((cursor % u64::from(SHARDS_MAX)) as u32, cursor / u64::from(SHARDS_MAX)));
    let (shard, row) = position.filter(|(shard, _)| *shard < shards).ok_or_else(|| Reply::error("invalid cursor"))?;
    let (mut pattern, mut limit, mut wants_strings) = (&b"*"[..], COUNT_DEFAULT, true);
    for option in options.chunks(2) {
        let [name, value] = option else { return Err(Reply::syntax_error()) };
        match keyword(name).as_str() {
            "match" => pattern = value,
            "count" if parse_integer(value)? > 0 => limit = u32::try_from(parse_integer(value)?).unwrap_or(u32::MAX),
            "type" => wants_strings = keyword(value) == "string",
            _ => return Err(Reply::syntax_error()),
        }
    }
    let pattern = parse_pattern(pattern)?;
    let (prefix, position) = (pattern.prefix.clone().into(), Some(Position::AfterRow(row)));
    let page =
        node.scan(ScanRequest { target: Some(target), shard, prefix, position, limit, with_values: false }).await?;
    let next = match page.more {
        true => page.last_row * u64::from(SHARDS_MAX) + u64::from(shard),
        false => u64::from((shard + 1) % shards),
    };
    let keys = page.entries.into_iter().map(|entry| entry.key).filter(|key| wants_strings && pattern.matches(key));
    Ok(Reply::Array(vec![Reply::text(next.to_string()), Reply::Array(keys.map(Reply::Bulk).collect())]))
}

pub(super) async fn count(node: &Node, target: Target, shards: u32) -> Outcome {
    let mut keys = 0;
    for shard in 0..shards {
        keys += node.count(CountRequest { target: Some(target.clone()), shard }).await?.keys;
    }
    Ok(Reply::number(keys))
}

/// A position in a scan of the whole store. Each shard is read in byte order, so a prefix costs only its own keys.
#[derive(Default)]
pub(super) struct Cursor {
    shard: u32,
    after: Option<Bytes>,
}

impl Cursor {
    /// Returns keys of one shard, or `None` after the last page.
    async fn next_page(&mut self, node: &Node, caller: &Caller, prefix: &[u8]) -> Outcome<Option<Vec<Bytes>>> {
        if self.shard >= caller.access.store.definition.shards {
            return Ok(None);
        }
        let (target, prefix) = (Some(caller.target.clone()), Bytes::copy_from_slice(prefix));
        let position = self.after.take().map(Position::AfterKey);
        let page = node.scan(ScanRequest { target, shard: self.shard, prefix, position, ..Default::default() }).await?;
        self.after = page.entries.last().filter(|_| page.more).map(|entry| entry.key.clone());
        self.shard += u32::from(self.after.is_none());
        Ok(Some(page.entries.into_iter().map(|entry| entry.key).collect()))
    }

    /// Deletes the keys of the next page. Returns false after the last page.
    pub(super) async fn delete_page(&mut self, node: &Node, caller: Caller) -> Outcome<bool> {
        caller.access.require(Rights::LIST.union(Rights::DELETE))?;
        let Some(keys) = self.next_page(node, &caller, &[]).await? else { return Ok(false) };
        if !keys.is_empty() {
            let delete = |key| Operation { key, change: Some(Change::Delete(Delete {})), ..Operation::default() };
            let (target, operations) = (Some(caller.target), keys.into_iter().map(delete).collect());
            node.execute(ExecuteRequest { target, operations, write_id: None, by_shard: true }).await?;
        }
        Ok(true)
    }
}

/// Answers `KEYS`, and charges the matching keys to `memory`.
pub(super) async fn keys(node: &Node, caller: &Caller, pattern: &[u8], mut memory: Option<HeldBytes>) -> Outcome {
    let (pattern, mut cursor) = (parse_pattern(pattern)?, Cursor::default());
    let (mut found, mut examined, mut bytes) = (Vec::new(), 0, 0);
    while let Some(mut page) = cursor.next_page(node, caller, &pattern.prefix).await? {
        examined += page.len();
        page.retain(|key| pattern.matches(key));
        let more: usize = page.iter().map(Bytes::len).sum();
        bytes += more;
        if examined > EXAMINED_KEYS_MAX || bytes > BATCH_BYTES_MAX {
            return Err(Reply::error(format!(
                "KEYS examines at most {EXAMINED_KEYS_MAX} keys and returns at most {BATCH_BYTES_MAX} bytes; use SCAN, \
                 or a longer prefix before the first wildcard"
            )));
        }
        if !memory.as_mut().is_some_and(|memory| memory.grow((more + page.len() * size_of::<Reply>()) as u64)) {
            return Err(busy("the memory for replies is used up").into());
        }
        // A key from another node would keep its whole page in memory.
        found.extend(page.iter().map(|key| Reply::Bulk(Bytes::copy_from_slice(key))));
    }
    Ok(Reply::Array(found))
}
