//! Finds the files whose folds do not finish, for the status (P16).

use std::collections::BTreeSet;
use std::time::Duration;

use common::time::ClusterTime;
use proto::mounts::PATCH_BYTES_MAX;
use proto::names::v1::StuckFold;
use proto::names::v1::stuck_fold::Cause;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use super::chain::{self, Chain, PENDING_BYTES_MAX};
use super::fold;
use crate::model::uploads::session;

const NAMED_MAX: usize = 10;
/// The files that are examined for each cause.
const EXAMINED_MAX: u32 = 1000;
/// An election makes a fold fail once. This many attempts take about 10 s.
const FAILURES_MIN: u32 = 5;
/// How long the writers of a file may wait for a running fold.
const BLOCKING_AFTER: Duration = Duration::from_secs(60);
const SLOW_AFTER: Duration = Duration::from_secs(15 * 60);
/// Above this, a file may have no room for its next patch.
const FULL_BYTES: u64 = PENDING_BYTES_MAX - PATCH_BYTES_MAX as u64;

/// Up to [`NAMED_MAX`] files, the worst first.
pub(crate) fn find(tables: &Connection, now: ClusterTime) -> rusqlite::Result<Vec<StuckFold>> {
    let failing = "SELECT chain_id FROM patch_chains WHERE failures > 0 AND failures >= ?1 LIMIT ?2";
    let full = "SELECT chain_id FROM patch_chains WHERE idle_millis = 0 AND pending_bytes > ?1 LIMIT ?2";
    let mut ids = BTreeSet::<u64>::new();
    ids.extend(row::all::<u64>(tables, failing, (FAILURES_MIN, EXAMINED_MAX))?);
    ids.extend(row::all::<u64>(tables, full, (sql(FULL_BYTES), EXAMINED_MAX))?);
    ids.extend(row::all::<u64>(tables, "SELECT chain_id FROM folds LIMIT ?1", [EXAMINED_MAX])?);
    let mut stuck = Vec::new();
    for id in ids {
        let chain = chain::referenced(tables, id)?;
        stuck.extend(find_cause(tables, &chain, now)?.map(|cause| StuckFold { path: chain.path, cause: cause.into() }));
    }
    stuck.sort_by_key(|it| it.cause);
    stuck.truncate(NAMED_MAX);
    Ok(stuck)
}

fn find_cause(tables: &Connection, chain: &Chain, now: ClusterTime) -> rusqlite::Result<Option<Cause>> {
    let running = fold::of_chain(tables, chain.id)?.map(|fold| session::by_id(tables, fold.upload)).transpose()?;
    let age = running.flatten().map(|session| now.since(session.opened));
    Ok(if chain.failures >= FAILURES_MIN {
        Some(Cause::Failing)
    } else if chain.pending_bytes > FULL_BYTES && age.is_none_or(|age| age >= BLOCKING_AFTER) {
        Some(Cause::Blocking)
    } else {
        age.filter(|age| *age >= SLOW_AFTER).map(|_| Cause::Slow)
    })
}
