//! JSON serializers for typed fields: sizes as bytes, durations as milliseconds, other values as strings.
//!
//! The JSON form of a reply is a contract with scripts and REST clients. The doc comments of a type that derives
//! `ToSchema` describe that form, so they say null for `None` and have no links. They appear in `/openapi.json` and in
//! `docs/reference/json.md`.

use std::fmt::Display;
use std::time::Duration;

use common::units::ByteCount;
use proto::rights::Rights;
use serde::{Serialize, Serializer};

pub(crate) fn bytes<S: Serializer>(
    size: &(impl Into<Option<ByteCount>> + Copy),
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let size: Option<ByteCount> = (*size).into();
    size.map(ByteCount::get).serialize(serializer)
}

pub(crate) fn millis<S: Serializer>(
    span: &(impl Into<Option<Duration>> + Copy),
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let span: Option<Duration> = (*span).into();
    span.map(|span| u64::try_from(span.as_millis()).unwrap_or(u64::MAX)).serialize(serializer)
}

pub(crate) fn hexadecimal<S: Serializer>(id: &impl std::fmt::LowerHex, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format_args!("{id:016x}"))
}

pub(crate) fn rights<S: Serializer>(rights: &Rights, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(rights.iter().map(|(name, _)| name))
}

pub(crate) fn text<S: Serializer>(value: &impl Display, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(value)
}

pub(crate) fn optional_text<S: Serializer>(value: &Option<impl Display>, serializer: S) -> Result<S::Ok, S::Error> {
    value.as_ref().map(ToString::to_string).serialize(serializer)
}
