//! Programs wait for locks whose holders only close the file, or delete it. Each wait ends, and succeeds.

use mount::Errno;

use super::{Process, Program, Workload};
use crate::mounts::kernel::{Creation, LockStyle, Result, UPDATE};
use crate::mounts::machine::Mode;
use crate::mounts::world::MACHINES;
use crate::system::now;

const IMAGE: &str = "locks/image";
const LOCK_FILE: &str = "locks/lock";

pub struct LockFiles;

async fn use_image(process: &Process) -> Result<()> {
    let style = process.environment().one_of(&[LockStyle::Flock, LockStyle::Process, LockStyle::OpenFile]);
    let image = process.kernel.open(IMAGE, UPDATE, Creation::Never).await?;
    let locked = image.lock(style).await;
    process.think(300).await;
    image.close().await.and(locked)
}

/// The usual protocol: a lock counts only if its file still has the name.
async fn use_lock_file(process: &Process) -> Result<()> {
    let kernel = &process.kernel;
    let start = now();
    let file = kernel.open(LOCK_FILE, UPDATE, Creation::IfAbsent).await?;
    file.lock(LockStyle::Flock).await?;
    if kernel.number_of(LOCK_FILE).await == Ok(file.number().await?) {
        process.think(1500).await;
        match kernel.remove(LOCK_FILE).await {
            // A program that has lost the lock cannot know that, and deletes the file too.
            Err(Errno::NOENT) if MACHINES.iter().any(|host| process.verdict.excuses(*host, start)) => {}
            removed => removed?,
        }
        process.environment().count("lock files deleted");
    }
    file.close().await
}

impl Workload for LockFiles {
    fn prepare<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            process.kernel.make_directory("locks").await?;
            process.kernel.write_file(IMAGE, b"disk", Creation::Exclusive).await
        })
    }

    fn writers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>> {
        // The kernel handles the locks of an exclusive mount.
        if process.kernel.mode == Mode::Exclusive {
            return Vec::new();
        }
        vec![
            process.repeat("the user of an image", 6000, async || use_image(process).await),
            process.repeat("the user of a lock file", 3000, async || use_lock_file(process).await),
        ]
    }
}
