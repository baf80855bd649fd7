//! The search criteria that the command applies to the results of the supernodes. The servers therefore never run a
//! user's regular expression.

use std::str::FromStr;

use common::path::RemotePath;
use proto::error::ErrorCode;
use regex::{Regex, RegexBuilder};

use crate::output::failure::Failure;
use client::names::Entry;

/// The size limit of a compiled regular expression.
const REGEX_BYTES_MAX: usize = 16 << 20;

/// A file matches if it meets all criteria.
#[derive(Debug)]
pub(super) struct Filter {
    /// `None` if the pattern is evaluated by the supernodes instead.
    pub(super) name: Option<NameFilter>,
    pub(super) metadata: Vec<MetadataFilter>,
}

impl Filter {
    /// Whether `file`, which is below the searched directory `root`, matches.
    pub(super) fn matches(&self, root: &RemotePath, file: &Entry) -> bool {
        let relative = file.path.as_str().strip_prefix(root.as_str()).unwrap_or_default().trim_start_matches('/');
        self.metadata.iter().all(|filter| filter.matches(file))
            && self.name.as_ref().is_none_or(|filter| filter.matches(relative))
    }
}

#[derive(Debug)]
pub(super) enum NameFilter {
    NameRegex(Regex),
    PathRegex(Regex),
}

impl NameFilter {
    pub(super) fn regex(text: &str, ignore_case: bool) -> Result<Self, Failure> {
        let invalid = |message: String| {
            Failure::of(ErrorCode::Pattern, message).hint(r"use for example --regex '^IMG_\d+\.(jpg|png)$'")
        };
        // An empty expression, for example from an unset shell variable, would select every file.
        if text.is_empty() {
            return Err(invalid("the regular expression is empty".to_owned()));
        }
        let regex = RegexBuilder::new(text)
            .case_insensitive(ignore_case)
            .dot_matches_new_line(true)
            .size_limit(REGEX_BYTES_MAX)
            .build()
            .map_err(|error| invalid(format!("invalid regular expression: {error}")))?;
        Ok(if text.contains('/') { Self::PathRegex(regex) } else { Self::NameRegex(regex) })
    }

    /// `path` is relative to the searched directory.
    fn matches(&self, path: &str) -> bool {
        match self {
            Self::NameRegex(regex) => regex.is_match(path.rsplit('/').next().unwrap_or(path)),
            Self::PathRegex(regex) => regex.is_match(path),
        }
    }
}

/// `KEY` or `KEY=VALUE`.
#[derive(Clone, Debug)]
pub(super) struct MetadataFilter {
    key: String,
    value: Option<String>,
}

impl MetadataFilter {
    fn matches(&self, file: &Entry) -> bool {
        file.metadata.get(&self.key).is_some_and(|stored| self.value.as_ref().is_none_or(|value| value == stored))
    }
}

impl FromStr for MetadataFilter {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (key, value) = text.split_once('=').map_or((text, None), |(key, value)| (key, Some(value.to_owned())));
        if key.is_empty() {
            return Err("expected KEY or KEY=VALUE");
        }
        Ok(Self { key: key.to_owned(), value })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regex_matches_the_name_unless_it_has_a_slash() {
        for (regex, path, expected) in [
            ("^b$", "a/b", true),
            ("a", "a/b", false),
            ("^a/b$", "a/b", true),
            ("B", "b", false),
            ("a.b", "a\nb", true),
        ] {
            assert_eq!(NameFilter::regex(regex, false).unwrap().matches(path), expected, "{regex} {path}");
        }
    }

    #[test]
    fn empty_malformed_and_huge_regexes_are_refused() {
        for regex in ["", "*.jpg", "(a", "a{1000}{1000}{1000}"] {
            assert_eq!(NameFilter::regex(regex, false).unwrap_err().code.as_str(), "E_PATTERN", "{regex}");
        }
    }
}
