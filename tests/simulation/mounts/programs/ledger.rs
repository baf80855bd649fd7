//! Programs add rows to a database under a lock. Like SQLite, they keep their descriptor after an error. A committed
//! transaction has seen all earlier ones, and its row stays in the file (P2, P15).

use std::cell::RefCell;

use super::{Process, Program, Workload, parse_records, to_record};
use crate::mounts::kernel::{Creation, Descriptor, LockStyle, Result, UPDATE};
use crate::mounts::machine::Mode;

const PATH: &str = "ledger/db";
/// A program opens the file again after this many failed transactions in a row.
const FAILURES_MAX: u32 = 3;

/// The first record is a header that each transaction overwrites.
#[derive(Default)]
pub struct Ledger {
    rows: RefCell<Vec<u64>>,
}

impl Ledger {
    fn missing_row(&self, content: &[u8]) -> Option<u64> {
        let stored = parse_records(content);
        self.rows.borrow().iter().copied().find(|row| !stored.iter().skip(1).any(|it| it == row))
    }

    async fn add_row(&self, process: &Process, file: &Descriptor<'_>) -> Result<()> {
        let content = file.read_all().await?;
        let unseen = self.missing_row(&content);
        process.think(1200).await;
        let row = process.verdict.new_id();
        file.write_at(content.len() as u64, &to_record(row)).await?;
        file.write_at(0, &to_record(row)).await?;
        file.fsync().await?;
        self.rows.borrow_mut().push(row);
        process.environment().count("transactions committed");
        unseen.inspect(|unseen| process.reject(&format!("transaction {row} committed, but did not see {unseen}")));
        Ok(())
    }

    async fn run_connection(&self, process: &Process) -> Result<()> {
        let style = process.environment().one_of(&[LockStyle::Flock, LockStyle::Process]);
        let file = process.kernel.open(PATH, UPDATE, Creation::Never).await?;
        let mut failures = 0;
        while failures < FAILURES_MAX && !process.verdict.is_stopping() {
            let start = crate::system::now();
            let transaction = async {
                file.lock(style).await?;
                let added = self.add_row(process, &file).await;
                added.and(file.unlock(style).await)
            };
            match transaction.await {
                Ok(()) => failures = 0,
                Err(errno) => {
                    if failures == 0 && !process.verdict.excuses(process.host, start) {
                        process.reject(&format!("a transaction failed without a fault: {errno}"));
                    }
                    process.environment().count("transactions failed");
                    failures += 1;
                }
            }
            process.think(600).await;
        }
        file.close().await.or(Ok(()))
    }
}

impl Workload for Ledger {
    fn prepare<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            process.kernel.make_directory("ledger").await?;
            process.kernel.write_file(PATH, &to_record(0), Creation::Exclusive).await
        })
    }

    fn writers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>> {
        // The kernel handles the locks of an exclusive mount.
        if process.kernel.mode == Mode::Exclusive {
            return Vec::new();
        }
        vec![process.repeat("a connection", 500, async || self.run_connection(process).await)]
    }

    fn examine<'a>(&'a self, process: &'a Process) -> Program<'a> {
        Box::pin(async {
            let missing = self.missing_row(&process.kernel.read_file(PATH).await?);
            missing.inspect(|row| process.reject(&format!("the committed row {row} is not in the database")));
            Ok(())
        })
    }
}
