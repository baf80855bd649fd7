//! Describes the settings of a [`BucketConfig`] one by one, for dry runs and for the plan of `dbfs apply`.

use std::time::Duration;

use client::buckets::BucketConfig;
use common::units::{ByteCount, Span};
use serde::Serialize;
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
    pub(crate) field: &'static str,
    pub(crate) value: Value,
}

/// The settings that are present in `config`.
pub(crate) fn list(config: &BucketConfig) -> Vec<Setting> {
    let size = |key, field, bytes: Option<u64>| with_unit(key, field, Quota(bytes.map(ByteCount::new)), bytes);
    let age = |key, field, age: Option<Duration>| {
        let span = age.map(span);
        with_unit(key, field, span.map_or_else(|| "forever".to_owned(), |it| it.to_string()), span.map(Span::as_millis))
    };
    let extensions = |list: &[String]| if list.is_empty() { "any".to_owned() } else { list.join(",") };
    let count = |limit: Option<u32>| limit.map_or_else(|| "all".to_owned(), |count| count.to_string());
    let settings = [
        config.owner.as_ref().map(|it| plain("owner", it, it)),
        config.quota.map(|it| size("quota", "quota_bytes", it.map(ByteCount::get))),
        config.copies.map(|it| plain("copies", it, it)),
        config.clusters.map(|it| plain("clusters", it, it)),
        config.cluster_ack.map(|it| plain("cluster_ack", human::word(&it), it)),
        config.tier.as_ref().map(|it| plain("tier", it.as_deref().unwrap_or("none"), it)),
        config.tier_mode.map(|it| plain("tier_mode", human::word(&it), it)),
        config.tier_after.map(|it| age("tier_after", "tier_after_millis", Some(it))),
        config.erasure.map(|it| plain("erasure", it, it.to_string())),
        config.erasure_after.map(|it| age("erasure_after", "erasure_after_millis", Some(it))),
        config.accept_lower_tolerance.map(|it| switch("accept_lower_tolerance", it)),
        config.audit_reads.map(|it| plain("audit_reads", it, it)),
        config.max_file_bytes.map(|it| size("max_file_size", "max_file_bytes", it)),
        config.allowed_extensions.as_ref().map(|it| plain("allowed_extensions", extensions(it), it)),
        config.versioning.map(|it| plain("versioning", human::word(&it), it)),
        config.keep_versions.map(|it| plain("keep_versions", count(it), it)),
        config.keep_versions_for.map(|it| age("keep_versions_for", "keep_versions_for_millis", it)),
        config.object_lock.map(|it| plain("object_lock", it, it)),
        config.trash.map(|it| with_unit("trash", "trash_millis", trash_period(it), span(it).as_millis())),
        config.trash_strict.map(|it| switch("trash_strict", it)),
        config.links.map(|it| switch("links", it)),
        config.link_max_age.map(|it| age("link_max_age", "link_max_age_millis", it)),
        config.public.map(|it| switch("public", it)),
        config.snapshots.map(|it| plain("snapshots", it, it.to_string())),
        config.changes.map(|it| switch("changes", it)),
    ];
    settings.into_iter().flatten().collect()
}

pub(super) fn span(age: Duration) -> Span {
    Span::millis(u64::try_from(age.as_millis()).unwrap_or(u64::MAX))
}

pub(super) fn trash_period(period: Duration) -> String {
    if period.is_zero() { "off".to_owned() } else { span(period).to_string() }
}

fn switch(key: &'static str, on: bool) -> Setting {
    plain(key, if on { "on" } else { "off" }, on)
}

fn plain(key: &'static str, text: impl ToString, value: impl Serialize) -> Setting {
    with_unit(key, key, text, value)
}

fn with_unit(key: &'static str, field: &'static str, text: impl ToString, value: impl Serialize) -> Setting {
    Setting { key, text: text.to_string(), field, value: json!(value) }
}
