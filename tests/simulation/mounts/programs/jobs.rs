//! Workers list a queue, and claim its jobs by changing their names. Exactly one claim of a job succeeds (P2).

use std::cell::RefCell;
use std::collections::BTreeSet;

use mount::Errno;

use super::{Process, Program, Workload};
use crate::mounts::kernel::{Creation, Result};

/// How all workers claim one job.
#[derive(Clone, Copy, Debug)]
enum Claim {
    Move,
    Rename,
    MoveDirectory,
    RenameDirectory,
    Remove,
}

impl Claim {
    fn of(job: u64) -> Self {
        let all = [Self::Move, Self::Rename, Self::Move, Self::MoveDirectory, Self::RenameDirectory, Self::Remove];
        all[common::random::mix(job) as usize % all.len()]
    }

    fn target(self, job: u64) -> Option<String> {
        match self {
            Self::Move | Self::MoveDirectory => Some(format!("doing/{job}")),
            Self::Rename | Self::RenameDirectory => Some(format!("todo/{job}.claimed")),
            Self::Remove => None,
        }
    }
}

#[derive(Default)]
pub struct Jobs {
    created: RefCell<BTreeSet<u64>>,
    claimed: RefCell<BTreeSet<u64>>,
}

impl Jobs {
    async fn create(&self, process: &Process) -> Result<()> {
        let kernel = &process.kernel;
        let job = process.verdict.new_id();
        let path = format!("todo/{job}");
        match Claim::of(job) {
            Claim::MoveDirectory | Claim::RenameDirectory => kernel.durably(kernel.make_directory(&path)).await?,
            _ => kernel.durably(kernel.write_file(&path, b"", Creation::Exclusive)).await?,
        }
        self.created.borrow_mut().insert(job);
        Ok(())
    }

    async fn work(&self, process: &Process) -> Result<()> {
        let kernel = &process.kernel;
        let jobs: Vec<u64> = kernel.list("todo").await?.iter().filter_map(|name| name.parse().ok()).collect();
        let Some(job) = jobs.into_iter().min() else { return self.create(process).await };
        process.think(900).await;
        let claim = Claim::of(job);
        let path = format!("todo/{job}");
        let claimed = match claim.target(job) {
            Some(target) => kernel.durably(kernel.rename(&path, &target)).await,
            None => kernel.durably(kernel.remove(&path)).await,
        };
        match claimed {
            Ok(()) if self.claimed.borrow_mut().insert(job) => process.environment().count("jobs claimed"),
            Ok(()) => process.reject(&format!("job {job} was claimed twice ({claim:?})")),
            Err(Errno::NOENT) => {}
            Err(errno) => return Err(errno),
        }
        Ok(())
    }
}

impl Workload for Jobs {
    fn prepare<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            process.kernel.make_directory("todo").await?;
            process.kernel.make_directory("doing").await
        })
    }

    fn writers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>> {
        vec![process.repeat("a worker", 800, async || self.work(process).await)]
    }

    fn examine<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            let mut paths = BTreeSet::new();
            for directory in ["todo", "doing"] {
                paths.extend(process.kernel.list(directory).await?.iter().map(|name| format!("{directory}/{name}")));
            }
            for &job in self.created.borrow().iter() {
                let is_waiting = paths.contains(&format!("todo/{job}"));
                let is_at_target = Claim::of(job).target(job).map(|target| paths.contains(&target));
                if is_at_target == Some(is_waiting) || (is_waiting && self.claimed.borrow().contains(&job)) {
                    process.reject(&format!("job {job} is lost, or is still in the queue after its claim"));
                }
            }
            Ok(())
        })
    }
}
