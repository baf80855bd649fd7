//! Programs append to one log, empty it as `logrotate` does, read it, and follow it as `tail -f` does.
//!
//! A reader sees each acknowledged record once, unless a truncation may have removed it. It sees no record that a
//! truncation must have removed (P2, P15).

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Process, Program, Workload, parse_records, to_record};
use crate::mounts::kernel::{APPEND, Creation, READ, REPLACE, Result, UPDATE};
use crate::mounts::world::MACHINES;
use crate::system::now;

const PATH: &str = "logs/log";
/// A follower may lag by the lifetimes of the attributes in the kernel and in the mount, and while a local program has
/// the log open for overwriting.
const FOLLOWER_LAG: Duration = Duration::from_millis(3500);
/// A truncation that has not returned, or has failed, may take effect for this long after it began.
const DOUBT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
struct Call {
    start: Duration,
    acknowledged: Option<Duration>,
}

impl Call {
    fn begin() -> Self {
        Self { start: now(), acknowledged: None }
    }

    fn precedes(self, time: Duration) -> bool {
        self.acknowledged.is_some_and(|end| end < time)
    }
}

#[derive(Default)]
pub struct Log {
    records: RefCell<BTreeMap<u64, Call>>,
    truncations: RefCell<BTreeMap<u64, Call>>,
}

fn acknowledge(calls: &RefCell<BTreeMap<u64, Call>>, id: u64) {
    calls.borrow_mut().entry(id).and_modify(|call| call.acknowledged = Some(now()));
}

impl Log {
    /// Judges `content`, which must be at least as recent as `since`.
    fn check(&self, process: &Process, reader: &str, content: &[u8], since: Duration) {
        let all = parse_records(content);
        let seen: BTreeSet<u64> = all.iter().copied().collect();
        let records = self.records.borrow();
        if seen.len() < all.len() || !seen.iter().all(|id| records.contains_key(id)) {
            return process.reject(&format!("{reader} saw a record twice, or one that nobody wrote: {all:?}"));
        }
        let truncations = self.truncations.borrow();
        for (id, record) in records.iter() {
            let may_be_cut = truncations.values().any(|it| it.acknowledged.unwrap_or(it.start + DOUBT) >= record.start);
            let is_cut = truncations.values().any(|it| record.precedes(it.start) && it.precedes(since));
            if seen.contains(id) && is_cut {
                return process.reject(&format!("{reader} saw record {id} after the log was emptied"));
            }
            if !seen.contains(id) && record.precedes(since) && !may_be_cut {
                return process.reject(&format!("{reader} missed record {id} of {record:?} in {all:?}"));
            }
        }
    }

    async fn append(&self, process: &Process) -> Result<()> {
        let file = process.kernel.open(PATH, APPEND, Creation::Never).await?;
        let is_synchronous = process.environment().chance(50);
        for _ in 0..3 {
            let id = process.verdict.new_id();
            self.records.borrow_mut().insert(id, Call::begin());
            file.append(&to_record(id), is_synchronous).await?;
            if is_synchronous {
                process.environment().count("synchronous appends");
            } else {
                file.fsync().await?;
            }
            acknowledge(&self.records, id);
            process.think(1500).await;
        }
        file.close().await
    }

    async fn rotate(&self, process: &Process) -> Result<()> {
        let kernel = &process.kernel;
        let id = process.verdict.new_id();
        let copies_first = process.environment().chance(60);
        let truncate = async {
            self.truncations.borrow_mut().insert(id, Call::begin());
            let file = kernel.open(PATH, if copies_first { UPDATE } else { REPLACE }, Creation::Never).await?;
            if copies_first {
                file.read_all().await?;
                process.think(1000).await;
                file.empty().await?;
            }
            file.close().await
        };
        kernel.durably(truncate).await?;
        acknowledge(&self.truncations, id);
        process.environment().count("logs truncated");
        Ok(())
    }

    async fn read(&self, process: &Process) -> Result<()> {
        let start = now();
        self.check(process, "a reader", &process.kernel.read_file(PATH).await?, start);
        Ok(())
    }

    async fn follow(&self, process: &Process) -> Result<()> {
        let file = process.kernel.open(PATH, READ, Creation::Never).await?;
        while !process.verdict.is_stopping() {
            let since = now().saturating_sub(FOLLOWER_LAG);
            self.check(process, "a follower", &file.read_all().await?, since);
            process.environment().count("logs followed");
            process.think(3000).await;
        }
        file.close().await
    }
}

impl Workload for Log {
    fn prepare<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            process.kernel.make_directory("logs").await?;
            process.kernel.write_file(PATH, b"", Creation::Exclusive).await
        })
    }

    fn writers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>> {
        let mut programs = vec![process.repeat("an appender", 1000, async || self.append(process).await)];
        if process.host == MACHINES[0] {
            programs.push(process.repeat("a truncation", 12_000, async || self.rotate(process).await));
        }
        programs
    }

    fn readers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>> {
        vec![
            process.repeat("a reader of the log", 5000, async || self.read(process).await),
            process.repeat("a follower", 1000, async || self.follow(process).await),
        ]
    }

    fn examine<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(self.read(process))
    }
}
