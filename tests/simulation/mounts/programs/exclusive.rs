//! One machine is paused just after it has created a file with `O_EXCL`. No other machine can create that file (P2).

use std::cell::RefCell;
use std::time::Duration;

use mount::Errno;

use super::{Process, Program, Workload};
use crate::mounts::kernel::{Creation, REPLACE, Result};
use crate::mounts::world::MACHINES;

/// Ends during the pause of the first machine.
const HEAD_START: Duration = Duration::from_secs(9);

#[derive(Default)]
pub struct Exclusive {
    last_created: RefCell<String>,
}

impl Exclusive {
    /// The first files earn the delegation of the directory.
    async fn create_until_paused(&self, process: &Process) -> Result<()> {
        loop {
            let path = format!("exclusive/{}", process.verdict.new_id());
            let file = process.kernel.open(&path, REPLACE, Creation::Exclusive).await?;
            self.last_created.replace(path);
            let was_paused = process.verdict.offer_pause(process.host).await;
            file.close().await?;
            if was_paused {
                return Ok(());
            }
            process.think(300).await;
        }
    }

    async fn compete(&self, process: &Process) -> Result<()> {
        tokio::time::sleep(HEAD_START).await;
        let path = self.last_created.take();
        let created = process.kernel.write_file(&path, b"", Creation::Exclusive).await;
        if created != Err(Errno::EXIST) {
            process.reject(&format!("the second exclusive creation of {path} gave {created:?}"));
        }
        Ok(())
    }
}

impl Workload for Exclusive {
    fn prepare<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(process.kernel.make_directory("exclusive"))
    }

    fn writers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>> {
        match MACHINES.iter().position(|host| *host == process.host) {
            Some(0) => vec![Box::pin(self.create_until_paused(process))],
            Some(1) => vec![Box::pin(self.compete(process))],
            _ => Vec::new(),
        }
    }
}
