//! The names, limits and schedules of snapshots.
//!
//! The supernodes check these rules when they apply their Raft log, so changing a rule or the text of its error needs a
//! new feature level.

use std::fmt;
use std::str::FromStr;

use crate::account::check_name_of;
use crate::objects::v1::SnapshotSchedule;

/// How many snapshots of one bucket users may take, and how many more its schedule may keep.
pub const SNAPSHOTS_MAX: u32 = 500;
/// Stands for `@` in `BUCKET@NAME`, because S3 clients refuse that character in the name of a bucket.
pub const S3_SEPARATOR: &str = "--at--";

/// Splits the first component of a path into the names of a bucket and a snapshot, if it has the form `BUCKET@NAME`.
pub fn split(component: &str) -> Option<(&str, &str)> {
    component.split_once('@')
}

/// Like [`split`], for the form that S3 clients use. A bucket that has the whole name takes precedence.
pub fn split_s3(component: &str) -> Option<(&str, &str)> {
    component.rsplit_once(S3_SEPARATOR)
}

/// Checks the name of a snapshot.
///
/// # Errors
/// A message with the rule.
pub fn check_name(name: &str) -> Result<(), String> {
    check_name_of("snapshot", name)?;
    if name.contains("--") { Err(format!("{name:?} cannot be a snapshot name: it contains '--'")) } else { Ok(()) }
}

/// The periods of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it all")]
pub enum Period {
    Hourly,
    Daily,
    Weekly,
    Monthly,
}

impl Period {
    /// All periods, shortest first.
    pub const ALL: [Self; 4] = [Self::Hourly, Self::Daily, Self::Weekly, Self::Monthly];

    /// The name in a schedule.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hourly => "hourly",
            Self::Daily => "daily",
            Self::Weekly => "weekly",
            Self::Monthly => "monthly",
        }
    }
}

impl SnapshotSchedule {
    /// The periods for which snapshots are taken, each with the number to keep.
    pub fn periods(self) -> impl Iterator<Item = (Period, u32)> {
        let counts = [self.hourly, self.daily, self.weekly, self.monthly];
        Period::ALL.into_iter().zip(counts).filter(|(_, count)| *count > 0)
    }

    /// Checks the total number of snapshots.
    ///
    /// # Errors
    /// A message with the limit.
    pub fn check(self) -> Result<(), String> {
        match self.periods().map(|(_, count)| u64::from(count)).sum::<u64>() {
            total if total <= SNAPSHOTS_MAX.into() => Ok(()),
            total => Err(format!("a schedule can keep at most {SNAPSHOTS_MAX} snapshots, not {total}")),
        }
    }
}

/// Parses `hourly=24,daily=30` or `off`, in any letter case.
impl FromStr for SnapshotSchedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim().to_ascii_lowercase();
        if matches!(text.as_str(), "off" | "none") {
            return Ok(Self::default());
        }
        let mut counts = [None; 4];
        for item in text.split(',') {
            let invalid = || {
                format!(
                    "{:?} is not PERIOD=COUNT: write hourly, daily, weekly or monthly, as in hourly=24,daily=30",
                    item.trim()
                )
            };
            let (name, count) = item.split_once('=').ok_or_else(invalid)?;
            let found = Period::ALL.iter().zip(&mut counts).find(|(period, _)| period.name() == name.trim());
            let (period, slot) = found.ok_or_else(invalid)?;
            if slot.replace(count.trim().parse::<u32>().map_err(|_| invalid())?).is_some() {
                return Err(format!("the schedule has '{}' twice", period.name()));
            }
        }
        let [hourly, daily, weekly, monthly] = counts.map(Option::unwrap_or_default);
        let schedule = Self { hourly, daily, weekly, monthly };
        schedule.check().map(|()| schedule)
    }
}

impl fmt::Display for SnapshotSchedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let items: Vec<String> = self.periods().map(|(period, count)| format!("{}={count}", period.name())).collect();
        if items.is_empty() { f.pad("off") } else { f.pad(&items.join(",")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_parse_in_any_case_and_order() {
        let canonical = |text: &str| text.parse::<SnapshotSchedule>().map(|schedule| schedule.to_string());
        assert_eq!(canonical(" Daily = 30, HOURLY=24\r\n").unwrap(), "hourly=24,daily=30");
        assert_eq!((canonical("OFF").unwrap(), canonical("weekly=0").unwrap()), ("off".into(), "off".into()));
        for text in
            ["", "daily", "daily=", "daily=-1", "yearly=1", "daily=1,", "daily=1,daily=2", "daily=400,hourly=101"]
        {
            assert!(canonical(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn the_s3_form_of_a_valid_name_splits_into_the_same_parts() {
        for (bucket, name) in [("photos", "monday"), ("a--at", "at-1"), ("a-", "b-"), ("a--at--b", "c")] {
            check_name(name).unwrap();
            assert_eq!(split_s3(&format!("{bucket}{S3_SEPARATOR}{name}")), Some((bucket, name)));
        }
        for name in ["", "Monday", "a/b", "a@b", "at--x", "-a", &"x".repeat(64)] {
            assert!(check_name(name).is_err(), "{name:?}");
        }
    }
}
