//! The text form of a quota: a size, or `none` for no limit.

use std::fmt;
use std::str::FromStr;

use common::units::{ByteCount, ParseByteCountError, number_or_text};

/// The storage limit of a user or bucket; `None` means unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quota(pub(crate) Option<ByteCount>);

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(limit) => limit.fmt(f),
            None => f.write_str("none"),
        }
    }
}

impl FromStr for Quota {
    type Err = ParseByteCountError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "none" { Ok(Self(None)) } else { text.parse().map(|limit| Self(Some(limit))) }
    }
}

impl<'de> serde::Deserialize<'de> for Quota {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        number_or_text(deserializer)
    }
}
