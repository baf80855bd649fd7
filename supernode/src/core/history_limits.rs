//! The limits of a bucket's history.

use proto::objects::v1::HistoryLimits;

/// Whether `limits` expire an earlier version that has this age, and `newer` earlier versions after it.
pub(crate) fn are_exceeded(limits: HistoryLimits, age_millis: u64, newer: u32) -> bool {
    limits.versions_max.is_some_and(|max| newer >= max) || limits.age_millis_max.is_some_and(|max| age_millis >= max)
}
