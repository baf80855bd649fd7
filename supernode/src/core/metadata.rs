//! Metadata that users attach to versions and directories: small, limited in size, in order of key.

use std::collections::BTreeMap;

use proto::error::ErrorCode;
use proto::metadata::{BYTES_MAX, ENTRIES_MAX, KEY_BYTES_MAX, charged_bytes};
use proto::names_log::v1 as log;
use proto::objects::v1::Pair;

use crate::core::refusal::Refusal;

/// How much a file or directory counts toward its owner's entry limit: 1, plus 1 per KiB of metadata. The entry limit
/// therefore also limits the disk space of a user's metadata.
pub(crate) const fn entry_weight(metadata_bytes: u64) -> u64 {
    1 + metadata_bytes / 1024
}

/// The limits depend on the feature level, because refusals are replicated (P12).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Limits {
    /// The number of entries, the length of each key, and the total size.
    CountAndSize,
    Size,
}

/// Metadata within the limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Metadata(BTreeMap<String, String>);

impl Metadata {
    /// Checks `entries` against the limits.
    /// Errors: `Invalid`: too many entries, too many bytes, an empty key or one with control characters, or an invalid
    /// value for a key that is reserved for the system.
    pub(crate) fn new(entries: impl IntoIterator<Item = (String, String)>, limits: Limits) -> Result<Self, Refusal> {
        let mut all: BTreeMap<String, String> = entries.into_iter().collect();
        // Ignore this system key: a client that preserves a file's metadata sends it back with the other keys.
        all.remove(proto::metadata::PARTS);
        let refuse = |message: String| Err(Refusal::invalid(ErrorCode::Metadata, message));
        if limits == Limits::CountAndSize && all.len() > ENTRIES_MAX {
            return refuse(format!("{} metadata entries exceed the limit of {ENTRIES_MAX}", all.len()));
        }
        let key_bytes_max = if limits == Limits::Size { BYTES_MAX } else { KEY_BYTES_MAX };
        let bad_key = |key: &&String| key.is_empty() || key.len() > key_bytes_max || key.chars().any(char::is_control);
        if let Some(key) = all.keys().find(bad_key) {
            return refuse(format!(
                "{key:?} cannot be a metadata key: use 1 to {key_bytes_max} bytes without control characters"
            ));
        }
        if let Some((key, value)) = all.iter().find(|(key, value)| !proto::metadata::is_allowed(key, value)) {
            return refuse(format!(
                "{key:?} cannot be {value:?}: keys that begin with '{}' are reserved for the system",
                proto::metadata::PREFIX
            ));
        }
        let bytes = charged_bytes(all.len(), all.iter().map(|(key, value)| key.len() + value.len()).sum());
        if bytes > BYTES_MAX {
            return refuse(format!("{bytes} bytes of metadata exceed the limit of {BYTES_MAX}"));
        }
        Ok(Self(all))
    }

    pub(crate) fn from_pairs(pairs: Vec<Pair>, limits: Limits) -> Result<Self, Refusal> {
        Self::new(pairs.into_iter().map(|pair| (pair.name, pair.value)), limits)
    }

    /// The entries in order of key, as commands carry them.
    pub(crate) fn into_log(self) -> Vec<log::Metadata> {
        let entries = self.0.into_iter();
        entries.map(|(key, value)| log::Metadata { key, value }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(entries: &[(&str, &str)]) -> Result<Metadata, Refusal> {
        Metadata::new(entries.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())), Limits::Size)
    }

    #[test]
    fn invalid_or_oversized_metadata_is_refused() {
        let ordered = of(&[("b", "2"), ("a", "1")]).unwrap().into_log();
        assert_eq!(ordered[0].key, "a");
        assert!(of(&[("dbfs.executable", "true"), ("dbfs.modified-nanos", "12")]).is_ok());
        assert!(of(&[("dbfs.mine", "x")]).is_err());
        assert!(of(&[("", "x")]).is_err() && of(&[("a\n", "x")]).is_err());
        assert!(of(&[("a", &"x".repeat(BYTES_MAX))]).is_err());
        let many = (0..65).map(|n| (n.to_string(), String::new()));
        assert!(Metadata::new(many, Limits::CountAndSize).is_err());
    }

    #[test]
    fn metadata_within_the_s3_limit_is_accepted_in_any_shape() {
        let keys = |count| ('\u{100}'..).take(count).map(|key| (key.to_string(), String::new()));
        assert!(Metadata::new(keys(1024), Limits::Size).is_ok());
        assert!(Metadata::new(keys(1100), Limits::Size).is_err());
        assert!(of(&[(&"k".repeat(2048), "")]).is_ok());
    }
}
