//! One machine replaces a directory with a new one, while all create files in it. A path leads to the current
//! directory, whatever the kernel has cached (P2).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use mount::Errno;

use super::{Process, Program, Workload};
use crate::mounts::kernel::{Creation, Result};
use crate::mounts::world::MACHINES;

const CURRENT: &str = "spool/current";

#[derive(Default)]
pub struct Spool {
    /// The name that the last acknowledged rotation gave to the old directory.
    rotation: Cell<u64>,
    /// The last rotation that was acknowledged before the creation of each file began.
    files: RefCell<BTreeMap<String, u64>>,
}

impl Spool {
    async fn rotate(&self, process: &Process) -> Result<()> {
        let kernel = &process.kernel;
        let rotation = process.verdict.new_id();
        match kernel.durably(kernel.rename(CURRENT, &format!("spool/{rotation}"))).await {
            Ok(()) => self.rotation.set(rotation),
            // An earlier round was interrupted.
            Err(Errno::NOENT) => {}
            Err(errno) => return Err(errno),
        }
        process.environment().count("directories rotated");
        kernel.durably(kernel.make_directory(&format!("spool/next-{rotation}"))).await?;
        kernel.durably(kernel.rename(&format!("spool/next-{rotation}"), CURRENT)).await
    }

    async fn deliver(&self, process: &Process) -> Result<()> {
        let kernel = &process.kernel;
        let name = process.verdict.new_id().to_string();
        let rotation = self.rotation.get();
        match kernel.durably(kernel.write_file(&format!("{CURRENT}/{name}"), b"mail", Creation::Exclusive)).await {
            Ok(()) => drop(self.files.borrow_mut().insert(name, rotation)),
            Err(Errno::NOENT) => {}
            Err(errno) => return Err(errno),
        }
        Ok(())
    }
}

impl Workload for Spool {
    fn prepare<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            process.kernel.make_directory("spool").await?;
            process.kernel.make_directory(CURRENT).await
        })
    }

    fn writers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>> {
        let mut programs = vec![process.repeat("a delivery", 1500, async || self.deliver(process).await)];
        if process.host == MACHINES[0] {
            programs.push(process.repeat("a rotation", 6000, async || self.rotate(process).await));
        }
        programs
    }

    fn examine<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            let mut missing = self.files.take();
            for directory in process.kernel.list("spool").await? {
                for name in process.kernel.list(&format!("spool/{directory}")).await? {
                    if missing.remove(&name).is_some_and(|last| directory.parse().is_ok_and(|it: u64| it <= last)) {
                        process.reject(&format!("file {name} was created in {directory} after that was moved away"));
                    }
                }
            }
            missing.keys().for_each(|name| process.reject(&format!("file {name} is in no directory")));
            Ok(())
        })
    }
}
