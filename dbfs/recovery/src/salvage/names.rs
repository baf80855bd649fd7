//! Rebuilds the most recent state of the supernodes (the names group) from their readable state files and logs.
//!
//! Each member's state is a possible starting point, and so is the empty state if some log is complete. The logs of all
//! members are then replayed on each starting point. The first intact result that reaches the last known entry is used.
//! If there is none, the most recent result is used, so that deleted files and old versions do not reappear.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::PathBuf;

use cli::output::failure::Failure;
use common::disk::parent;
use common::ids::ClusterId;
use consensus::Machine;
use consensus::copied::{LogCopy, StateCopy, group_of, recorded_end};
use proto::error::ErrorCode;
use raft_server::row::{self, FromRow};
use rusqlite::{Connection, Params};
use supernode::names_machine;

use super::pre_release;
use super::report::{Report, damaged};
use super::sources::{Scratch, Sources};

pub(super) const LABEL: &str = "names";

pub(super) struct Names {
    pub(super) state: StateCopy,
    /// Whether every page of the tables is readable.
    pub(super) is_intact: bool,
    /// Whether the tables are known to hold every acknowledged change.
    pub(super) is_current: bool,
    /// The id of the supernodes' group, which identifies the installation.
    pub(super) group: Option<ClusterId>,
}

impl Names {
    pub(super) const fn tables(&self) -> &Connection {
        &self.state.tables
    }

    /// Whether a table exists, which depends on the feature level.
    pub(super) fn has_table(&self, table: &str) -> bool {
        self.tables().table_exists(None, table).unwrap_or(false)
    }

    /// The names of the key-value stores. Each is also a bucket without files.
    pub(super) fn stores(&self) -> Vec<String> {
        self.readable_stores().0
    }

    /// Like [`Names::stores`], and tells whether every row was readable.
    pub(super) fn readable_stores(&self) -> (Vec<String>, bool) {
        let query = "SELECT name FROM kv_stores JOIN buckets USING (bucket_id) ORDER BY store_id";
        self.optional_rows("kv_stores", query, ())
    }

    /// Returns `column` if `table` has it, and otherwise the SQL value `default`. A column can be missing if damage
    /// prevented the conversion of pre-release tables.
    pub(super) fn column_or<'a>(&self, table: &str, column: &'a str, default: &'a str) -> &'a str {
        if self.tables().column_exists(None, table, column).unwrap_or(false) { column } else { default }
    }

    /// Returns the readable rows of `query`, and whether every row was readable. A damaged page ends a scan, so the
    /// rest is then read from the other end. `query` must end with `ORDER BY` and a single sort key.
    pub(super) fn readable_rows<R: FromRow>(&self, query: &str, parameters: impl Params + Copy) -> (Vec<R>, bool) {
        let scan = |order: &str, rows: &mut Vec<R>| {
            let mut statement = self.tables().prepare_cached(&format!("{query} {order}"))?;
            statement.query_map(parameters, R::from_row)?.try_for_each(|row| row.map(|row| rows.push(row)))
        };
        let (mut rows, mut rest) = (Vec::new(), Vec::new());
        let is_complete = scan("ASC", &mut rows).is_ok();
        if !is_complete && scan("DESC", &mut rest).is_ok() {
            rows.clear();
        }
        rows.extend(rest.into_iter().rev());
        (rows, is_complete)
    }

    /// Like [`Names::readable_rows`], for a `table` that the source's feature level may lack. It then has no rows.
    pub(super) fn optional_rows<R: FromRow>(
        &self,
        table: &str,
        query: &str,
        parameters: impl Params + Copy,
    ) -> (Vec<R>, bool) {
        let (rows, was_read) = self.readable_rows(query, parameters);
        (rows, was_read || !self.has_table(table))
    }

    /// Returns the rows of any query, or `None` if one is unreadable. A query whose tables or columns the source's
    /// feature level lacks has no rows.
    pub(super) fn all_rows<R: FromRow>(&self, query: &str, parameters: impl Params) -> Option<Vec<R>> {
        // Preparing a query reads no row, so damaged rows do not make it fail.
        let is_supported = self.tables().prepare_cached(query).is_ok();
        if is_supported { row::all(self.tables(), query, parameters).ok() } else { Some(Vec::new()) }
    }
}

/// Loads the names tables. If no supernode's data is usable, reports the loss and returns empty tables.
pub(super) fn load(sources: &Sources, scratch: &Scratch, report: &Report) -> Result<Names, Failure> {
    let may_be_names = |path: &&PathBuf| group_of(parent(path)).is_none_or(|(label, _)| label == LABEL);
    let mut states = Vec::new();
    for path in sources.states.iter().filter(may_be_names) {
        let state = scratch.copy(path, sources, StateCopy::open, &report.console)?;
        states.extend(state.filter(|state| state.tables.table_exists(None, "names_schema").unwrap_or(false)));
    }
    let members: Vec<_> =
        sources.states.iter().chain(&sources.logs).filter(may_be_names).map(|path| parent(path)).collect();
    let mut groups: BTreeSet<ClusterId> = members.iter().filter_map(|member| Some(group_of(member)?.1)).collect();
    groups.extend(states.iter().filter_map(|state| ClusterId::try_from(state.position.cluster.as_ref()).ok()));
    if groups.len() > 1 {
        return Err(Failure::of(ErrorCode::DataDir, "the directories hold supernodes of several installations")
            .hint("name the directories of one installation"));
    }
    let mut logs = Vec::new();
    for path in sources.logs.iter().filter(may_be_names) {
        logs.extend(
            scratch.copy(path, sources, LogCopy::open, &report.console)?.filter(|log| groups.contains(&log.group)),
        );
    }
    logs.sort_by_key(|log| Reverse(log.last));
    states.sort_by_key(|state| Reverse(state.applied()));
    let ends = members.iter().map(|member| group_of(member).and_then(|_| recorded_end(&member.join("log.db"))));
    let last = ends.chain(logs.iter().map(|log| log.last)).chain(states.iter().map(StateCopy::applied)).flatten().max();

    let empty = || StateCopy::empty(&names_machine(), &scratch.new_path()).map_err(|error| Scratch::failure(&error));
    let mut best = Names { state: empty()?, is_intact: true, is_current: false, group: None };
    let rank = |names: &Names| (names.state.applied(), names.is_intact);
    for state in states.into_iter().chain([empty()?]) {
        if rank(&best) < (last, true) {
            best = std::cmp::max_by_key(replay(state, &logs, report)?, best, rank);
        }
    }

    best.group = groups.first().copied();
    let voters = best.state.voters;
    if best.state.applied().is_none() {
        report.record_loss(
            "/",
            damaged("no supernode's data is readable, so names, users and inline files are missing"),
        )?;
    } else if best.state.applied() < last {
        report.record_loss(
            "/",
            damaged("the end of the supernodes' log is unreadable, so the latest changes are missing"),
        )?;
    } else if 2 * logs.len() <= voters {
        let found = logs.len();
        report
            .console
            .warn(&format!("found the logs of {found} of {voters} supernodes; the others may have later changes"));
    } else {
        // A group that was rebuilt from a backup or a survivor may have lost its latest files.
        best.is_current = best.state.position.timeline == 0;
    }
    Ok(best)
}

fn replay(mut state: StateCopy, logs: &[LogCopy], report: &Report) -> Result<Names, Failure> {
    let mut machine = names_machine();
    let is_intact = row::one::<String>(&state.tables, "PRAGMA quick_check(1)", []).is_ok_and(|result| result == "ok");
    if !is_intact {
        report.console.warn("the tables of a supernode are damaged");
    }
    let unsupported = |reason: String| {
        Failure::of(ErrorCode::DataDir, format!("cannot read the supernodes' data: {reason}"))
            .hint("use the build that wrote the data, or a newer one")
    };
    if state.position.level > machine.level().get() {
        return Err(unsupported(format!("it has feature level {}", state.position.level)));
    }
    let usable = if state.position.format == role::pre_release::STATE_FORMAT {
        pre_release::convert(&mut state.tables)
    } else {
        state.tables.transaction().and_then(|tx| machine.check(&tx))
    };
    let mut has_more = match usable {
        Err(error) if is_intact => return Err(unsupported(error.to_string())),
        usable => usable.is_ok(),
    };
    while has_more {
        report.check_interrupt()?;
        has_more = state.replay_next(&mut machine, logs).unwrap_or_else(|error| {
            report.console.warn(&format!("cannot apply the log to the tables of a supernode: {error}"));
            false
        });
    }
    Ok(Names { state, is_intact, is_current: false, group: None })
}
