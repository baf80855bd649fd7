//! Translates the commands that take keys into operations, and the results of the operations into replies.

use std::collections::HashSet;

use bytes::Bytes;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::operation::{Change, Condition};
use proto::kv::v1::{Delete, ExecuteReply, Expire, Operation, OperationResult, Put};

use super::reply::{Outcome, Reply, keyword, parse_integer, quote};

/// A Redis command, translated into operations.
pub(super) struct Plan {
    pub(super) operations: Vec<Operation>,
    pub(super) answer: ReplyFormat,
}

/// How the results of a command become its reply.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ReplyFormat {
    /// The previous value, or nil.
    Value,
    Values,
    /// `OK`, or nil if the condition failed.
    Done,
    /// 1, or 0 if a condition failed.
    Applied,
    Existing,
    Changed,
    Integer,
    Float,
    Length,
    Type,
    /// The length after an append.
    NewLength,
    /// The key's deadline or remaining lifetime, in units of `unit` milliseconds.
    Expiry {
        unit: u64,
        is_deadline: bool,
    },
}

/// Translates the command `name`. `arguments` does not include the name, and the caller has checked the number of
/// arguments.
pub(super) fn plan(name: &str, arguments: &[Bytes]) -> Outcome<Plan> {
    let [key, rest @ ..] = arguments else { return Err(Reply::syntax_error()) };
    let one = |operation, answer| (vec![operation], answer);
    let each = |operation: fn(&Bytes) -> Operation, answer| (arguments.iter().map(operation).collect(), answer);
    let pairs = || arguments.as_chunks().0.iter().map(|[key, value]| put(key, value, Expiry::default()));
    let increment = |by| one(change(key, Change::Increment(by)), ReplyFormat::Integer);
    let expiry = |unit, is_deadline| one(lookup(key), ReplyFormat::Expiry { unit, is_deadline });
    let (operations, answer) = match (name, rest) {
        ("get", _) => one(with_value(lookup(key)), ReplyFormat::Value),
        ("strlen", _) => one(with_value(lookup(key)), ReplyFormat::Length),
        ("type", _) => one(lookup(key), ReplyFormat::Type),
        ("mget", _) => each(|key| with_value(lookup(key)), ReplyFormat::Values),
        ("exists", _) => each(lookup, ReplyFormat::Existing),
        ("ttl", _) => expiry(1000, false),
        ("pttl", _) => expiry(1, false),
        ("expiretime", _) => expiry(1000, true),
        ("pexpiretime", _) => expiry(1, true),
        ("set", [value, options @ ..]) => {
            let operation = set(key, value, options)?;
            let answer = if operation.return_value { ReplyFormat::Value } else { ReplyFormat::Done };
            one(operation, answer)
        }
        ("setnx" | "msetnx", _) => {
            // A key that is named twice exists after its first operation.
            let mut seen = HashSet::new();
            let guard = |it: Operation| if seen.insert(it.key.clone()) { if_absent(it) } else { it };
            (pairs().map(guard).collect(), ReplyFormat::Applied)
        }
        ("setex" | "psetex", [time, value]) => {
            one(put(key, value, positive_expiry(name, name, time)?), ReplyFormat::Done)
        }
        ("getset", [value]) => one(with_value(put(key, value, Expiry::default())), ReplyFormat::Value),
        ("getdel", _) => one(with_value(delete(key)), ReplyFormat::Value),
        ("getex", options) => one(with_value(get_and_expire(key, options)?), ReplyFormat::Value),
        ("append", [value]) => one(change(key, Change::Append(value.clone())), ReplyFormat::NewLength),
        ("delifeq", [value]) => {
            one(Operation { condition: Some(Condition::IfValue(value.clone())), ..delete(key) }, ReplyFormat::Applied)
        }
        ("del" | "unlink", _) => each(delete, ReplyFormat::Changed),
        ("mset", _) => (pairs().collect(), ReplyFormat::Done),
        ("incr", _) => increment(1),
        ("decr", _) => increment(-1),
        ("incrby", [by]) => increment(parse_integer(by)?),
        ("decrby", [by]) => {
            increment(parse_integer(by)?.checked_neg().ok_or_else(|| Reply::error("decrement would overflow"))?)
        }
        ("incrbyfloat", [by]) => {
            let by = std::str::from_utf8(by).ok().and_then(|text| text.parse().ok());
            one(change(key, Change::IncrementFloat(by.ok_or_else(not_a_float)?)), ReplyFormat::Float)
        }
        ("persist", _) => {
            one(change(key, Change::Expire(Expire { if_expiring: true, ..Expire::default() })), ReplyFormat::Changed)
        }
        ("expire" | "pexpire" | "expireat" | "pexpireat", [time, options @ ..]) => {
            one(change(key, Change::Expire(expire(parse_expiry(name, name, time)?, options)?)), ReplyFormat::Changed)
        }
        _ => return Err(Reply::syntax_error()),
    };
    Ok(Plan { operations, answer })
}

fn not_a_float() -> Reply {
    Reply::error("value is not a valid float")
}

fn lookup(key: &Bytes) -> Operation {
    Operation { key: key.clone(), ..Operation::default() }
}

fn change(key: &Bytes, change: Change) -> Operation {
    Operation { change: Some(change), ..lookup(key) }
}

fn put(key: &Bytes, value: &Bytes, Expiry { ttl_millis, deadline_millis }: Expiry) -> Operation {
    change(key, Change::Put(Put { value: value.clone(), ttl_millis, deadline_millis, keep_ttl: false }))
}

fn delete(key: &Bytes) -> Operation {
    change(key, Change::Delete(Delete {}))
}

fn with_value(operation: Operation) -> Operation {
    Operation { return_value: true, ..operation }
}

fn if_absent(operation: Operation) -> Operation {
    Operation { condition: Some(Condition::IfExists(false)), ..operation }
}

/// As in Redis, an option may be repeated, and its last argument counts.
fn set(key: &Bytes, value: &Bytes, options: &[Bytes]) -> Outcome<Operation> {
    let (mut operation, mut put) = (lookup(key), Put { value: value.clone(), ..Put::default() });
    let (mut options, mut expiry) = (options.iter(), None::<(String, &Bytes)>);
    while let Some(option) = options.next().map(|option| keyword(option)) {
        let mut argument = || options.next().ok_or_else(Reply::syntax_error);
        let (condition, existence) = (&mut operation.condition, Condition::IfExists(option == "xx"));
        match option.as_str() {
            "nx" | "xx" if condition.as_ref().is_none_or(|it| *it == existence) => *condition = Some(existence),
            "ifeq" if condition.is_none() => *condition = Some(Condition::IfValue(argument()?.clone())),
            "get" => operation.return_value = true,
            "keepttl" if expiry.is_none() => put.keep_ttl = true,
            "ex" | "px" | "exat" | "pxat" if !put.keep_ttl && expiry.as_ref().is_none_or(|it| it.0 == option) => {
                expiry = Some((option, argument()?));
            }
            _ => return Err(Reply::syntax_error()),
        }
    }
    if let Some((form, time)) = expiry {
        Expiry { ttl_millis: put.ttl_millis, deadline_millis: put.deadline_millis } =
            positive_expiry("set", &form, time)?;
    }
    Ok(Operation { change: Some(Change::Put(put)), ..operation })
}

fn get_and_expire(key: &Bytes, mut options: &[Bytes]) -> Outcome<Operation> {
    while let [option, _, rest @ ..] = options
        && ["ex", "px", "exat", "pxat"].contains(&keyword(option).as_str())
        && rest.first().is_some_and(|again| again.eq_ignore_ascii_case(option))
    {
        options = rest;
    }
    let Some((option, rest)) = options.split_first() else { return Ok(lookup(key)) };
    let expiry = match (keyword(option).as_str(), rest) {
        ("persist", []) => return Ok(change(key, Change::Expire(Expire { if_expiring: true, ..Expire::default() }))),
        (form @ ("ex" | "px" | "exat" | "pxat"), [time]) => positive_expiry("getex", form, time)?,
        _ => return Err(Reply::syntax_error()),
    };
    Ok(change(key, Change::Expire(expire(expiry, &[])?)))
}

fn expire(Expiry { ttl_millis, deadline_millis }: Expiry, options: &[Bytes]) -> Outcome<Expire> {
    let mut expire = Expire { ttl_millis, deadline_millis, ..Expire::default() };
    for option in options {
        match keyword(option).as_str() {
            "nx" => expire.if_persistent = true,
            "xx" => expire.if_expiring = true,
            "gt" => expire.if_later = true,
            "lt" => expire.if_earlier = true,
            _ => return Err(Reply::error(format!("Unsupported option {}", quote(option)))),
        }
    }
    if expire.if_persistent && (expire.if_expiring || expire.if_later || expire.if_earlier) {
        return Err(Reply::error("NX and XX, GT or LT options at the same time are not compatible"));
    }
    if expire.if_later && expire.if_earlier {
        return Err(Reply::error("GT and LT options at the same time are not compatible"));
    }
    Ok(expire)
}

/// When a key expires; never by default.
#[derive(Clone, Copy, Default)]
struct Expiry {
    ttl_millis: Option<u64>,
    deadline_millis: Option<u64>,
}

/// `form` is the name of `command` or of its option. A leading `p` means milliseconds, and a trailing `at` means a Unix
/// time. A negative time counts as 0.
fn parse_expiry(command: &str, form: &str, time: &[u8]) -> Outcome<Expiry> {
    let unit = if form.starts_with('p') { 1 } else { 1000 };
    let millis = parse_integer(time)?.checked_mul(unit).ok_or_else(|| invalid_expiry(command))?;
    let (millis, is_deadline) = (u64::try_from(millis).unwrap_or(0), form.ends_with("at"));
    Ok(Expiry { ttl_millis: (!is_deadline).then_some(millis), deadline_millis: is_deadline.then_some(millis) })
}

fn positive_expiry(command: &str, form: &str, time: &[u8]) -> Outcome<Expiry> {
    if parse_integer(time)? > 0 { parse_expiry(command, form, time) } else { Err(invalid_expiry(command)) }
}

fn invalid_expiry(command: &str) -> Reply {
    Reply::error(format!("invalid expire time in '{command}' command"))
}

impl ReplyFormat {
    /// The reply to a command that has failed.
    pub(super) fn error(self, error: RpcError) -> Reply {
        if self == Self::Float && error.code == ErrorCode::KvNotANumber { not_a_float() } else { error.into() }
    }

    pub(super) fn reply(self, executed: ExecuteReply) -> Reply {
        let ExecuteReply { results, condition_failed } = executed;
        let value = |result: OperationResult| if result.existed { Reply::Bulk(result.value) } else { Reply::Nil };
        let first = results.first().cloned().unwrap_or_default();
        match self {
            Self::Value => value(first),
            Self::Values => Reply::Array(results.into_iter().map(value).collect()),
            Self::Done if condition_failed => Reply::Nil,
            Self::Done => Reply::OK,
            Self::Applied => Reply::Integer((!condition_failed).into()),
            Self::Existing => Reply::number(results.iter().filter(|result| result.existed).count()),
            Self::Changed => Reply::number(results.iter().filter(|result| result.changed).count()),
            Self::Integer => parse_integer(&first.value).map_or_else(|error| error, Reply::Integer),
            Self::Float => Reply::Bulk(first.value),
            Self::Length => Reply::number(first.value.len()),
            Self::NewLength => Reply::number(first.length),
            Self::Type => Reply::Status(if first.existed { "string" } else { "none" }),
            Self::Expiry { unit, is_deadline } => {
                match if is_deadline { first.deadline_millis } else { first.ttl_millis } {
                    Some(millis) => Reply::number(millis.saturating_add(unit / 2) / unit),
                    None => Reply::Integer(if first.existed { -1 } else { -2 }),
                }
            }
        }
    }
}
