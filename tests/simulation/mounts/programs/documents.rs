//! Each machine saves its own document, in the ways that programs do, and reads those of all machines. `open` sees the
//! last acknowledged save or a later one, and never a part of one (P2, P3).

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::{Process, Program, Workload, parse_records, to_record};
use crate::host::HostId;
use crate::mounts::kernel::{Creation, Result};
use crate::mounts::world::MACHINES;

#[derive(Default)]
pub struct Documents {
    saved: RefCell<BTreeMap<HostId, u64>>,
}

fn path_of(author: HostId) -> String {
    format!("documents/{author}/text")
}

/// Versions differ in length, so that a mixture of two shows.
fn content_of(version: u64) -> Vec<u8> {
    to_record(version).repeat(1 + version as usize % 3)
}

impl Documents {
    async fn save(&self, process: &Process) -> Result<()> {
        let kernel = &process.kernel;
        let version = process.verdict.new_id();
        let path = path_of(process.host);
        let temporary = format!("{path}.{version}");
        let save = async {
            let way = process.environment().random.below(3);
            if way == 0 {
                return kernel.write_file(&path, &content_of(version), Creation::Never).await;
            }
            kernel.write_file(&temporary, &content_of(version), Creation::Exclusive).await?;
            if way == 1 {
                return kernel.rename(&temporary, &path).await;
            }
            let link = format!("{temporary}.link");
            kernel.link(&temporary, &link).await?;
            kernel.rename(&link, &path).await?;
            kernel.remove(&temporary).await
        };
        kernel.durably(save).await?;
        self.saved.borrow_mut().insert(process.host, version);
        Ok(())
    }

    async fn read(&self, process: &Process, author: HostId) -> Result<()> {
        let saved = self.saved.borrow().get(&author).copied().unwrap_or_default();
        let content = process.kernel.read_file(&path_of(author)).await?;
        let version = parse_records(&content).first().copied().unwrap_or_default();
        if version < saved || content != content_of(version) {
            process.reject(&format!("the document of h{author} is {:?} after save {saved}", parse_records(&content)));
        }
        process.environment().count("documents read");
        Ok(())
    }
}

impl Workload for Documents {
    fn prepare<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            process.kernel.make_directory("documents").await?;
            for author in MACHINES {
                process.kernel.make_directory(&format!("documents/{author}")).await?;
                process.kernel.write_file(&path_of(author), &content_of(0), Creation::Exclusive).await?;
            }
            Ok(())
        })
    }

    fn writers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>> {
        vec![process.repeat("an editor", 4000, async || self.save(process).await)]
    }

    fn readers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>> {
        // On its own machine, a document is empty while it is rewritten, as on a local disk.
        let others: Vec<HostId> = MACHINES.into_iter().filter(|author| *author != process.host).collect();
        let read = async move || self.read(process, process.environment().one_of(&others)).await;
        vec![process.repeat("a reader of documents", 1500, read)]
    }

    fn examine<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            for author in MACHINES {
                self.read(process, author).await?;
            }
            Ok(())
        })
    }
}
