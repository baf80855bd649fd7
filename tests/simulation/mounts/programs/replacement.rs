//! One machine is paused while it holds the lock of a database. Another changes the database, and begins a journal. The
//! first must not delete that journal afterwards (P15).

use std::time::Duration;

use mount::Errno;

use super::{Process, Program, Workload, to_record};
use crate::mounts::kernel::{Creation, LockStyle, Result, UPDATE};
use crate::mounts::world::MACHINES;

const DATABASE: &str = "replacement/db";
const JOURNAL: &str = "replacement/db-journal";
/// Lets the first machine get the lock.
const HEAD_START: Duration = Duration::from_secs(3);

/// How the second machine changes the database.
#[derive(Clone, Copy)]
pub enum Replacement {
    /// It takes the lock, and renames another file over the database.
    ByRename,
    /// It overwrites the database without the lock, so only the content shows the change.
    InPlace,
}

async fn hold_lock(process: &Process) -> Result<()> {
    let database = process.kernel.open(DATABASE, UPDATE, Creation::Never).await?;
    database.lock(LockStyle::Process).await?;
    while !process.verdict.offer_pause(process.host).await {
        process.think(100).await;
    }
    let removed = process.kernel.remove(JOURNAL).await;
    if removed != Err(Errno::IO) {
        process.reject(&format!("the removal of the new holder's journal gave {removed:?}"));
    }
    Ok(())
}

async fn replace_database(process: &Process) -> Result<()> {
    let kernel = &process.kernel;
    tokio::time::sleep(HEAD_START).await;
    let database = kernel.open(DATABASE, UPDATE, Creation::Never).await?;
    database.lock(LockStyle::Process).await?;
    kernel.write_file("replacement/new", &to_record(2), Creation::Exclusive).await?;
    kernel.rename("replacement/new", DATABASE).await?;
    kernel.write_file(JOURNAL, &to_record(3), Creation::Exclusive).await?;
    database.close().await
}

async fn overwrite_database(process: &Process) -> Result<()> {
    tokio::time::sleep(3 * HEAD_START).await;
    let database = process.kernel.open(DATABASE, UPDATE, Creation::Never).await?;
    database.write_at(0, &to_record(2)).await?;
    database.close().await?;
    process.kernel.write_file(JOURNAL, &to_record(3), Creation::Exclusive).await
}

impl Workload for Replacement {
    fn prepare<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            process.kernel.make_directory("replacement").await?;
            process.kernel.write_file(DATABASE, &to_record(1), Creation::Exclusive).await
        })
    }

    fn writers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>> {
        match MACHINES.iter().position(|host| *host == process.host) {
            Some(0) => vec![Box::pin(hold_lock(process))],
            Some(1) => match self {
                Self::ByRename => vec![Box::pin(replace_database(process))],
                Self::InPlace => vec![Box::pin(overwrite_database(process))],
            },
            _ => Vec::new(),
        }
    }
}
