//! The supported commands, as `COMMAND` describes them to cluster-aware clients.

use bytes::Bytes;
use proto::kv::v1::RunScriptsRequest;

use super::reply::{Outcome, Reply, parse_integer, quote};

pub(super) struct Command {
    pub(super) name: &'static str,
    /// The number of arguments, including the name. `-N` means at least N arguments.
    arity: i64,
    /// The flag that `COMMAND` shows; may be empty.
    access: &'static str,
    /// The position of the last key (-1: the last argument), and the distance between keys. The first key is always at
    /// position 1.
    keys: (i64, i64),
}

const fn keyless(name: &'static str, arity: i64) -> Command {
    Command { name, arity, access: "", keys: (0, 0) }
}

const fn read(name: &'static str, arity: i64) -> Command {
    Command { name, arity, access: "readonly", keys: (1, 1) }
}

const fn write(name: &'static str, arity: i64) -> Command {
    Command { name, arity, access: "write", keys: (1, 1) }
}

/// A command whose arguments say how many keys it has.
const fn script(name: &'static str) -> Command {
    Command { access: "movablekeys", ..keyless(name, -3) }
}

/// A command with any number of keys, `step` arguments apart.
const fn multi_key(command: Command, step: i64) -> Command {
    Command { keys: (-1, step), ..command }
}

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    read("get", 2), read("strlen", 2), read("type", 2), multi_key(read("mget", -2), 1), multi_key(read("exists", -2), 1),
    read("ttl", 2), read("pttl", 2), read("expiretime", 2), read("pexpiretime", 2),
    write("set", -3), write("setnx", 3), write("setex", 4), write("psetex", 4), write("getset", 3), write("getdel", 2),
    multi_key(write("del", -2), 1), multi_key(write("unlink", -2), 1), multi_key(write("mset", -3), 2), multi_key(write("msetnx", -3), 2),
    write("getex", -2), write("append", 3), write("delifeq", 3),
    Command { keys: (2, 1), ..write("rename", 3) }, Command { keys: (2, 1), ..write("renamenx", 3) },
    write("incr", 2), write("decr", 2), write("incrby", 3), write("decrby", 3), write("incrbyfloat", 3),
    write("expire", -3), write("pexpire", -3), write("expireat", -3), write("pexpireat", -3), write("persist", 2),
    script("eval"), script("evalsha"), script("eval_ro"), script("evalsha_ro"), keyless("script", -2),
    keyless("scan", -2), keyless("keys", 2), keyless("dbsize", 1), keyless("flushdb", -1), keyless("flushall", -1),
    keyless("multi", 1), keyless("exec", 1), keyless("discard", 1), keyless("unwatch", 1), keyless("time", 1),
    Command { keys: (-1, 1), ..keyless("watch", -2) },
    keyless("auth", -2), keyless("hello", -1), keyless("ping", -1), keyless("echo", 2), keyless("quit", -1),
    keyless("select", 2), keyless("client", -2), keyless("info", -1), keyless("command", -1), keyless("config", -2),
    keyless("cluster", -2), keyless("readonly", 1), keyless("readwrite", 1), keyless("asking", 1),
];

/// The command that `words` call.
/// Errors: it is unknown, or has the wrong number of arguments.
pub(super) fn check(words: &[Bytes]) -> Outcome<&'static Command> {
    let name = words.first().map_or(&[][..], Bytes::as_ref);
    let unknown = || Reply::error(format!("unknown command '{}'; DBFS stores only strings", quote(name)));
    let command = find(name).ok_or_else(unknown)?;
    let wrong = || Reply::error(format!("wrong number of arguments for '{}' command", command.name));
    command.accepts(words.len()).then_some(command).ok_or_else(wrong)
}

/// The keys that `request` watches or declares.
pub(super) fn keys_of(request: &RunScriptsRequest) -> impl Iterator<Item = &Bytes> {
    let of_commands =
        request.commands.iter().filter_map(|it| Some(check(&it.words).ok()?.keys_in(&it.words))).flatten();
    request.watches.iter().map(|watch| &watch.key).chain(of_commands)
}

/// Splits the arguments of a script command into the script, its keys and its other arguments.
pub(super) fn split_script(arguments: &[Bytes]) -> Outcome<(&Bytes, &[Bytes], &[Bytes])> {
    let [script, count, rest @ ..] = arguments else { return Err(Reply::syntax_error()) };
    let count = usize::try_from(parse_integer(count)?).map_err(|_| Reply::error("Number of keys can't be negative"))?;
    let too_many = || Reply::error("Number of keys can't be greater than number of args");
    let (keys, others) = rest.split_at_checked(count).ok_or_else(too_many)?;
    Ok((script, keys, others))
}

pub(super) fn find(name: &[u8]) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
}

impl Command {
    /// Whether the command can have `count` arguments, including its name.
    pub(super) fn accepts(&self, count: usize) -> bool {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        let has_whole_pairs = self.keys.1 != 2 || count % 2 == 1;
        count == self.arity || (self.arity < 0 && count >= -self.arity && has_whole_pairs)
    }

    /// Whether the command reads or writes the keys that it names.
    pub(super) fn takes_keys(&self) -> bool {
        matches!(self.access, "readonly" | "write")
    }

    /// Whether the command translates into operations. A rename writes a value that it must read first, so it runs as
    /// a script does.
    pub(super) fn has_plan(&self) -> bool {
        self.takes_keys() && !self.name.starts_with("rename")
    }

    pub(super) fn is_script(&self) -> bool {
        self.access == "movablekeys"
    }

    /// The keys in `words`, which begin with the command's name.
    pub(super) fn keys_in<'a>(&self, words: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> + use<'a> {
        let arguments = words.get(1..).unwrap_or_default();
        let keys = match self.keys.0 {
            _ if self.is_script() => split_script(arguments).map(|(_, keys, _)| keys).unwrap_or_default(),
            0 => &[],
            1 => arguments.get(..1).unwrap_or_default(),
            _ => arguments,
        };
        keys.iter().step_by(if self.keys.1 == 2 { 2 } else { 1 })
    }

    pub(super) fn describe(&self) -> Reply {
        let flags = Reply::Array((!self.access.is_empty()).then_some(Reply::Status(self.access)).into_iter().collect());
        let mut fields = vec![Reply::text(self.name), Reply::Integer(self.arity), flags];
        fields.extend([i64::from(self.keys.0 != 0), self.keys.0, self.keys.1].map(Reply::Integer));
        // ACL categories, tips, key specifications and subcommands.
        fields.extend(vec![Reply::Array(Vec::new()); 4]);
        Reply::Array(fields)
    }
}
