//! Runs queries on read-only connections. The number of concurrent queries and the duration of each are limited. Each
//! query sees one snapshot of the tables.
//!
//! Short queries and scans have separate queues and threads, called lanes (`query_lane.rs`), so that no scan delays a
//! look-up of one row. If the write-ahead log is too long, new queries wait for a moment at a gate (`reader_gate.rs`).

use std::path::PathBuf;
use std::sync::Arc;

use common::encryption::Cipher;
use parking_lot::Mutex;
use rusqlite::Connection;

use crate::blocking::block_on;
use crate::error::Error;
use crate::settings::Settings;
use crate::sqlite;
use crate::state::files::Files;
use crate::state::query::{AnyQuery, Outcome, QueryRunner, with_time_limits};
use crate::state::query_lane::QueryLane;
use crate::state::reader_gate::ReaderGate;

/// How much a query reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum QueryKind {
    /// A few rows, found by their keys.
    Rows,
    /// Many rows.
    Scan,
}

pub(crate) struct Readers {
    rows: QueryLane,
    scans: QueryLane,
    pool: Arc<Mutex<Pool>>,
    pub(crate) gate: Arc<ReaderGate>,
    runner: QueryRunner,
}

struct Pool {
    path: PathBuf,
    cipher: Cipher,
    idle: Vec<Connection>,
}

impl Readers {
    /// Runs queries on the current file of `files`. `ask` requests a checkpoint.
    pub(super) fn new(
        files: &Files,
        settings: &Settings,
        runner: QueryRunner,
        ask: impl Fn() + Send + Sync + 'static,
    ) -> Self {
        let pool = Pool { path: files.current(), cipher: files.cipher().clone(), idle: Vec::new() };
        Self {
            rows: QueryLane::new(settings.limits.readers),
            scans: QueryLane::new(settings.limits.scanners),
            pool: Arc::new(Mutex::new(pool)),
            gate: Arc::new(ReaderGate::new(settings.clock.clone(), ask)),
            runner,
        }
    }

    /// Runs new queries on the file at `path`. Running queries finish on the old one.
    pub(crate) fn move_to(&self, path: PathBuf) {
        let mut pool = self.pool.lock();
        pool.path = path;
        pool.idle.clear();
    }

    pub(crate) fn close(&self) {
        self.rows.close();
        self.scans.close();
        self.pool.lock().idle.clear();
    }

    /// Queues `query` in its lane and returns its result.
    ///
    /// # Errors
    /// [`Error::Busy`] if it stays queued for too long, [`Error::Closed`], [`Error::Query`].
    pub(super) async fn run(&self, kind: QueryKind, query: AnyQuery) -> Outcome {
        let lane = match kind {
            QueryKind::Rows => &self.rows,
            QueryKind::Scan => &self.scans,
        };
        let pool = Arc::clone(&self.pool);
        let gate = Arc::clone(&self.gate);
        let runner = self.runner.clone();
        let run = move |query| {
            // The gate counts running queries only.
            let _running = block_on(gate.enter());
            Some(run_query(&pool, &runner, query))
        };
        self.runner.submit(query, |queued| lane.submit(move || queued.answer(run))).await
    }
}

fn run_query(pool: &Mutex<Pool>, runner: &QueryRunner, query: AnyQuery) -> Outcome {
    let (path, cipher, idle) = {
        let mut pool = pool.lock();
        (pool.path.clone(), pool.cipher.clone(), pool.idle.pop())
    };
    let connection = match idle {
        Some(connection) => connection,
        None => sqlite::open_reader(&path, &cipher)
            .and_then(with_time_limits)
            .map_err(|error| Error::Query { reason: error.to_string() })?,
    };
    let outcome = runner.run(&connection, query);
    let mut pool = pool.lock();
    // A connection that failed to end its transaction would show the next query an old snapshot.
    if connection.is_autocommit() && pool.path == path {
        pool.idle.push(connection);
    }
    outcome
}
