//! Reads every page of the log and of the state machine within [`crate::Timings::scrub_period`], whether a query needs it or
//! not (P5), a few pages a second.
//!
//! A page that fails its checksum may be one that is being written, or one that SQLite does not use. So the whole database is
//! checked before the member ends. Its next start then fetches the data from the others
//! (`docs/internals/decisions.md#rejoining-after-damage`).

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::time::Instant;

use crate::blocking::blocking;
use crate::member::integrity;
use crate::state::Shared;
use crate::vfs::{PAGE_BYTES, is_intact};

/// Pages read in a step, at least.
const STEP_PAGES_MIN: u64 = 16;

pub(crate) struct Scrubber {
    state: Arc<Shared>,
    period: Duration,
    /// Steps in which a pass has to be over.
    steps: u64,
    /// When the pass began.
    begun: Instant,
    /// Which page comes next; `None` if the pass is over.
    next: Option<NextPage>,
}

/// A page of one of the databases.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct NextPage {
    /// The databases that were read already.
    files_done: usize,
    page: u64,
}

impl Scrubber {
    /// `step` is the time between two calls of [`Scrubber::step`].
    pub(crate) fn new(state: Arc<Shared>, period: Duration, step: Duration, now: Instant) -> Self {
        // A pass takes half of the period, so that a restart in its midst does no harm.
        let steps = (period / 2).as_millis() / step.as_millis().max(1);
        let steps = u64::try_from(steps).unwrap_or(u64::MAX).max(1);
        Self { state, period, steps, begun: now, next: Some(NextPage::default()) }
    }

    /// Reads the next pages. If some are damaged, the member fails.
    pub(crate) async fn step(&mut self, now: Instant) {
        if self.next.is_none() && now.since(self.begun) >= self.period / 2 {
            (self.begun, self.next) = (now, Some(NextPage::default()));
        }
        let Some(next) = self.next else {
            return;
        };
        let files = &self.state.files;
        let (current, steps) = (files.current(), self.steps);
        let databases = [files.directory().join("log.db"), current.clone()];
        match blocking(move || read(&databases, next, steps)).await {
            Ok(Read::Sound(next)) => self.next = next,
            // A snapshot has replaced the file and deleted what was read.
            Ok(Read::Damaged(_)) if files.current() != current => {}
            Ok(Read::Damaged(damage)) => self.state.health.fail(format!("damaged data was found: {damage}")),
            Err(error) => tracing::debug!(%error, "could not read the databases of the group; trying again"),
        }
    }
}

enum Read {
    /// Which page comes next; `None` at the end.
    Sound(Option<NextPage>),
    Damaged(String),
}

/// Reads so many pages from `next` on that all `databases` are read in this number of steps.
fn read(databases: &[PathBuf], mut next: NextPage, steps: u64) -> io::Result<Read> {
    let pages_of = |path: &PathBuf| -> io::Result<u64> { Ok(std::fs::metadata(path)?.len() / PAGE_BYTES as u64) };
    let pages: Vec<u64> = databases.iter().map(pages_of).collect::<io::Result<_>>()?;
    let mut left = pages.iter().sum::<u64>().div_ceil(steps).max(STEP_PAGES_MIN);
    while let (Some(path), Some(pages)) = (databases.get(next.files_done), pages.get(next.files_done)) {
        let upto = (*pages).min(next.page.saturating_add(left));
        if !are_intact(path, next.page..upto)?
            && let Some(damage) = integrity::find_damaged_page(path)?
        {
            return Ok(Read::Damaged(damage));
        }
        left -= upto.saturating_sub(next.page);
        next.page = upto;
        if left == 0 {
            return Ok(Read::Sound(Some(next)));
        }
        next = NextPage { files_done: next.files_done + 1, page: 0 };
    }
    Ok(Read::Sound(None))
}

fn are_intact(path: &Path, pages: std::ops::Range<u64>) -> io::Result<bool> {
    let file = File::open(path)?;
    let mut page = [0; PAGE_BYTES];
    for number in pages {
        let offset = number * PAGE_BYTES as u64;
        match file.read_exact_at(&mut page, offset) {
            Ok(()) if is_intact(&page, offset) => {}
            // The disk does not return it, or it was cut off meanwhile.
            Ok(()) | Err(_) => return Ok(false),
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sqlite::{Sync, checkpoint, open_writer};

    #[test]
    fn every_page_is_read_in_small_steps() {
        let place = tempfile::tempdir().unwrap();
        let databases = ["log.db", "state-1.db"].map(|name| place.path().join(name));
        for path in &databases {
            let writer = open_writer(path, Sync::Full).unwrap();
            writer.execute_batch("CREATE TABLE rest AS SELECT zeroblob(400000) AS data").unwrap();
            assert!(checkpoint(&writer).unwrap());
        }
        let pass = || {
            let (mut next, mut steps) = (Some(NextPage::default()), 0);
            while let Some(page) = next {
                match read(&databases, page, 1000).unwrap() {
                    Read::Sound(page) => next = page,
                    Read::Damaged(damage) => return Err(damage),
                }
                steps += 1;
            }
            Ok(steps)
        };
        assert!(pass().unwrap() >= 12, "about 200 pages, 16 in each step");
        let last = std::fs::metadata(&databases[1]).unwrap().len() - 4096;
        let file = File::options().write(true).open(&databases[1]).unwrap();
        file.write_all_at(b"damage", last + 77).unwrap();
        assert!(pass().unwrap_err().contains("state-1.db"));
    }
}
