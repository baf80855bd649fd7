//! The text forms of the values of bucket settings. The types parse an option or a YAML key, and the constructors of
//! [`Setting`] describe a value for dry runs and for the plan of `dbfs apply`.

use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::str::FromStr;
use std::time::Duration;

use client::buckets;
use client::versions::Versioning;
use common::units::{ByteCount, Span, number_or_text};
use proto::erasure::v1::Code;
use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use crate::commands::quota::Quota;
use crate::output::human;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Setting {
    /// The YAML key. The option has the same name, with hyphens.
    pub(crate) key: &'static str,
    /// The value as a user would write it.
    pub(crate) text: String,
    /// The name in JSON output, which includes the unit.
    pub(crate) field: String,
    pub(crate) value: Value,
}

impl Setting {
    fn new(key: &'static str, text: impl ToString, value: impl Serialize) -> Self {
        Self { key, text: text.to_string(), field: key.to_owned(), value: json!(value) }
    }

    pub(super) fn plain(key: &'static str, value: impl Display + Serialize) -> Self {
        Self::new(key, &value, &value)
    }

    pub(super) fn text(key: &'static str, value: impl Display) -> Self {
        Self::plain(key, value.to_string())
    }

    pub(super) fn switch(key: &'static str, on: bool) -> Self {
        Self::new(key, if on { "on" } else { "off" }, on)
    }

    pub(super) fn cluster_ack(key: &'static str, is_sync: bool) -> Self {
        Self::plain(key, if is_sync { "sync" } else { "async" })
    }

    pub(super) fn tier(key: &'static str, name: String) -> Self {
        if name.is_empty() { Self::new(key, "none", Value::Null) } else { Self::plain(key, name) }
    }

    pub(super) fn tier_mode(key: &'static str, moves: bool) -> Self {
        Self::plain(key, if moves { "move" } else { "mirror" })
    }

    pub(super) fn erasure(key: &'static str, Code { data, parity }: Code) -> Self {
        if data == 0 { Self::plain(key, "off") } else { Self::plain(key, format!("{data}+{parity}")) }
    }

    pub(super) fn versioning(key: &'static str, state: i32) -> Self {
        Self::plain(key, human::word(&Versioning::from_wire(state)))
    }

    pub(super) fn extensions(key: &'static str, buckets::Extensions { extensions }: buckets::Extensions) -> Self {
        Self::list(key, extensions)
    }

    pub(super) fn place(key: &'static str, place: buckets::Place) -> Self {
        Self::list(key, place.names)
    }

    fn list(key: &'static str, items: Vec<String>) -> Self {
        Self::new(key, if items.is_empty() { "any".to_owned() } else { items.join(",") }, items)
    }

    pub(super) fn count(key: &'static str, limit: buckets::Limit) -> Self {
        Self::new(key, limit.max.map_or_else(|| "all".to_owned(), |count| count.to_string()), limit.max)
    }

    pub(super) fn size(key: &'static str, limit: buckets::Limit) -> Self {
        let field = format!("{}_bytes", key.trim_end_matches("_size"));
        Self { field, ..Self::new(key, Quota(limit.max.map(ByteCount::new)), limit.max) }
    }

    pub(super) fn max_age(key: &'static str, limit: buckets::Limit) -> Self {
        let text = limit.max.map_or_else(|| "forever".to_owned(), |millis| Span::millis(millis).to_string());
        Self { field: format!("{key}_millis"), ..Self::new(key, text, limit.max) }
    }

    pub(super) fn age(key: &'static str, millis: u64) -> Self {
        Self::max_age(key, Some(millis).into())
    }

    pub(super) fn period(key: &'static str, millis: u64) -> Self {
        Self { text: trash_period(Span::millis(millis)), ..Self::age(key, millis) }
    }
}

pub(super) fn span(age: Duration) -> Span {
    Span::millis(u64::try_from(age.as_millis()).unwrap_or(u64::MAX))
}

pub(super) fn trash_period(period: Span) -> String {
    if period.get().is_zero() { "off".to_owned() } else { period.to_string() }
}

pub(super) fn parse_versioning(text: &str) -> Result<Versioning, &'static str> {
    match text {
        "on" | "enabled" => Ok(Versioning::On),
        "suspended" => Ok(Versioning::Suspended),
        "off" => Ok(Versioning::Off),
        _ => Err("expected `on` or `suspended`"),
    }
}

pub(super) fn deserialize_versioning<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Versioning>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    text.as_deref().map(parse_versioning).transpose().map_err(de::Error::custom)
}

pub(super) fn deserialize_text<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    Option::<String>::deserialize(deserializer)?.map(|text| text.parse()).transpose().map_err(de::Error::custom)
}

/// `on` or `off`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Switch(pub(super) bool);

impl FromStr for Switch {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.to_ascii_lowercase().as_str() {
            "on" | "true" => Ok(Self(true)),
            "off" | "false" => Ok(Self(false)),
            _ => Err("expected `on` or `off`"),
        }
    }
}

impl<'de> Deserialize<'de> for Switch {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

/// A duration, or `off` for zero.
#[derive(Clone, Copy, Debug)]
pub(super) struct TrashPeriod(pub(super) Span);

impl FromStr for TrashPeriod {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let period = if text.eq_ignore_ascii_case("off") { Ok(Span::millis(0)) } else { text.parse::<Span>() };
        period.map(Self).map_err(|error| format!("{error}; `off` turns the trash off"))
    }
}

impl<'de> Deserialize<'de> for TrashPeriod {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

/// A value, or a keyword that means unlimited (`None`).
#[derive(Clone, Copy, Debug)]
pub(super) struct Limit<T>(pub(super) Option<T>);

pub(super) trait LimitValue: FromStr<Err: Display> {
    const UNLIMITED: &str;
}

impl LimitValue for u32 {
    const UNLIMITED: &str = "all";
}

impl LimitValue for Span {
    const UNLIMITED: &str = "forever";
}

impl<T: LimitValue> FromStr for Limit<T> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let value = (![T::UNLIMITED, "unlimited"].iter().any(|word| text.eq_ignore_ascii_case(word)))
            .then(|| text.parse())
            .transpose();
        value.map(Self).map_err(|error| format!("{error}; `{}` means no limit", T::UNLIMITED))
    }
}

impl<'de, T: LimitValue> Deserialize<'de> for Limit<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        number_or_text(deserializer)
    }
}

/// The allowed file name extensions. An empty list allows every name.
#[derive(Clone, Debug)]
pub(super) struct Extensions(pub(super) Vec<String>);

impl FromStr for Extensions {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_keyword = |word: &str| ["any", "none"].iter().any(|keyword| word.trim().eq_ignore_ascii_case(keyword));
        match text {
            "any" => Ok(Self(Vec::new())),
            _ if text.split(',').any(is_keyword) => Err("use `any` alone to remove the restriction".to_owned()),
            _ => proto::extensions::normalize(text.split(',')).map(Self),
        }
    }
}

impl<'de> Deserialize<'de> for Extensions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ListOrText("a list of extensions, such as [pdf, tar.gz], or any", PhantomData))
    }
}

/// The names of clusters and sites, sorted. An empty list allows every cluster.
#[derive(Clone, Debug)]
pub(super) struct Place(pub(super) Vec<String>);

impl FromStr for Place {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.trim().eq_ignore_ascii_case("any") {
            return Ok(Self(Vec::new()));
        }
        let names: BTreeSet<&str> = text.split(',').map(str::trim).collect();
        if names.iter().any(|name| name.is_empty() || name.eq_ignore_ascii_case("any")) {
            return Err("expected names of clusters and sites, such as alpha,lyon, or `any` alone");
        }
        Ok(Self(names.into_iter().map(str::to_owned).collect()))
    }
}

impl<'de> Deserialize<'de> for Place {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ListOrText("a list of clusters and sites, or any", PhantomData))
    }
}

/// Parses `[a, b]` like `a,b`, and `[]` like `any`. Holds the description of the expected value.
struct ListOrText<T>(&'static str, PhantomData<T>);

impl<'de, T: FromStr<Err: Display>> Visitor<'de> for ListOrText<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<T, A::Error> {
        let list = Vec::<String>::deserialize(de::value::SeqAccessDeserializer::new(items))?;
        if list.is_empty() { self.visit_str("any") } else { self.visit_str(&list.join(",")) }
    }
}
