//! Tests queries inside the open transaction. The clock is manual, so no timer commits that transaction.

use common::encryption::Cipher;
use common::ids::ClusterId;
use common::time::ManualTime;
use futures::future::join_all;
use openraft::storage::RaftStateMachine;
use rusqlite::Transaction;

use super::*;
use crate::error::Error;
use crate::fixture::{entry, id, settings};
use crate::machine::{CommandContext, Machine};
use crate::schema::{Command, Commands, Kind};
use crate::settings::Settings;
use crate::state::{AnyQuery, QueryKind, StateMachine};

/// Long enough for SQLite to check the time limit.
const LONG_SELECT: &str = "WITH RECURSIVE n (k) AS (SELECT 1 UNION ALL SELECT k + 1 FROM n WHERE k < 5000)
    SELECT max(k) FROM n";

struct AddRow;

impl Machine for AddRow {
    type Command = ();
    type Reply = ();

    fn create(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        tx.execute_batch("CREATE TABLE added (k INTEGER) STRICT")
    }

    fn apply(&mut self, tx: &Transaction<'_>, _: &CommandContext, (): ()) -> rusqlite::Result<()> {
        tx.execute_batch(&format!("INSERT INTO added {LONG_SELECT}"))
    }
}

struct Bench {
    _directory: tempfile::TempDir,
    time: ManualTime,
    state: StateMachine,
}

fn count_rows() -> AnyQuery {
    Box::new(|tables| Ok(Box::new(tables.query_row("SELECT count(*) FROM added", [], |row| row.get::<_, u32>(0))?)))
}

impl Bench {
    /// A state machine with one entry in its open transaction.
    async fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let time = ManualTime::default();
        let mut settings = Settings { clock: time.clock(), ..settings(directory.path()) };
        settings.timings.query_timeout = SLOW_QUERY / 2;
        let state = StateMachine::open(&settings, &Cipher::NONE, ClusterId::new([1; 16]), AddRow, true);
        let mut bench = Self { _directory: directory, time, state: state.unwrap() };
        bench.apply(1).await;
        bench
    }

    async fn apply(&mut self, index: u64) {
        let entry = entry(id(1, index), 0, Kind::Commands(Commands { commands: vec![Command::default()] }));
        self.state.apply(futures::stream::iter([Ok((entry, None))])).await.unwrap();
    }

    async fn run(&self, query: impl FnOnce(&Connection) -> rusqlite::Result<()> + Send + 'static) -> Result<(), Error> {
        self.state.shared.query(QueryKind::Rows, Box::new(|tables| query(tables).map(|()| Box::new(()) as _))).await?;
        Ok(())
    }

    async fn count(&self, kind: QueryKind) -> u32 {
        *self.state.shared.query(kind, count_rows()).await.unwrap().downcast().unwrap()
    }

    async fn count_lagging(&self) -> u32 {
        *self.state.shared.query_lagging(QueryKind::Rows, count_rows()).await.unwrap().downcast().unwrap()
    }

    fn committed(&self) -> Option<u64> {
        *self.state.shared.visible.borrow()
    }
}

#[tokio::test]
async fn short_query_sees_every_entry_without_a_commit_and_a_scan_forces_one() {
    let mut bench = Bench::new().await;
    for index in 2..=20 {
        bench.apply(index.into()).await;
        assert_eq!(bench.count(QueryKind::Rows).await, index);
    }
    assert_eq!(bench.committed(), None);
    assert_eq!(bench.count(QueryKind::Scan).await, 20);
    assert_eq!(bench.committed(), Some(20));
}

#[tokio::test]
async fn lagging_query_sees_entries_that_were_seen_or_are_old() {
    let mut bench = Bench::new().await;
    assert_eq!(bench.count_lagging().await, 0);
    bench.count(QueryKind::Rows).await;
    assert_eq!(bench.count_lagging().await, 1);
    bench.state.shared.flush_applied().await.unwrap();
    bench.apply(2).await;
    assert_eq!(bench.count_lagging().await, 1);
    bench.time.advance(LAG_MAX);
    assert_eq!(bench.count_lagging().await, 2);
}

#[tokio::test]
async fn full_lane_sends_queries_to_the_readers() {
    let bench = Bench::new().await;
    let _slots = [(); QUERIES_MAX].map(|()| bench.state.shared.writer_lane.try_admit().unwrap());
    assert_eq!(join_all([QueryKind::Rows; 3].map(|kind| bench.count(kind))).await, [1; 3]);
    assert_eq!(bench.committed(), Some(1));
}

#[tokio::test]
async fn slow_query_is_interrupted_keeps_the_transaction_and_closes_the_lane() {
    let bench = Bench::new().await;
    let time = bench.time.clone();
    let slow = bench.run(move |tables| {
        time.advance(SLOW_QUERY * 2);
        tables.query_row(LONG_SELECT, [], |_| Ok(()))
    });
    assert!(matches!(slow.await, Err(Error::Query { reason }) if reason.contains("interrupted")));
    assert_eq!(bench.count(QueryKind::Rows).await, 1);
    assert_eq!(bench.committed(), Some(1));
    bench.time.advance(SLOW_QUERY * 2 * CLOSED_FACTOR);
    assert!(bench.state.shared.writer_lane.try_admit().is_some());
}

#[tokio::test]
async fn panic_in_a_query_leaves_no_time_limit_on_commands() {
    let mut bench = Bench::new().await;
    assert!(matches!(bench.run(|_| panic!("as the test asked")).await, Err(Error::Query { .. })));
    bench.time.advance(SLOW_QUERY);
    bench.apply(2).await;
    assert_eq!(bench.count(QueryKind::Rows).await, 2);
}

#[tokio::test]
async fn query_that_writes_or_loses_the_transaction_fails_the_member() {
    for statement in ["INSERT INTO added VALUES (1)", "ROLLBACK"] {
        let bench = Bench::new().await;
        assert!(matches!(bench.run(|tables| tables.execute_batch(statement)).await, Err(Error::Fatal { .. })));
        assert!(bench.run(|_| Ok(())).await.is_err(), "no query sees the tables without the entry");
        bench.state.close().await;
        assert_eq!(bench.committed(), None, "{statement}");
    }
}
