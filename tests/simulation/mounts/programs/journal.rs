//! Each machine changes a database of its own as SQLite does, with a journal beside it. No other client wants the lock,
//! so the default mode must complete a transaction however long the mount is paused in it.

use super::{Process, Program, Workload, to_record};
use crate::mounts::kernel::{Creation, LockStyle, REPLACE, Result, UPDATE};
use crate::mounts::machine::Mode;
use crate::mounts::world::MACHINES;

pub struct Journal;

async fn run_transaction(process: &Process) -> Result<()> {
    let kernel = &process.kernel;
    let path = format!("journal-{}/db", process.host);
    let journal_path = format!("{path}-journal");
    let record = to_record(process.verdict.new_id());
    let database = kernel.open(&path, UPDATE, Creation::IfAbsent).await?;
    database.lock(LockStyle::Process).await?;
    let journal = kernel.open(&journal_path, REPLACE, Creation::IfAbsent).await?;
    // Below a delegation, the supernodes do not know the journal yet.
    process.verdict.offer_pause(process.host).await;
    database.lock(LockStyle::Process).await?;
    journal.write_at(0, &record).await?;
    journal.fsync().await?;
    database.write_at(0, &record).await?;
    database.fsync().await?;
    journal.close().await?;
    kernel.remove(&journal_path).await?;
    database.close().await
}

impl Workload for Journal {
    fn prepare<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            for host in MACHINES {
                process.kernel.make_directory(&format!("journal-{host}")).await?;
            }
            Ok(())
        })
    }

    fn writers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>> {
        assert_eq!(process.kernel.mode, Mode::Shared);
        vec![process.repeat("a transaction", 600, async || {
            if let Err(errno) = run_transaction(process).await {
                process.reject(&format!("a transaction without a competitor failed: {errno}"));
            }
            Ok(())
        })]
    }
}
