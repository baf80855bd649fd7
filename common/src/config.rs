//! Loads configuration in layers: defaults, a YAML file, the environment, and flags. Later layers override earlier
//! ones. Unknown keys are refused.
//!
//! A configuration is a struct with `#[serde(default, deny_unknown_fields)]`, declared with
//! [`settings!`](crate::settings); sizes and durations have types from [`crate::units`]. Overrides name a key by its
//! dotted path: `chunkserver.store.segment_bytes=64MiB`.
//!
//! The product parses YAML only through this module. It uses `serde-saphyr`, which is maintained and reports the line
//! and column of an error. `serde_yaml` is archived.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The prefix of environment variables that override keys: `DBFS__CHUNKSERVER__STORE__SEGMENT_BYTES`.
pub const ENVIRONMENT_PREFIX: &str = "DBFS__";

/// Declares a struct whose fields have defaults: `pub voters: u32 = 3,`.
#[macro_export]
macro_rules! settings {
    ($(#[$about:meta])* $seen:vis struct $name:ident {
        $($(#[$note:meta])* $shown:vis $field:ident: $type:ty = $default:expr,)+
    }) => {
        $(#[$about])*
        $seen struct $name {
            $($(#[$note])* $shown $field: $type,)+
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $default,)+ }
            }
        }
    };
}

/// A configuration cannot be loaded; the message says where and why.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say what the fields are")]
pub enum Error {
    /// The file cannot be read.
    #[error("cannot read the configuration {path}")]
    Read { path: PathBuf, source: std::io::Error },
    /// The file is not valid YAML for this configuration.
    #[error("{path} is not a valid configuration: {reason}")]
    Parse { path: PathBuf, reason: String },
    /// An override names an unknown key, or its value is not valid for the key. The value is left out, because it may
    /// be a secret under a misspelled key.
    #[error("cannot set '{key}': {reason}")]
    Override { key: String, reason: String },
}

/// Reads `file` as a `T`. Missing keys keep their defaults.
///
/// # Errors
/// The file cannot be read, is not YAML, or contains an unknown key or an invalid value.
pub fn load<T: DeserializeOwned>(file: &Path) -> Result<T, Error> {
    let text = crate::text::read(file).map_err(|source| Error::Read { path: file.to_owned(), source })?;
    parse(&text).map_err(|reason| Error::Parse { path: file.to_owned(), reason })
}

/// Parses YAML `text` as a `T`. Missing keys keep their defaults. An error is one line with the key, its position and
/// the expected value.
///
/// # Errors
/// `text` is not YAML, or contains an unknown key or an invalid value.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let has_keys = text.lines().any(|line| !matches!(line.trim_start().chars().next(), None | Some('#')));
    serde_saphyr::from_str(if has_keys { text } else { "{}" }).map_err(|error| {
        let reason = error.without_snippet().to_string().replace('\n', " ");
        // Leave out the value, which may be a secret.
        match error.location().and_then(|at| key_at(text, at.line(), at.column())) {
            Some(key) => format!("{key}: {reason}"),
            None => reason,
        }
    })
}

/// The key whose value is at `line` and `column` (both 1-based), or else the first key on that line.
fn key_at(text: &str, line: u64, column: u64) -> Option<&str> {
    let line = text.lines().nth(usize::try_from(line).ok()?.checked_sub(1)?)?;
    let column = usize::try_from(column).ok()?.checked_sub(1)?;
    let end = line.char_indices().nth(column).map_or(line.len(), |(end, _)| end);
    let (before, _) = line.get(..end)?.rsplit_once(':').or_else(|| line.split_once(':'))?;
    before.rsplit([' ', '-', '{', ',']).next()
}

/// Serializes `config` to YAML.
///
/// # Errors
/// `config` contains a value that YAML cannot represent.
pub fn to_yaml<T: Serialize>(config: &T) -> Result<String, String> {
    serde_saphyr::to_string(config).map_err(|error| error.to_string())
}

/// Extracts the overrides from the variables in `environment`. Returns sorted pairs of dotted path and value.
pub fn overrides_in(environment: impl IntoIterator<Item = (String, String)>) -> Vec<(String, String)> {
    let mut found: Vec<_> = environment
        .into_iter()
        .filter_map(|(name, value)| {
            let path = name.strip_prefix(ENVIRONMENT_PREFIX)?;
            Some((path.to_ascii_lowercase().replace("__", "."), crate::text::trim_value(&value).to_owned()))
        })
        .collect();
    found.sort();
    found
}

/// Applies `overrides` (dotted path, text) to `config`, in order.
///
/// # Errors
/// A path names an unknown key, or a value is not valid for its key.
pub fn apply<T: Serialize + DeserializeOwned>(config: T, overrides: &[(String, String)]) -> Result<T, Error> {
    let mut current = config;
    for (key, value) in overrides {
        let fail = |reason: String| Error::Override { key: key.clone(), reason };
        let mut tree = serde_json::to_value(&current).map_err(|error| fail(error.to_string()))?;
        let slot = key
            .split('.')
            .try_fold(&mut tree, |node, part| node.get_mut(part))
            .ok_or_else(|| fail("there is no such key".to_owned()))?;
        let has_parts = slot.is_array() || slot.is_object();
        *slot = parse_override_value(slot, value);
        // The deserializer's error would quote the text, such as a command with a secret argument.
        let is_misplaced_text = has_parts && slot.is_string();
        current = serde_json::from_value(tree).map_err(|error| match is_misplaced_text {
            true => fail(r#"a list or a section must be written as JSON, such as ["a", "b"]"#.to_owned()),
            false => fail(error.to_string()),
        })?;
    }
    Ok(current)
}

/// Every key of `config` with its value, in the form that [`apply`] takes.
pub fn flatten<T: Serialize>(config: &T) -> BTreeMap<String, String> {
    let mut pairs = BTreeMap::new();
    add_leaves(&mut pairs, "", serde_json::to_value(config).unwrap_or_default());
    pairs
}

fn add_leaves(pairs: &mut BTreeMap<String, String>, path: &str, value: serde_json::Value) {
    match value {
        serde_json::Value::Object(section) => {
            for (key, value) in section {
                add_leaves(pairs, &if path.is_empty() { key } else { format!("{path}.{key}") }, value);
            }
        }
        serde_json::Value::String(text) => drop(pairs.insert(path.to_owned(), text)),
        other => drop(pairs.insert(path.to_owned(), other.to_string())),
    }
}

/// Parses `text` as JSON (numbers, booleans, lists). Keeps it as a string if the old value is a string or `text` is
/// not valid JSON.
fn parse_override_value(old: &serde_json::Value, text: &str) -> serde_json::Value {
    let as_text = || serde_json::Value::String(text.to_owned());
    if old.is_string() { as_text() } else { serde_json::from_str(text).unwrap_or_else(|_| as_text()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::units::{ByteCount, Span};

    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Inner {
        segment_bytes: ByteCount,
        period: Span,
        peers: Vec<String>,
    }

    impl Default for Inner {
        fn default() -> Self {
            Self { segment_bytes: ByteCount::mib(256), period: Span::seconds(5), peers: Vec::new() }
        }
    }

    #[derive(Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Outer {
        store: Inner,
        listen: String,
    }

    #[test]
    fn layers_apply_in_order() {
        let file: Outer = parse("listen: 127.0.0.1:1\nstore:\n  segment_bytes: 64MiB\n").unwrap();
        assert_eq!(file.store.period, Span::seconds(5));
        let pairs = [("DBFS__STORE__PERIOD".to_owned(), "2s".to_owned()), ("HOME".to_owned(), "/".to_owned())];
        let mut all = overrides_in(pairs);
        all.push(("store.peers".to_owned(), "[\"a:1\"]".to_owned()));
        let done = apply(file, &all).unwrap();
        assert_eq!(done.store.segment_bytes, ByteCount::mib(64));
        assert_eq!(done.store.period, Span::seconds(2));
        assert_eq!(done.store.peers, ["a:1"]);
    }

    #[test]
    fn config_errors_identify_the_bad_key_or_value() {
        let unknown = parse::<Outer>("listen: a\nlisten_adress: b\n").unwrap_err();
        assert!(unknown.contains("listen_adress") && unknown.contains('2'), "{unknown}");
        let unit = parse::<Outer>("store:\n  period: 5 parsecs\n").unwrap_err();
        assert!(unit.contains("parsecs") && unit.starts_with("period: "), "{unit}");
        for wrong in ["listen: a\nlisten: b\n", "store: 7\n", "store:\n  peers: {a: b}\n", "listen: [\n", "- a\n", "%"]
        {
            let reason = parse::<Outer>(wrong).unwrap_err();
            assert!(!reason.contains('\n'), "{reason}");
        }
        assert_eq!(parse::<Outer>("\n# nothing\n"), Ok(Outer::default()));
        let missing = apply(Outer::default(), &[("store.color".to_owned(), "red".to_owned())]).unwrap_err();
        assert!(missing.to_string().contains("no such key"), "{missing}");
    }

    #[test]
    fn refused_override_does_not_quote_a_text_that_may_be_a_secret() {
        for key in ["lisen", "store.peers", "store"] {
            let message = apply(Outer::default(), &[(key.to_owned(), "sesame".to_owned())]).unwrap_err().to_string();
            assert!(message.contains(key) && !message.contains("sesame"), "{message}");
        }
    }

    #[test]
    fn yaml_round_trips() {
        let text = to_yaml(&Outer::default()).unwrap();
        assert_eq!(parse::<Outer>(&text), Ok(Outer::default()));
    }
}
