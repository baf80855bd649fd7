//! Decides from when on the times of a local file identify its content.
//!
//! A file system gives all changes within one tick of its clock the same change time. Content that is read in that tick
//! can therefore change again without a trace, as in the "racily clean" entries of git. A change time is *settled* once
//! its tick has ended.

use std::fs::Metadata;
use std::path::Path;
use std::time::Duration;

use common::time::{Clock, Instant};
use rustix::fs::{FsWord, statfs};

use crate::transfer::walk::{Kind, LocalEntry};

/// Three ticks of the slowest kernel clock. This is also the longest wait.
const FINE_MARGIN: Duration = Duration::from_millis(30);
/// The margin for times in whole seconds, which some file systems round to 2 s.
const COARSE_MARGIN: Duration = Duration::from_secs(2).saturating_add(FINE_MARGIN);
/// The `statfs(2)` types of FAT and exFAT.
const FAT_FILE_SYSTEMS: [FsWord; 2] = [0x4d44, 0x2011_bab0];
/// All times on these file systems are multiples of this, so other times need no `statfs`.
const FAT_RESOLUTION_NANOS: i64 = 10_000_000;

/// Whether the file `found` at `path` is on a file system that stores no change time.
pub(crate) fn is_on_fat(path: &Path, found: &LocalEntry) -> bool {
    found.changed_nanos() % FAT_RESOLUTION_NANOS == 0
        && statfs(path).is_ok_and(|mount| FAT_FILE_SYSTEMS.contains(&mount.f_type))
}

/// The moment from which the change time of `found` is settled; `None` if that is not worth a wait, or never happens.
/// The file at `path` had these attributes no later than `seen`.
pub(crate) fn settled_at(clock: &Clock, path: &Path, found: &LocalEntry, seen: Instant) -> Option<Instant> {
    let nanos = found.changed_nanos?;
    let margin = if nanos % 1_000_000_000 == 0 { COARSE_MARGIN } else { FINE_MARGIN };
    let changed = Duration::from_nanos(u64::try_from(nanos).unwrap_or(0));
    let now = clock.now();
    // The change precedes `seen`, even if the file system's clock is ahead.
    let age = Duration::from_millis(clock.wall().as_millis()).saturating_sub(changed).max(now.since(seen));
    let left = margin.saturating_sub(age);
    (left <= FINE_MARGIN && !is_on_fat(path, found)).then(|| now + left)
}

pub(crate) async fn wait_until(clock: &Clock, moment: Instant) {
    let left = moment.since(clock.now());
    if !left.is_zero() {
        clock.sleep(left).await;
    }
}

/// Waits for [`settled_at`], and returns whether the change time is settled. Call this before reading the content.
pub(crate) async fn settle(clock: &Clock, path: &Path, found: &LocalEntry, seen: Instant) -> bool {
    let Some(moment) = settled_at(clock, path, found, seen) else { return false };
    wait_until(clock, moment).await;
    true
}

/// Like [`settle`], for the current attributes of a file. Returns them if they are settled.
pub(crate) async fn stat_and_settle(clock: &Clock, path: &Path) -> Option<Metadata> {
    let found = path.metadata().ok()?;
    let entry = LocalEntry::new(Kind::File, String::new(), &found);
    settle(clock, path, &entry, clock.now()).await.then_some(found)
}

#[cfg(test)]
mod tests {
    use common::time::ManualTime;
    use futures::FutureExt;

    use super::*;

    #[test]
    fn margin_follows_the_resolution_of_the_change_time() {
        struct Row {
            changed_millis: i64,
            seen_millis: u64,
            wait_millis: Option<u64>,
        }
        let time = ManualTime::default();
        time.advance(Duration::from_millis(10_500));
        let clock = time.clock();
        for Row { changed_millis, seen_millis, wait_millis } in [
            Row { changed_millis: 10_499, seen_millis: 10_500, wait_millis: Some(29) },
            Row { changed_millis: 10_401, seen_millis: 10_500, wait_millis: Some(0) },
            Row { changed_millis: 10_000, seen_millis: 10_500, wait_millis: None },
            Row { changed_millis: 9_000, seen_millis: 10_500, wait_millis: None },
            Row { changed_millis: 8_000, seen_millis: 10_500, wait_millis: Some(0) },
            Row { changed_millis: 99_001, seen_millis: 10_490, wait_millis: Some(20) },
            Row { changed_millis: 99_000, seen_millis: 10_490, wait_millis: None },
            Row { changed_millis: 99_000, seen_millis: 8_000, wait_millis: Some(0) },
        ] {
            let found = LocalEntry { changed_nanos: Some(changed_millis * 1_000_000), ..LocalEntry::default() };
            let seen = Instant::new(Duration::from_millis(seen_millis));
            let wait = settled_at(&clock, Path::new("."), &found, seen).map(|moment| moment.since(clock.now()));
            assert_eq!(wait, wait_millis.map(Duration::from_millis), "{changed_millis}, {seen_millis}");
        }
    }

    #[test]
    fn fresh_file_is_read_only_after_its_tick() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let time = ManualTime::default();
        let clock = time.clock();
        let mut settling = Box::pin(stat_and_settle(&clock, file.path()));
        assert!(settling.as_mut().now_or_never().is_none());
        time.advance(FINE_MARGIN);
        assert!(settling.now_or_never().flatten().is_some());
    }
}
