//! Replies, and their encoding in RESP2 and RESP3.

use std::io::Write;

use bytes::Bytes;
use common::error::Kind;
use proto::error::{ErrorCode, RpcError};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Reply {
    Status(&'static str),
    /// A status whose text a script has chosen.
    ScriptStatus(String),
    /// Begins with the error class, such as `ERR`.
    Error(String),
    Integer(i64),
    Bulk(Bytes),
    Nil,
    /// The reply to a transaction whose watched keys have changed.
    NilArray,
    /// A reply that is already encoded.
    Encoded(Bytes),
    Array(Vec<Reply>),
    Map(Vec<(&'static str, Reply)>),
}

/// The error is a [`Reply::Error`].
pub(super) type Outcome<T = Reply> = Result<T, Reply>;

impl Reply {
    pub(super) const OK: Self = Self::Status("OK");

    pub(super) fn error(message: impl std::fmt::Display) -> Self {
        Self::Error(format!("ERR {message}"))
    }

    pub(super) fn syntax_error() -> Self {
        Self::error("syntax error")
    }

    pub(super) fn text(text: impl Into<String>) -> Self {
        Self::Bulk(text.into().into())
    }

    pub(super) fn number(number: impl TryInto<i64>) -> Self {
        Self::Integer(number.try_into().unwrap_or(i64::MAX))
    }

    pub(super) fn is_error(&self) -> bool {
        matches!(self, Self::Error(_)) || matches!(self, Self::Encoded(bytes) if bytes.starts_with(b"-"))
    }

    /// The reply to `TIME`.
    pub(super) fn time(wall_millis: u64) -> Self {
        Self::Array([wall_millis / 1000, wall_millis % 1000 * 1000].map(|part| Self::text(part.to_string())).into())
    }

    pub(super) fn encode(&self, is_resp3: bool, out: &mut Vec<u8>) {
        let mut line = |kind: char, text: &dyn std::fmt::Display| {
            // Writing to a vector cannot fail.
            let _ = write!(out, "{kind}{text}\r\n");
        };
        match self {
            Self::Status(text) => line('+', text),
            // An error may quote the client's text. Replace control characters, because a line break would end the
            // reply early.
            Self::Error(text) => line('-', &text.replace(char::is_control, " ")),
            Self::ScriptStatus(text) => line('+', &text.replace(char::is_control, " ")),
            Self::Integer(number) => line(':', number),
            Self::Nil | Self::NilArray if is_resp3 => line('_', &""),
            Self::Nil => line('$', &-1),
            Self::NilArray => line('*', &-1),
            Self::Encoded(bytes) => out.extend_from_slice(bytes),
            Self::Bulk(bytes) => {
                line('$', &bytes.len());
                out.extend_from_slice(bytes);
                out.extend_from_slice(b"\r\n");
            }
            Self::Array(items) => {
                line('*', &items.len());
                items.iter().for_each(|item| item.encode(is_resp3, out));
            }
            Self::Map(pairs) => {
                if is_resp3 {
                    line('%', &pairs.len())
                } else {
                    line('*', &(2 * pairs.len()))
                }
                for (name, value) in pairs {
                    Self::text(*name).encode(is_resp3, out);
                    value.encode(is_resp3, out);
                }
            }
        }
    }
}

/// Clients repeat a command after `CLUSTERDOWN`, so a write with an unknown outcome must not be reported with that
/// error class.
impl From<RpcError> for Reply {
    fn from(error: RpcError) -> Self {
        let class = match (error.error_code(), error.kind) {
            (ErrorCode::KvNotANumber, _) => return Self::error("value is not an integer or out of range"),
            (ErrorCode::KvOverflow, _) => return Self::error("increment or decrement would overflow"),
            (ErrorCode::OutcomeUnknown, _) => return Self::error("the command may or may not have been applied"),
            (ErrorCode::KvCrossSlot, _) => "CROSSSLOT",
            (ErrorCode::Login, _) => "WRONGPASS",
            (_, Kind::Denied) => "NOPERM",
            (_, Kind::Full) => "OOM",
            (_, kind) if kind.is_passing() => "CLUSTERDOWN",
            _ => "ERR",
        };
        let separator = if error.hint.is_empty() { "" } else { "; " };
        Self::Error(format!("{class} {}{separator}{}", error.message, error.hint))
    }
}

/// The start of a client's argument, for an error message.
pub(super) fn quote(argument: &[u8]) -> String {
    String::from_utf8_lossy(argument.get(..64).unwrap_or(argument)).into_owned()
}

/// The argument in lower case, for comparison with a keyword.
pub(super) fn keyword(argument: &[u8]) -> String {
    quote(argument).to_ascii_lowercase()
}

pub(super) fn parse_integer(argument: &[u8]) -> Outcome<i64> {
    let is_canonical = matches!(argument, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    let number = std::str::from_utf8(argument).ok().filter(|_| is_canonical).and_then(|text| text.parse().ok());
    number.ok_or_else(|| Reply::error("value is not an integer or out of range"))
}
