//! Continuously checks, at a low rate, that the cluster's tables are consistent: manifests against chunks, and each
//! chunk's replica count against its replica rows.
//!
//! An inconsistency means a bug, or corruption that no checksum detected (P5). Inconsistencies are not repaired. They
//! are counted, logged as errors and shown by `dbfs status`.
//!
//! The same pass counts the chunks with a replication factor of 1, which no index can find.

use std::time::Duration;

use common::ids::{AttemptId, VersionId};
use proto::error::RpcError;
use rusqlite::Connection;
use server::background::Step;

use crate::cluster::leadership::Leadership;
use crate::cluster::store::{chunk, manifest};
use crate::cluster::{Cluster, Leader};

/// Pause between steps.
const PERIOD: Duration = Duration::from_secs(1);
/// Tables that have not changed are compared again after this time.
const UNCHANGED_PERIOD: Duration = Duration::from_secs(3600);
/// Rows checked per step.
const PAGE: u32 = 1000;
/// Limit on inconsistencies logged per step.
const LOGGED_MAX: usize = 10;

/// How far the tables have been compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Position {
    Manifests(VersionId, u32),
    Chunks(AttemptId),
}

const START: Position = Position::Manifests(VersionId::new(0), 0);

struct StepResult {
    contradictions: Vec<String>,
    unreplicated: u64,
    next: Position,
}

/// The sums of the steps of one pass.
#[derive(Default)]
struct Totals {
    contradictions: u64,
    unreplicated: u64,
}

pub(super) async fn run(Leader { cluster, leadership }: Leader) {
    let mut at = START;
    let mut found = Totals::default();
    let mut pace = cluster.periodic_loop("cross_check", PERIOD).wait_first();
    // The tables' revision and the time, both taken when the last pass began.
    let mut begun = None;
    loop {
        let (revision, now) = (cluster.group.revision(), cluster.clock.now());
        if at == START && begun.is_some_and(|(same, time)| same == revision && now.since(time) < UNCHANGED_PERIOD) {
            pace.pause(Ok(Step::Idle), std::future::pending()).await;
            continue;
        }
        let from = at;
        let outcome = step(&cluster, &leadership, &mut at, &mut found).await;
        if from == START && outcome.is_ok() {
            begun = Some((revision, now));
        }
        pace.pause(outcome, std::future::pending()).await;
    }
}

async fn step(
    cluster: &Cluster,
    leadership: &Leadership,
    at: &mut Position,
    found: &mut Totals,
) -> Result<Step, RpcError> {
    let from = *at;
    let compared = cluster.scan_local(move |tables| compare(tables, from)).await?;
    for text in compared.contradictions.iter().take(LOGGED_MAX) {
        tracing::error!("the cluster's tables contradict each other: {text}");
    }
    found.contradictions += compared.contradictions.len() as u64;
    found.unreplicated += compared.unreplicated;
    let is_complete = matches!((from, compared.next), (Position::Chunks(_), Position::Manifests(..)));
    leadership.repairs.record_contradictions(found.contradictions, is_complete);
    leadership.repairs.record_unreplicated(found.unreplicated, is_complete);
    if is_complete {
        *found = Totals::default();
    }
    *at = compared.next;
    Ok(Step::Idle)
}

/// Compares the next rows.
fn compare(tables: &Connection, at: Position) -> rusqlite::Result<StepResult> {
    let mut contradictions = Vec::new();
    let mut unreplicated = 0;
    let next = match at {
        Position::Manifests(version, index) => {
            let rows = manifest::check_chunks_exist(tables, (version, index), PAGE)?;
            for (version, index, _) in rows.iter().filter(|(_, _, is_unmatched)| *is_unmatched) {
                contradictions.push(format!("version {version} lists chunk {index}, which does not exist"));
            }
            match rows.last() {
                Some((version, index, _)) => Position::Manifests(*version, *index),
                None => Position::Chunks(AttemptId::MIN),
            }
        }
        Position::Chunks(after) => {
            let rows = chunk::recount_replicas(tables, after, PAGE)?;
            for (attempt, stored, counted) in rows.iter().filter(|(_, stored, counted)| stored != counted) {
                contradictions
                    .push(format!("chunk {attempt} has {counted} stored copies, but its counter says {stored}"));
            }
            unreplicated = rows.last().map_or(Ok(0), |(last, ..)| chunk::count_unreplicated(tables, after, *last))?;
            rows.last().map_or(START, |(attempt, ..)| Position::Chunks(*attempt))
        }
    };
    Ok(StepResult { contradictions, unreplicated, next })
}

#[cfg(test)]
mod tests;
