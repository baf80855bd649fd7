//! Converts between Lua values and commands, replies and JSON.

use bytes::Bytes;
use mlua::{Error, IntoLua, Lua, LuaString, MultiValue, Result, Table, Value};
use proto::kv::check_size;
use serde_json::Value as Json;

use crate::resp::reply::{Outcome, Reply};

pub(super) const MEMORY_BYTES_MAX: usize = 32 << 20;
/// Lua's message for a failed allocation.
pub(super) const NO_MEMORY: &str = "not enough memory";
pub(super) const DEPTH_MAX: usize = 64;
/// The size of an element of a reply, in addition to its text.
const ELEMENT_BYTES: usize = 16;

/// The command that the arguments of `redis.call` stand for. `bytes` is the size of all commands so far, which is
/// limited because their values stay in memory outside of Lua.
pub(super) fn to_words(arguments: MultiValue, bytes: &mut usize) -> Outcome<Vec<Bytes>> {
    if arguments.is_empty() {
        return Err(Reply::error("Please specify at least one argument for this call"));
    }
    let to_word = |argument: &Value| {
        let word = match argument {
            Value::String(text) => Bytes::copy_from_slice(&text.as_bytes()),
            Value::Integer(number) if number.unsigned_abs() <= 1 << 62 => number.to_string().into(),
            Value::Integer(number) => format_number(*number as f64).into(),
            Value::Number(number) => format_number(*number + 0.0).into(),
            _ => return Err(Reply::error("Command arguments must be strings or integers")),
        };
        *bytes = check_size("total of a script's commands", *bytes + word.len(), MEMORY_BYTES_MAX)?;
        Ok(word)
    };
    arguments.iter().map(to_word).collect()
}

/// The shortest exact digits, with an exponent where Valkey writes one.
fn format_number(number: f64) -> String {
    let scientific = format!("{number:e}").to_lowercase();
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent: i32 = exponent.parse().unwrap_or_default();
    let zeros = exponent + 1 - digits.bytes().filter(u8::is_ascii_digit).count() as i32;
    if (-6..8).contains(&zeros) || exponent.abs() < 4 { number.to_string() } else { format!("{digits}e{exponent:+}") }
}

pub(super) fn from_reply(lua: &Lua, reply: Reply) -> Result<Value> {
    match reply {
        Reply::Status(text) => lua.create_table_from([("ok", text)]).map(Value::Table),
        Reply::Error(text) => lua.create_table_from([("err", text)]).map(Value::Table),
        Reply::Integer(number) => Ok(Value::Number(number as f64)),
        Reply::Bulk(bytes) => lua.create_string(bytes).map(Value::String),
        Reply::Nil | Reply::NilArray => Ok(Value::Boolean(false)),
        Reply::Array(items) => sequence(lua, items.into_iter().map(|item| from_reply(lua, item))),
        Reply::ScriptStatus(_) | Reply::Encoded(_) | Reply::Map(_) => Err(Error::runtime("unsupported reply")),
    }
}

/// Takes one item at a time, because mlua can refer to only a few thousand values.
fn sequence(lua: &Lua, mut items: impl Iterator<Item = Result<Value>>) -> Result<Value> {
    let table = lua.create_table()?;
    items.try_for_each(|item| table.raw_push(item?)).map(|()| Value::Table(table))
}

pub(super) fn field(table: &Table, name: &str) -> Option<String> {
    table.raw_get::<Value>(name).ok()?.as_string().map(LuaString::to_string_lossy)
}

/// Returns `None` if the reply is too deep or too large. Runs no Lua code.
pub(super) fn to_reply(value: &Value, depth: usize, bytes_left: &mut usize) -> Option<Reply> {
    let (bytes, reply) = match value {
        Value::Boolean(true) => (0, Reply::Integer(1)),
        Value::Integer(number) => (0, Reply::Integer(*number)),
        Value::Number(number) => (0, Reply::Integer(*number as i64)),
        Value::String(text) => (text.as_bytes().len(), Reply::Bulk(Bytes::copy_from_slice(&text.as_bytes()))),
        Value::Table(_) if depth == DEPTH_MAX => return None,
        Value::Table(table) if let Some(text) = field(table, "err") => (text.len(), Reply::Error(text)),
        Value::Table(table) if let Some(text) = field(table, "ok") => (text.len(), Reply::ScriptStatus(text)),
        Value::Table(table) => {
            let items = table.sequence_values().map(|item| to_reply(&item.ok()?, depth + 1, bytes_left));
            (0, Reply::Array(items.collect::<Option<_>>()?))
        }
        _ => (0, Reply::Nil),
    };
    *bytes_left = bytes_left.checked_sub(ELEMENT_BYTES + bytes)?;
    Some(reply)
}

/// `cjson.decode`.
pub(super) fn decode_json(lua: &Lua, text: LuaString) -> Result<Value> {
    // The parsed tree is outside of Lua's memory, so its size is estimated first.
    let tree_bytes = |byte: &u8| if *byte == b'{' { 640 } else { 1 + 64 * usize::from(b"[,".contains(byte)) };
    if text.as_bytes().iter().map(tree_bytes).sum::<usize>() > MEMORY_BYTES_MAX {
        return Err(Error::MemoryError(NO_MEMORY.to_owned()));
    }
    let json = serde_json::from_slice(&text.as_bytes());
    from_json(lua, json.map_err(|error| Error::runtime(format!("invalid JSON: {error}")))?)
}

fn from_json(lua: &Lua, json: Json) -> Result<Value> {
    match json {
        Json::Null => Ok(Value::NULL),
        Json::Bool(value) => Ok(Value::Boolean(value)),
        Json::Number(number) => number.as_f64().into_lua(lua),
        Json::String(text) => text.into_lua(lua),
        Json::Array(items) => sequence(lua, items.into_iter().map(|item| from_json(lua, item))),
        Json::Object(pairs) => {
            let table = lua.create_table()?;
            pairs.into_iter().try_for_each(|(name, value)| table.raw_set(name, from_json(lua, value)?))?;
            Ok(Value::Table(table))
        }
    }
}
