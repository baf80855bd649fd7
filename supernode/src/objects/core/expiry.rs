//! Decides which versions a bucket's history limits and lifecycle rules remove.

use proto::objects::v1::{HistoryLimits, LifecycleRule, Pair};

use crate::core::attributes::DAY_MILLIS;
use crate::core::history_limits;

/// A version or delete marker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) key: &'a str,
    pub(crate) size_bytes: u64,
    pub(crate) tags: &'a [Pair],
    pub(crate) place: VersionRank,
}

/// The place of a candidate among the versions of its key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum VersionRank {
    Current {
        modified_wall_millis: u64,
    },
    /// A noncurrent version. `newer` counts the key's noncurrent versions that are newer than this one.
    Earlier {
        age_millis: u64,
        newer: u32,
    },
    /// A delete marker whose key has no other versions.
    LoneMarker,
    /// Like `LoneMarker`, with the age that its source would give it.
    ImportedLoneMarker {
        age_millis: u64,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Policy {
    limits: HistoryLimits,
    rules: Vec<LifecycleRule>,
}

impl Policy {
    pub(crate) fn new(limits: Option<HistoryLimits>, mut rules: Vec<LifecycleRule>) -> Self {
        rules.retain(|rule| rule.enabled);
        Self { limits: limits.unwrap_or_default(), rules }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.limits == HistoryLimits::default() && self.rules.is_empty()
    }

    pub(crate) fn expires_current_versions(&self) -> bool {
        self.rules.iter().any(|rule| rule.expire_days.is_some() || rule.expire_wall_millis.is_some())
    }

    pub(crate) fn expires(&self, candidate: &Candidate<'_>, wall_millis: u64) -> bool {
        let mut rules = self.rules.iter().filter(|rule| selects(rule, candidate));
        match candidate.place {
            VersionRank::Current { modified_wall_millis } => rules.any(|rule| {
                has_passed(rule.expire_days, wall_millis.saturating_sub(modified_wall_millis))
                    || rule.expire_wall_millis.is_some_and(|date| date <= wall_millis)
            }),
            VersionRank::Earlier { age_millis, newer } => {
                history_limits::are_exceeded(self.limits, age_millis, newer)
                    || rules.any(|rule| has_passed(rule.noncurrent_days, age_millis) && newer >= rule.noncurrent_kept())
            }
            VersionRank::LoneMarker => {
                self.limits != HistoryLimits::default()
                    || rules.any(|rule| rule.expire_markers() || rule.expire_days.is_some())
            }
            VersionRank::ImportedLoneMarker { age_millis } => {
                self.limits != HistoryLimits::default()
                    || rules.any(|rule| rule.expire_markers() || has_passed(rule.expire_days, age_millis))
            }
        }
    }

    /// Whether an unfinished multipart upload of this age is aborted.
    pub(crate) fn aborts(&self, key: &str, age_millis: u64) -> bool {
        self.rules.iter().any(|rule| key.starts_with(&rule.prefix) && has_passed(rule.abort_days, age_millis))
    }
}

fn selects(rule: &LifecycleRule, candidate: &Candidate<'_>) -> bool {
    candidate.key.starts_with(&rule.prefix)
        && rule.tags.iter().all(|tag| candidate.tags.contains(tag))
        && rule.larger_than.is_none_or(|bytes| candidate.size_bytes > bytes)
        && rule.smaller_than.is_none_or(|bytes| candidate.size_bytes < bytes)
}

fn has_passed(days: Option<u32>, age_millis: u64) -> bool {
    days.is_some_and(|days| age_millis >= u64::from(days) * DAY_MILLIS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(key: &str, place: VersionRank) -> Candidate<'_> {
        Candidate { key, size_bytes: 10, tags: &[], place }
    }

    #[test]
    fn rule_expires_only_selected_versions_that_are_old_enough() {
        let rule = LifecycleRule { enabled: true, prefix: "logs/".into(), expire_days: Some(2), ..Default::default() };
        let expires = |rule: &LifecycleRule, key, now| {
            let current = candidate(key, VersionRank::Current { modified_wall_millis: DAY_MILLIS });
            Policy::new(None, vec![rule.clone()]).expires(&current, now)
        };
        assert!(expires(&rule, "logs/a", 3 * DAY_MILLIS));
        assert!(!expires(&rule, "logs/a", 3 * DAY_MILLIS - 1) && !expires(&rule, "data/a", 9 * DAY_MILLIS));
        for other in [
            LifecycleRule { enabled: false, ..rule.clone() },
            LifecycleRule { tags: vec![Pair::new("a", "b")], ..rule.clone() },
            LifecycleRule { larger_than: Some(10), ..rule.clone() },
            LifecycleRule { smaller_than: Some(10), ..rule.clone() },
        ] {
            assert!(!expires(&other, "logs/a", 9 * DAY_MILLIS), "{other:?}");
        }
    }

    #[test]
    fn history_limits_expire_by_count_or_age_and_rules_need_both() {
        let limits = HistoryLimits { versions_max: Some(2), age_millis_max: Some(DAY_MILLIS) };
        let rule =
            LifecycleRule { enabled: true, noncurrent_days: Some(1), noncurrent_kept: Some(2), ..Default::default() };
        let policies = [Policy::new(Some(limits), Vec::new()), Policy::new(None, vec![rule])];
        for (age_millis, newer, expected) in
            [(0, 1, [false; 2]), (0, 2, [true, false]), (DAY_MILLIS, 1, [true, false]), (DAY_MILLIS, 2, [true; 2])]
        {
            let earlier = candidate("a", VersionRank::Earlier { age_millis, newer });
            assert_eq!(policies.each_ref().map(|policy| policy.expires(&earlier, 0)), expected);
        }
        let current = candidate("a", VersionRank::Current { modified_wall_millis: 0 });
        assert!(!policies.iter().any(|policy| policy.expires(&current, u64::MAX)));
    }
}
