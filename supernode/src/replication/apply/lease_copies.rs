//! Assigns (leases) cross-cluster copy tasks to a cluster. Aborts its failed tasks, and opens uploads for new tasks.
//!
//! A lease has no timer. Instead, each request from the cluster's leader lists the copies that it is making, and
//! unlisted copies fail. A new leader first asks which copies its predecessor has left, and continues them.

use std::time::Duration;

use common::lifecycle::Session as State;
use common::time::ClusterTime;
use consensus::SpaceUse;
use proto::names_log::v1 as log;
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::clusters::backlog::{self, Task};
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::reconcile::Reconciler;
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::fields::cluster;
use crate::model::levels;
use crate::model::uploads::session::{self, End, UploadSession};
use crate::uploads::apply::open_upload::open_internal;

const BACKOFF_FIRST: Duration = Duration::from_millis(500);
/// The maximum backoff is this value plus 1 s per MiB of the file, because a failed copy may have written most of the
/// file.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// How often the sessions of running copies are renewed, so that they do not expire.
const RENEWAL_PERIOD: Duration = Duration::from_secs(10);
/// Background copies take more than [`backlog::SLOTS_MIN`] slots only while the running ones are smaller than this in
/// total. Many large copies at once would be no faster, and each would finish later.
const SMALL_COPIES_BYTES_MAX: u64 = 256 << 20;
/// The command and its reply list every running copy. This limits that cost for each copy that the command begins.
const RUNNING_PER_NEW_COPY_MAX: usize = 8;

impl LogCommand for log::LeaseCopies {
    fn declare(&self) -> Declaration<'_> {
        let Self { cluster_id: _, running: _, slots } = self;
        let level = levels::needed_if(*slots > 0, levels::SITES);
        Declaration::without_record(level, SpaceUse::Concludes, [], Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let cluster = cluster(at, &self.cluster_id)?;
        let reconciler = Reconciler::new(at.tables, at.now)?;
        for task in backlog::running(at.tables, cluster.number)? {
            if let Some(open) = open_session(at.tables, task)? {
                if self.running.contains(&open.id.get()) {
                    session::touch(at.tables, open.id, open.login, at.now)?;
                    continue;
                }
                session::end(at.tables, &open, &End::Aborted { recorded: false }, at.now)?;
            }
            let longest = BACKOFF_MAX + Duration::from_secs(task.size_bytes >> 20);
            let due = at.now + BACKOFF_FIRST.saturating_mul(2_u32.saturating_pow(task.failures)).min(longest);
            backlog::set(at.tables, Task { upload: None, due, failures: task.failures.saturating_add(1), ..task })?;
            reconciler.reconcile(task.version)?;
        }
        for task in choose_due(at.tables, cluster.number, self.slots, at.now)? {
            if reconciler.has_forbidden_target(task)? {
                reconciler.reconcile(task.version)?;
            } else {
                backlog::set(at.tables, Task { upload: Some(open_internal(at, &cluster)?), ..task })?;
            }
        }
        Ok(DONE)
    }
}

/// How soon a cluster needs the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// The command has nothing to do.
    Never,
    /// It would add only a few background copies to many running ones, so it may wait for more.
    Soon,
    Now,
}

pub(crate) fn urgency(
    tables: &Connection,
    target: ClusterNumber,
    running: &[u64],
    now: ClusterTime,
) -> rusqlite::Result<Urgency> {
    let is_current = |open: UploadSession| running.contains(&open.id.get()) && now < open.touched + RENEWAL_PERIOD;
    let leased = backlog::running(tables, target)?;
    for task in &leased {
        if !open_session(tables, *task)?.is_some_and(is_current) {
            return Ok(Urgency::Now);
        }
    }
    let due = choose_due(tables, target, backlog::slots(tables)?, now)?;
    if due.is_empty() {
        return Ok(Urgency::Never);
    }
    let is_worthwhile = due.len() * RUNNING_PER_NEW_COPY_MAX >= leased.len() || due.iter().any(|task| task.held);
    Ok(if is_worthwhile { Urgency::Now } else { Urgency::Soon })
}

/// The copies that `target` should begin now.
fn choose_due(tables: &Connection, target: ClusterNumber, slots: u32, now: ClusterTime) -> rusqlite::Result<Vec<Task>> {
    let running = backlog::running(tables, target)?;
    let mut count = running.len();
    let mut bytes = running.iter().map(|task| task.size_bytes).fold(0, u64::saturating_add);
    let mut chosen = Vec::new();
    for task in backlog::due(tables, target, slots, now)? {
        let large_slots = backlog::slots_for(task.need, backlog::SLOTS_MIN as usize);
        if task.held || count < large_slots || bytes < SMALL_COPIES_BYTES_MAX {
            count += 1;
            bytes = bytes.saturating_add(task.size_bytes);
            chosen.push(task);
        }
    }
    Ok(chosen)
}

fn open_session(tables: &Connection, task: Task) -> rusqlite::Result<Option<UploadSession>> {
    let session = task.upload.map(|id| session::by_id(tables, id)).transpose()?.flatten();
    Ok(session.filter(|session| session.state == State::Open))
}
