//! A bucket as one row of text.

use client::buckets::{BucketDetails, UsageBreakdown};
use common::units::ByteCount;
use proto::account::owning_group;

use super::options::setting_cells;
use crate::output::console::Console;

pub(super) fn describe_copies(details: &BucketDetails) -> String {
    match details.copies {
        1 => "1 copy (reduced durability)".to_owned(),
        more => format!("{more} copies"),
    }
}

/// Describes the bucket's usage and quota. Adds the owner's usage and quota if the bucket has its own quota or a
/// different usage. A group has no quota.
fn usage(details: &BucketDetails) -> String {
    let describe = |used: ByteCount, quota: Option<ByteCount>| match quota {
        Some(quota) => format!("{used} of {quota}"),
        None => format!("{used} no quota"),
    };
    let of_owner = describe(details.owner_used, details.owner_quota);
    match details.quota {
        _ if details.usage_hidden => describe_room(details),
        quota if owning_group(&details.owner).is_some() => describe(details.used, quota),
        None if details.used == details.owner_used => of_owner,
        quota => format!("{} (owner: {of_owner})", describe(details.used, quota)),
    }
}

/// The cell of a caller who may not see the usage. It is `-` if they may not write either.
fn describe_room(details: &BucketDetails) -> String {
    match details.room_bytes {
        Some(bytes) => format!("room for {}", ByteCount::new(bytes)),
        None if details.is_room_known => "no quota".to_owned(),
        None => "-".to_owned(),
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
        console.name_out(&details.name),
        format!("owner {}", console.name_out(&details.owner)),
        describe_copies(details),
        usage(details),
    ];
    row.extend(setting_cells(details));
    row.extend(details.usage.and_then(describe_breakdown));
    row
}

#[cfg(test)]
mod tests {
    use proto::buckets::v1::{Bucket, Limit, Usage};

    use super::*;

    #[test]
    fn usage_names_the_owner_only_if_the_figures_differ() {
        let only = Usage { owner_quota_bytes: Some(9), owner_used_bytes: 5, used_bytes: 5, breakdown: None };
        let mut details = BucketDetails::from(Bucket { usage: Some(only), ..Bucket::default() });
        assert_eq!(usage(&details), "5 B of 9 B");
        details.quota = Some(ByteCount::new(3));
        details.used = ByteCount::new(2);
        assert_eq!(usage(&details), "2 B of 3 B (owner: 5 B of 9 B)");
        details.owner = "group:lab".to_owned();
        assert_eq!(usage(&details), "2 B of 3 B");
        assert_eq!(usage(&Bucket::default().into()), "-");
    }

    #[test]
    fn writer_without_the_usage_sees_the_room() {
        let cell = |max| usage(&Bucket { room: Some(Limit { max }), ..Bucket::default() }.into());
        assert_eq!([Some(7), None].map(cell), ["room for 7 B", "no quota"]);
    }
}
