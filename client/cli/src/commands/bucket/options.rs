//! The settings of a bucket in text form. `bucket create` and `bucket set` read them as options, `apply` reads them as
//! YAML keys, and `bucket list` shows them. One table declares the options and the keys, so the three commands accept
//! the same settings and values.

use std::convert::Infallible;
use std::time::Duration;

use clap::builder::{BoolValueParser, TypedValueParser};
use client::buckets::{self, BucketConfig, BucketDetails};
use client::erasure::Erasure;
use client::replication::ClusterAck;
use client::snapshots::SnapshotSchedule;
use client::tier::TierMode;
use client::versions::Versioning;
use common::units::{ByteCount, Span};
use serde::Deserialize;
use serde_saphyr::{Location, Spanned};

use super::setting::{
    Extensions, Limit, Place, Setting, Switch, TrashPeriod, deserialize_text, deserialize_versioning, parse_versioning,
    span, trash_period,
};
use crate::commands::preflight::parse_name;
use crate::commands::quota::Quota;
use crate::commands::tier;
use crate::output::human;

/// A row is an option and key. After `=>` come the field of [`BucketConfig`], as in a struct expression, and the
/// constructor of [`Setting`] that describes it.
macro_rules! options {
    ($($(#[$attribute:meta])* $key:ident: $type:ty => $field:ident $(: $value:expr)?, $describe:ident;)+) => {
        /// A bucket and the settings to give it. Settings that are `None` are left unchanged.
        #[derive(Clone, Debug, clap::Args, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub(crate) struct BucketOptions {
            /// The name of the bucket, unique in the installation
            #[arg(value_parser = without_location)]
            pub(crate) name: Spanned<String>,
            $($(#[$attribute])* $key: $type,)+
        }

        impl BucketOptions {
            pub(crate) fn config(&self) -> BucketConfig {
                let Self { $($key,)+ .. } = self.clone();
                BucketConfig { $($field $(: $value)?),+ }
            }
        }

        /// The settings that are present in `config`.
        pub(crate) fn list_settings(config: &BucketConfig) -> Vec<Setting> {
            let BucketConfig { $($field),+ } = config.clone();
            [$($field.map(|value| Setting::$describe(stringify!($key), value))),+].into_iter().flatten().collect()
        }
    };
}

options! {
    /// A user, whose quota must have room for the content, or a group, whose members may list, read, write and delete.
    /// A new bucket belongs to you by default
    #[arg(long, value_name = "USER|group:NAME", value_parser = parse_name)]
    owner: Option<String> => owner, plain;
    /// The bucket's quota, for example 500GiB, or `none`. The owner's quota applies too. Existing files are kept
    #[arg(long, value_name = "SIZE")]
    quota: Option<Quota> => quota_bytes: quota.map(|size| size.0.map(ByteCount::get).into()), size;
    /// The number of copies for new uploads; with 1, a disk failure loses data
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(proto::COPIES_MAX)))]
    copies: Option<u32> => copies, plain;
    /// Keep every file, including the existing ones, in this many clusters
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    clusters: Option<u32> => clusters, plain;
    /// Acknowledge an upload when all of its clusters have it (sync), or when one has it (async, the initial mode)
    #[arg(long, value_name = "MODE")]
    cluster_ack: Option<ClusterAck> => cluster_sync: cluster_ack.map(|ack| ack == ClusterAck::Sync), cluster_ack;
    /// Keep the chunks of every file, including the existing ones, only in these clusters or sites, for example
    /// alpha,lyon, or `any`. Names, small files and patches stay on the supernodes
    #[arg(long, value_name = "LIST")]
    place: Option<Place> => place: place.map(|list| buckets::Place { names: list.0 }), place;
    /// Keep every file, including the existing ones, in this S3 tier. `none` brings the data back
    #[arg(long, value_name = "TIER", value_parser = tier::parse_name)]
    tier: Option<String> => tier: tier.map(|name| tier_name(&name)), tier;
    /// Keep the replicas of a file that is in the tier (mirror, the initial mode), or drop them (move)
    #[arg(long, value_name = "MODE")]
    tier_mode: Option<TierMode> => tier_moves: tier_mode.map(|mode| mode == TierMode::Move), tier_mode;
    /// In move mode, keep the replicas until the file is this old, for example 30d. Initially 0s
    #[arg(long, value_name = "AGE")]
    tier_after: Option<Span> => tier_after_millis: tier_after.map(Span::as_millis), age;
    /// Store every file, including the existing ones, as K data and M parity fragments on K+M nodes, for example 4+2.
    /// `off` converts back to replicas
    #[arg(long, value_name = "K+M")]
    #[serde(default, deserialize_with = "deserialize_text")]
    erasure: Option<Erasure> => erasure: erasure.map(Erasure::to_wire), erasure;
    /// With an erasure code, keep the replicas until the file is this old. Initially 1h
    #[arg(long, value_name = "AGE")]
    erasure_after: Option<Span> => erasure_after_millis: erasure_after.map(Span::as_millis), age;
    /// Convert or move files even if fewer nodes, hosts or zones may then fail (on). Each change of --erasure resets it
    /// to off
    #[arg(long, value_name = "STATE")]
    accept_lower_tolerance: Option<Switch> => accept_lower_tolerance: accept_lower_tolerance.map(|on| on.0), switch;
    /// Record downloads in the audit log: true or false
    #[arg(long, value_name = "BOOL", hide_possible_values = true)]
    audit_reads: Option<bool> => audit_reads, plain;
    /// Refuse new files above this size, for example 100MiB, or `none`
    #[arg(long, value_name = "SIZE")]
    max_file_size: Option<Quota> => max_file_bytes: max_file_size.map(|size| size.0.map(ByteCount::get).into()), size;
    /// Refuse new files without one of these extensions, for example pdf,tar.gz, or `any`
    #[arg(long, value_name = "LIST")]
    allowed_extensions: Option<Extensions>
        => allowed_extensions: allowed_extensions.map(|list| buckets::Extensions { extensions: list.0 }), extensions;
    /// Keep replaced and deleted files as earlier versions (on), or stop adding versions (suspended)
    #[arg(long, value_name = "STATE", value_parser = parse_versioning)]
    #[serde(default, deserialize_with = "deserialize_versioning")]
    versioning: Option<Versioning> => versioning: versioning.map(Versioning::to_wire), versioning;
    /// Keep at most this many earlier versions of each file, or `all`
    #[arg(long, value_name = "N")]
    keep_versions: Option<Limit<u32>> => keep_versions: keep_versions.map(|it| it.0.map(u64::from).into()), count;
    /// Keep an earlier version this long after it was replaced, for example 30d, or `forever`
    #[arg(long, value_name = "AGE")]
    keep_versions_for: Option<Limit<Span>>
        => keep_versions_millis: keep_versions_for.map(|it| it.0.map(Span::as_millis).into()), max_age;
    /// Let S3 clients lock versions. Turns on versioning, and cannot be undone
    #[arg(long, action = clap::ArgAction::SetTrue, value_parser = BoolValueParser::new().map(|on| on.then_some(true)))]
    object_lock: Flag => object_lock, plain;
    /// Keep deleted and replaced files this long, for example 7d, or `off`. Earlier items get only a longer period
    #[arg(long, value_name = "PERIOD")]
    trash: Option<TrashPeriod> => trash_millis: trash.map(|period| period.0.as_millis()), period;
    /// Refuse a write if a quota or the disks are full (on), or first purge the oldest trash (off, the initial state)
    #[arg(long, value_name = "STATE")]
    trash_strict: Option<Switch> => trash_strict: trash_strict.map(|on| on.0), switch;
    /// Allow share links (on, the initial state), or forbid them and end the existing ones permanently (off)
    #[arg(long, value_name = "STATE")]
    links: Option<Switch> => links: links.map(|on| on.0), switch;
    /// Limit the lifetime of new and existing share links, for example to 30d, or `forever`
    #[arg(long, value_name = "AGE")]
    link_max_age: Option<Limit<Span>>
        => link_millis_max: link_max_age.map(|it| it.0.map(Span::as_millis).into()), max_age;
    /// Allow grants to everyone (on, the initial state), or refuse new ones and suspend the existing ones (off)
    #[arg(long, value_name = "STATE")]
    public: Option<Switch> => public: public.map(|on| on.0), switch;
    /// Take snapshots, and keep this many of each period (hourly, daily, weekly, monthly): hourly=24,daily=30 or `off`
    #[arg(long, value_name = "SCHEDULE")]
    #[serde(default, deserialize_with = "deserialize_text")]
    snapshots: Option<SnapshotSchedule> => snapshots, text;
    /// Record changes for `dbfs watch` (on), or discard them and expire all cursors (off, the initial state)
    #[arg(long, value_name = "STATE")]
    changes: Option<Switch> => changes: changes.map(|on| on.0), switch;
}

/// An option without a value, which is `None` if absent. The alias hides the `Option` from clap, which would fill it.
type Flag = Option<bool>;

impl BucketOptions {
    pub(crate) fn has_empty_tier(&self) -> bool {
        self.tier.as_deref() == Some("")
    }
}

/// The keys of the bucket in the example of `dbfs apply --help`.
pub(crate) const EXAMPLE_KEYS: &str = "
      owner: ada                     # or group:NAME; needed to create the bucket
      quota: 100GiB                  # or none
      copies: 3
      clusters: 1                    # how many clusters store each file
      cluster_ack: async             # or sync
      place: any                     # or clusters and sites, such as [alpha, lyon]
      tier: cold                     # or none
      tier_mode: move                # or mirror
      tier_after: 30d                # only for move
      erasure: 4+2                   # or off
      erasure_after: 1h              # only with a code
      accept_lower_tolerance: off    # on: convert even if fewer nodes, hosts or zones may then fail
      audit_reads: true
      max_file_size: 100MiB          # or none
      allowed_extensions: [pdf, txt] # or any
      versioning: on                 # or suspended
      keep_versions: 10              # or all
      keep_versions_for: 90d         # or forever
      object_lock: false             # true cannot be undone
      trash: 7d                      # or off
      trash_strict: off              # on: a write never purges the trash
      links: on                      # or off
      link_max_age: 30d              # or forever
      public: on                     # off: forbids grants to everyone
      snapshots: hourly=24,daily=30  # or off
      changes: on                    # or off";

/// The cells of a bucket's row for the settings that are not in their initial state.
pub(super) fn setting_cells(details: &BucketDetails) -> Vec<String> {
    let mut row = Vec::new();
    let ack = human::word(&details.cluster_ack);
    row.extend((details.clusters > 1).then(|| format!("{} clusters, {ack}", details.clusters)));
    let place = details.place.as_ref().filter(|names| !names.is_empty());
    row.extend(place.map(|names| format!("place {}", names.join(","))));
    row.extend(details.tier.as_ref().map(|tier| match (tier.mode, tier.after_millis) {
        (TierMode::Move, 0) => format!("moves to {}", tier.name),
        (TierMode::Move, after) => format!("moves to {} after {}", tier.name, Span::millis(after)),
        _ => format!("mirrors to {}", tier.name),
    }));
    row.extend(details.erasure.zip(details.erasure_after).map(|(code, after)| match after {
        Duration::ZERO => format!("erasure {code}"),
        _ => format!("erasure {code} after {}", span(after)),
    }));
    row.extend((details.accept_lower_tolerance == Some(true)).then(|| "lower tolerance accepted".to_owned()));
    row.extend(details.audit_reads.then(|| "reads audited".to_owned()));
    row.extend(details.max_file_bytes.map(|bytes| format!("files up to {}", ByteCount::new(bytes))));
    row.extend(
        (!details.allowed_extensions.is_empty()).then(|| format!("only {}", details.allowed_extensions.join(","))),
    );
    let versioning = human::word(&details.versioning);
    row.extend((details.versioning != Versioning::Off).then(|| format!("versioning {versioning}")));
    let count = details.keep_versions.map(|count| human::count(count.into(), "earlier version"));
    row.extend(match (count, details.keep_versions_for.map(span)) {
        (Some(count), Some(age)) => Some(format!("keeps {count} for {age}")),
        (Some(count), None) => Some(format!("keeps {count}")),
        (None, Some(age)) => Some(format!("keeps earlier versions for {age}")),
        (None, None) => None,
    });
    row.extend(details.object_lock.then(|| "object lock".to_owned()));
    row.extend(details.trash.map(|period| format!("trash {}", trash_period(span(period)))));
    row.extend((details.trash_strict == Some(true)).then(|| "strict trash".to_owned()));
    row.extend(match details.links {
        Some(false) => Some("no links".to_owned()),
        _ => details.link_max_age.map(|age| format!("links up to {}", span(age))),
    });
    row.extend((details.public == Some(false)).then(|| "no public access".to_owned()));
    row.extend(details.snapshots.filter(|it| it.periods().next().is_some()).map(|it| format!("snapshots {it}")));
    row.extend((details.snapshot_count > 0).then(|| human::count(details.snapshot_count.into(), "snapshot")));
    row.extend((details.changes == Some(true)).then(|| "changes recorded".to_owned()));
    row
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

/// Empty for `none`.
fn tier_name(text: &str) -> String {
    if text.eq_ignore_ascii_case("none") { String::new() } else { text.to_ascii_lowercase() }
}

fn without_location(name: &str) -> Result<Spanned<String>, Infallible> {
    Ok(Spanned::new(name.to_owned(), Location::UNKNOWN, Location::UNKNOWN))
}

#[cfg(test)]
mod tests {
    use clap::{Args, FromArgMatches};

    use super::*;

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
                    --accept-lower-tolerance on --changes on --place lyon,alpha";
        let config = from_options(line).unwrap();
        let settings = list_settings(&config);
        let keys: Vec<_> = settings.iter().map(|it| format!("{}: '{}'", it.key, it.text)).collect();
        assert_eq!(from_yaml(&keys.join(", ")), Some(config));
        let options: Vec<_> = command().get_arguments().skip(1).map(|option| option.get_id().to_string()).collect();
        assert_eq!(options, settings.iter().map(|it| it.key).collect::<Vec<_>>());
        assert!(from_options("b").unwrap().is_empty());
    }

    #[test]
    fn place_with_an_empty_name_or_with_any_among_others_is_refused() {
        for value in ["", "alpha,", "alpha,any"] {
            assert!(from_options(&format!("b --place={value}")).is_err(), "{value}");
            assert_eq!(from_yaml(&format!("place: '{value}'")), None, "{value}");
        }
    }

    #[test]
    fn example_of_apply_has_every_key() {
        let keys = EXAMPLE_KEYS.lines().skip(1).map(|line| line.trim().split_once(':').unwrap().0);
        let options: Vec<_> = command().get_arguments().skip(1).map(|option| option.get_id().to_string()).collect();
        assert_eq!(options, keys.collect::<Vec<_>>());
    }

    #[test]
    fn keywords_and_plain_yaml_values_are_accepted() {
        for (line, keys) in [
            ("b --keep-versions all --keep-versions-for forever", "keep_versions: all, keep_versions_for: forever"),
            ("b --trash OFF --trash-strict off --links on", "trash: off, trash_strict: false, links: on"),
            ("b --trash 7d --link-max-age unlimited", "trash: 7d, link_max_age: forever"),
            ("b --snapshots off", "snapshots: off"),
            ("b --place any", "place: []"),
            ("b --place lyon,alpha,lyon", "place: [alpha, lyon]"),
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
