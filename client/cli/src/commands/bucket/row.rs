//! A bucket as one row of text.

use std::time::Duration;

use client::buckets::{BucketDetails, UsageBreakdown};
use client::tier::TierMode;
use client::versions::{HistorySettings, Versioning};
use common::units::{ByteCount, Span};

use super::setting::{span, trash_period};
use crate::output::console::Console;
use crate::output::human;

pub(super) fn describe_copies(details: &BucketDetails) -> String {
    match details.bucket.copies {
        1 => "1 copy (reduced durability)".to_owned(),
        more => format!("{more} copies"),
    }
}

/// Describes the bucket's usage and quota. Adds the owner's usage and quota if the bucket has its own quota or a
/// different usage.
fn usage(details: &BucketDetails) -> String {
    let describe = |used: ByteCount, quota: Option<ByteCount>| match quota {
        Some(quota) => format!("{used} of {quota}"),
        None => format!("{used} no quota"),
    };
    let of_owner = describe(details.bucket.used, details.bucket.quota);
    match details.quota {
        _ if details.usage_hidden => "-".to_owned(),
        None if details.used == details.bucket.used => of_owner,
        quota => format!("{} (owner: {of_owner})", describe(details.used, quota)),
    }
}

/// Says what holds the space. Returns `None` if only current files do.
pub(crate) fn describe_breakdown(usage: UsageBreakdown) -> Option<String> {
    let others = [
        (usage.history_bytes, "earlier versions"),
        (usage.trash_bytes, "trash"),
        (usage.snapshot_bytes, "snapshots"),
        (usage.part_bytes, "unfinished uploads"),
    ];
    let others = others.into_iter().filter(|(bytes, _)| *bytes > 0);
    let others: Vec<_> = others.map(|(bytes, name)| format!("{} of {name}", ByteCount::new(bytes))).collect();
    (!others.is_empty()).then(|| format!("holds {} of files, {}", ByteCount::new(usage.file_bytes), others.join(", ")))
}

pub(super) fn cells(console: &Console, details: &BucketDetails) -> Vec<String> {
    let mut row = vec![
        console.name_out(&details.bucket.name),
        format!("owner {}", console.name_out(&details.bucket.owner)),
        describe_copies(details),
        usage(details),
    ];
    let (clusters, ack) = (details.cluster_policy.clusters, human::word(&details.cluster_policy.cluster_ack));
    row.extend((clusters > 1).then(|| format!("{clusters} clusters, {ack}")));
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
    row.extend(history_cells(details.history));
    row.extend(details.trash.map(|period| format!("trash {}", trash_period(period))));
    row.extend((details.trash_strict == Some(true)).then(|| "strict trash".to_owned()));
    row.extend(match details.links {
        Some(false) => Some("no links".to_owned()),
        _ => details.link_max_age.map(|age| format!("links up to {}", span(age))),
    });
    row.extend((details.public == Some(false)).then(|| "no public access".to_owned()));
    row.extend(details.snapshots.filter(|it| it.periods().next().is_some()).map(|it| format!("snapshots {it}")));
    row.extend((details.snapshot_count > 0).then(|| human::count(details.snapshot_count.into(), "snapshot")));
    row.extend((details.changes == Some(true)).then(|| "changes recorded".to_owned()));
    row.extend(details.usage.and_then(describe_breakdown));
    row
}

fn history_cells(settings: HistorySettings) -> impl Iterator<Item = String> {
    let count = settings.keep_versions.map(|count| human::count(count.into(), "earlier version"));
    let cells = [
        (settings.versioning != Versioning::Off).then(|| format!("versioning {}", human::word(&settings.versioning))),
        match (count, settings.keep_versions_for.map(span)) {
            (Some(count), Some(age)) => Some(format!("keeps {count} for {age}")),
            (Some(count), None) => Some(format!("keeps {count}")),
            (None, Some(age)) => Some(format!("keeps earlier versions for {age}")),
            (None, None) => None,
        },
        settings.object_lock.then(|| "object lock".to_owned()),
    ];
    cells.into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use proto::names::v1::Bucket;

    use super::*;

    #[test]
    fn usage_names_the_owner_only_if_the_figures_differ() {
        let only = || Bucket { quota_bytes: Some(9), used_bytes: 5, bucket_used_bytes: 5, ..Bucket::default() };
        assert_eq!(usage(&only().into()), "5 B of 9 B");
        let second = Bucket { bucket_quota_bytes: Some(3), bucket_used_bytes: 2, ..only() };
        assert_eq!(usage(&second.into()), "2 B of 3 B (owner: 5 B of 9 B)");
        assert_eq!(usage(&Bucket { usage_hidden: true, ..Bucket::default() }.into()), "-");
    }
}
