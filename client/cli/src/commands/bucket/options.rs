//! The settings of a bucket in text form. `bucket create` and `bucket set` read them as options, and `apply` reads them
//! as YAML keys. One struct declares both forms, so the three commands accept the same settings and values.

use std::convert::Infallible;
use std::fmt::{self, Display};
use std::str::FromStr;

use clap::builder::{BoolValueParser, TypedValueParser};
use client::buckets::BucketConfig;
use client::erasure::Erasure;
use client::replication::ClusterAck;
use client::snapshots::SnapshotSchedule;
use client::tier::TierMode;
use client::versions::Versioning;
use common::units::{ByteCount, Span, number_or_text};
use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::{Location, Spanned};

use crate::commands::preflight::parse_name;
use crate::commands::quota::Quota;
use crate::commands::tier;

/// A bucket and the settings to give it. Settings that are `None` are left unchanged.
#[derive(Clone, Debug, clap::Args, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BucketOptions {
    /// The name of the bucket, unique in the installation
    #[arg(value_parser = without_location)]
    pub(crate) name: Spanned<String>,
    /// The owner, whose quota must have room for the content. A new bucket belongs to you by default
    #[arg(long, value_name = "USER", value_parser = parse_name)]
    owner: Option<String>,
    /// The bucket's quota, for example 500GiB, or `none`. The owner's quota applies too. Existing files are kept
    #[arg(long, value_name = "SIZE")]
    quota: Option<Quota>,
    /// The number of copies for new uploads; with 1, a disk failure loses data
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(proto::COPIES_MAX)))]
    copies: Option<u32>,
    /// Keep every file, including the existing ones, in this many clusters
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    clusters: Option<u32>,
    /// Acknowledge an upload when all of its clusters have it (sync), or when one has it (async, the initial mode)
    #[arg(long, value_name = "MODE")]
    cluster_ack: Option<ClusterAck>,
    /// Keep every file, including the existing ones, in this S3 tier. `none` brings the data back
    #[arg(long, value_name = "TIER", value_parser = tier::parse_name)]
    tier: Option<String>,
    /// Keep the replicas of a file that is in the tier (mirror, the initial mode), or drop them (move)
    #[arg(long, value_name = "MODE")]
    tier_mode: Option<TierMode>,
    /// In move mode, keep the replicas until the file is this old, for example 30d. Initially 0s
    #[arg(long, value_name = "AGE")]
    tier_after: Option<Span>,
    /// Store every file, including the existing ones, as K data and M parity fragments on K+M nodes, for example 4+2.
    /// `off` converts back to replicas
    #[arg(long, value_name = "K+M")]
    #[serde(default, deserialize_with = "deserialize_text")]
    erasure: Option<Erasure>,
    /// With an erasure code, keep the replicas until the file is this old. Initially 1h
    #[arg(long, value_name = "AGE")]
    erasure_after: Option<Span>,
    /// Convert files even if fewer nodes, hosts or zones may then fail (on). Each change of --erasure resets it to off
    #[arg(long, value_name = "STATE")]
    accept_lower_tolerance: Option<Switch>,
    /// Record downloads in the audit log: true or false
    #[arg(long, value_name = "BOOL", hide_possible_values = true)]
    audit_reads: Option<bool>,
    /// Refuse new files above this size, for example 100MiB, or `none`
    #[arg(long, value_name = "SIZE")]
    max_file_size: Option<Quota>,
    /// Refuse new files without one of these extensions, for example pdf,tar.gz, or `any`
    #[arg(long, value_name = "LIST")]
    allowed_extensions: Option<Extensions>,
    /// Keep replaced and deleted files as earlier versions (on), or stop adding versions (suspended)
    #[arg(long, value_name = "STATE", value_parser = parse_versioning)]
    #[serde(default, deserialize_with = "deserialize_versioning")]
    versioning: Option<Versioning>,
    /// Keep at most this many earlier versions of each file, or `all`
    #[arg(long, value_name = "N")]
    keep_versions: Option<Limit<u32>>,
    /// Keep an earlier version this long after it was replaced, for example 30d, or `forever`
    #[arg(long, value_name = "AGE")]
    keep_versions_for: Option<Limit<Span>>,
    /// Let S3 clients lock versions. Turns on versioning, and cannot be undone
    #[arg(long, action = clap::ArgAction::SetTrue, value_parser = BoolValueParser::new().map(|on| on.then_some(true)))]
    object_lock: Flag,
    /// Keep deleted and replaced files this long, for example 7d, or `off`. Earlier items get only a longer period
    #[arg(long, value_name = "PERIOD")]
    trash: Option<TrashPeriod>,
    /// Refuse a write if a quota or the disks are full (on), or first purge the oldest trash (off, the initial state)
    #[arg(long, value_name = "STATE")]
    trash_strict: Option<Switch>,
    /// Allow share links (on, the initial state), or forbid them and end the existing ones permanently (off)
    #[arg(long, value_name = "STATE")]
    links: Option<Switch>,
    /// Limit the lifetime of new and existing share links, for example to 30d, or `forever`
    #[arg(long, value_name = "AGE")]
    link_max_age: Option<Limit<Span>>,
    /// Allow grants to everyone (on, the initial state), or refuse new ones and suspend the existing ones (off)
    #[arg(long, value_name = "STATE")]
    public: Option<Switch>,
    /// Take snapshots, and keep this many of each period (hourly, daily, weekly, monthly): hourly=24,daily=30 or `off`
    #[arg(long, value_name = "SCHEDULE")]
    #[serde(default, deserialize_with = "deserialize_text")]
    snapshots: Option<SnapshotSchedule>,
    /// Record changes for `dbfs watch` (on), or discard them and expire all cursors (off, the initial state)
    #[arg(long, value_name = "STATE")]
    changes: Option<Switch>,
}

/// An option without a value, which is `None` if absent. The alias hides the `Option` from clap, which would fill it.
type Flag = Option<bool>;

impl BucketOptions {
    pub(crate) fn config(&self) -> BucketConfig {
        let mut config = BucketConfig::default();
        config.owner.clone_from(&self.owner);
        config.quota = self.quota.map(|quota| quota.0);
        config.copies = self.copies;
        config.clusters = self.clusters;
        config.cluster_ack = self.cluster_ack;
        config.tier = self.tier.as_ref().map(|name| Some(name.to_ascii_lowercase()).filter(|name| name != "none"));
        config.tier_mode = self.tier_mode;
        config.tier_after = self.tier_after.map(Span::get);
        config.erasure = self.erasure;
        config.erasure_after = self.erasure_after.map(Span::get);
        config.accept_lower_tolerance = self.accept_lower_tolerance.map(|switch| switch.0);
        config.audit_reads = self.audit_reads;
        config.max_file_bytes = self.max_file_size.map(|size| size.0.map(ByteCount::get));
        config.allowed_extensions = self.allowed_extensions.clone().map(|list| list.0);
        config.versioning = self.versioning;
        config.keep_versions = self.keep_versions.map(|limit| limit.0);
        config.keep_versions_for = self.keep_versions_for.map(|limit| limit.0.map(Span::get));
        config.object_lock = self.object_lock;
        config.trash = self.trash.map(|period| period.0.get());
        config.trash_strict = self.trash_strict.map(|switch| switch.0);
        config.links = self.links.map(|switch| switch.0);
        config.link_max_age = self.link_max_age.map(|limit| limit.0.map(Span::get));
        config.public = self.public.map(|switch| switch.0);
        config.snapshots = self.snapshots;
        config.changes = self.changes.map(|switch| switch.0);
        config
    }
}

/// Parses options of `bucket create`, such as `--copies=3`. The error is one line that names the option.
pub fn parse_settings(options: &[String]) -> Result<BucketConfig, String> {
    let command = <BucketOptions as clap::Args>::augment_args(clap::Command::new("create"));
    command
        .try_get_matches_from(["create", "NAME"].into_iter().chain(options.iter().map(String::as_str)))
        .and_then(|matches| <BucketOptions as clap::FromArgMatches>::from_arg_matches(&matches))
        .map(|options| options.config())
        .map_err(|error| error.to_string().lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned())
}

fn without_location(name: &str) -> Result<Spanned<String>, Infallible> {
    Ok(Spanned::new(name.to_owned(), Location::UNKNOWN, Location::UNKNOWN))
}

fn parse_versioning(text: &str) -> Result<Versioning, &'static str> {
    match text {
        "on" | "enabled" => Ok(Versioning::On),
        "suspended" => Ok(Versioning::Suspended),
        "off" => Ok(Versioning::Off),
        _ => Err("expected `on` or `suspended`"),
    }
}

fn deserialize_versioning<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Versioning>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    text.as_deref().map(parse_versioning).transpose().map_err(de::Error::custom)
}

fn deserialize_text<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    Option::<String>::deserialize(deserializer)?.map(|text| text.parse()).transpose().map_err(de::Error::custom)
}

/// `on` or `off`.
#[derive(Clone, Copy, Debug)]
struct Switch(bool);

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
struct TrashPeriod(Span);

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
struct Limit<T>(Option<T>);

trait LimitValue: FromStr<Err: Display> {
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
struct Extensions(Vec<String>);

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

/// Reads `[pdf, txt]` or `pdf,txt`.
impl<'de> Deserialize<'de> for Extensions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ListOrText;

        impl<'de> Visitor<'de> for ListOrText {
            type Value = Extensions;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a list of extensions, such as [pdf, tar.gz], or any")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Extensions, E> {
                text.parse().map_err(E::custom)
            }

            fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Extensions, A::Error> {
                let list = Vec::<String>::deserialize(de::value::SeqAccessDeserializer::new(items))?;
                if list.is_empty() { Ok(Extensions(list)) } else { self.visit_str(&list.join(",")) }
            }
        }

        deserializer.deserialize_any(ListOrText)
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, FromArgMatches};

    use super::*;
    use crate::commands::bucket::setting;

    fn command() -> clap::Command {
        BucketOptions::augment_args(clap::Command::new("set").no_binary_name(true))
    }

    fn from_options(line: &str) -> Result<BucketConfig, clap::Error> {
        Ok(BucketOptions::from_arg_matches(&command().try_get_matches_from(line.split(' '))?)?.config())
    }

    fn from_yaml(keys: &str) -> Option<BucketConfig> {
        common::config::parse::<Option<BucketOptions>>(&format!("{{name: b, {keys}}}")).ok()?.map(|it| it.config())
    }

    #[test]
    fn every_setting_has_an_option_and_a_key_with_the_same_meaning() {
        let line = "b --owner ada --quota 1KiB --copies 3 --clusters 2 --cluster-ack sync --tier cold --tier-mode move \
                    --tier-after 2d --audit-reads true --max-file-size 9 --allowed-extensions .PDF,txt --versioning on \
                    --keep-versions 0 --keep-versions-for 2m --object-lock --trash off --trash-strict on --links off \
                    --link-max-age 3d --public off --snapshots daily=30,hourly=24 --erasure 4+2 --erasure-after 0s \
                    --accept-lower-tolerance on --changes on";
        let config = from_options(line).unwrap();
        let settings = setting::list(&config);
        let keys: Vec<_> = settings.iter().map(|it| format!("{}: '{}'", it.key, it.text)).collect();
        assert_eq!(from_yaml(&keys.join(", ")), Some(config));
        let options: Vec<_> = command().get_arguments().skip(1).map(|option| option.get_id().to_string()).collect();
        assert_eq!(options, settings.iter().map(|it| it.key).collect::<Vec<_>>());
        assert!(from_options("b").unwrap().is_empty());
    }

    #[test]
    fn keywords_and_plain_yaml_values_are_accepted() {
        for (line, keys) in [
            ("b --keep-versions all --keep-versions-for forever", "keep_versions: all, keep_versions_for: forever"),
            ("b --trash OFF --trash-strict off --links on", "trash: off, trash_strict: false, links: on"),
            ("b --trash 7d --link-max-age unlimited", "trash: 7d, link_max_age: forever"),
            ("b --snapshots off", "snapshots: off"),
            ("b --erasure off", "erasure: off"),
            ("b --erasure 4+2", "erasure: 4+2"),
            ("b --tier none --allowed-extensions any", "tier: none, allowed_extensions: []"),
            ("b --versioning on --keep-versions 4", "versioning: on, keep_versions: 4"),
            ("b --versioning off --allowed-extensions pdf,7z", "versioning: off, allowed_extensions: [.PDF, 7z]"),
        ] {
            assert_eq!(from_yaml(keys), Some(from_options(line).unwrap()), "{keys}");
        }
        for (key, value) in [
            ("keep_versions", "-1"),
            ("keep_versions_for", "30"),
            ("versioning", "yes"),
            ("tier_mode", "copy"),
            ("trash", "7"),
            ("trash", "on"),
            ("links", "maybe"),
            ("snapshots", "yearly=1"),
            ("erasure", "4"),
            ("erasure", "0+0"),
        ] {
            assert!(from_options(&format!("b --{}={value}", key.replace('_', "-"))).is_err(), "{key}");
            assert_eq!(from_yaml(&format!("{key}: {value}")), None, "{key}");
        }
    }
}
