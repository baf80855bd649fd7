//! Finds out which versions outside their bucket's place were moved to a tier. Those stay, and the others move.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;
use server::background::Step;

use crate::context::Context;
use crate::model::clusters::backlog::{self, Position, TaskKind};
use crate::model::clusters::location::Location;
use crate::model::clusters::reconcile::Reconciler;
use crate::model::clusters::{cluster, scan};
use crate::replication::measure;

/// Versions per question and per command.
const PAGE_VERSIONS: u32 = 500;

struct Pending {
    position: Position,
    /// Empty if the version's task is out of date.
    misplaced: Vec<Location>,
}

pub(crate) async fn advance(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    if context.copies.overview.lock().as_ref().is_none_or(|overview| overview.files(TaskKind::Survey) == 0) {
        return Ok(Step::Idle);
    }
    let first = *context.copies.surveying_from.lock();
    let now = context.now();
    let read = move |tables: &Connection| {
        let reconciler = Reconciler::new(tables, now)?;
        let mut page = Vec::new();
        for task in backlog::of_kind(tables, TaskKind::Survey, first, PAGE_VERSIONS)? {
            let position = Position { since: task.since, version: task.version };
            page.push(Pending { position, misplaced: reconciler.misplaced_locations(task.version)? });
        }
        Ok((page, cluster::all(tables)?))
    };
    let (page, clusters) = context.scan_local(read).await?;
    // Versions in a silent cluster delay no others, and are tried again in the next pass.
    let last_of_full_page = page.last().filter(|_| page.len() == PAGE_VERSIONS as usize);
    *context.copies.surveying_from.lock() = last_of_full_page.map(|last| last.position).unwrap_or_default();
    let locations = Vec::from_iter(page.iter().flat_map(|pending| &pending.misplaced).copied());
    let measurements = measure::ask_all(&context, &clusters, &locations).await;
    let mut command = log::PlanCopies::default();
    for Pending { position, misplaced } in page {
        let answers = Vec::from_iter(misplaced.iter().map(|it| measurements.get(&it.stored_as).map(|it| it.in_tier)));
        if answers.is_empty() || answers.contains(&Some(false)) {
            command.untiered_versions.push(position.version.get());
        } else if !answers.contains(&None) {
            command.tiered_versions.push(position.version.get());
        }
    }
    if command == log::PlanCopies::default() {
        return Ok(Step::Idle);
    }
    context.propose_in(epoch, Command::PlanCopies(command)).await?;
    context.copies.backlog_changed.notify_waiters();
    Ok(Step::More)
}

/// Asks again about one page of the versions that stayed. A cluster restores replicas without telling the supernodes,
/// for example when an object is damaged, or after a rebuild.
pub(crate) async fn repeat(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let after = *context.copies.resurveying_after.lock();
    let now = context.now();
    let read = move |tables: &Connection| {
        let reconciler = Reconciler::new(tables, now)?;
        Ok((scan::tiered_outside_place(tables, &reconciler, after)?, cluster::all(tables)?))
    };
    let (page, clusters) = context.scan_local(read).await?;
    *context.copies.resurveying_after.lock() = page.next;
    let measurements = measure::ask_all(&context, &clusters, &page.locations).await;
    let is_restored = |location: &&Location| measurements.get(&location.stored_as).is_some_and(|it| !it.in_tier);
    let restored = BTreeSet::from_iter(page.locations.iter().filter(is_restored).map(|it| it.version.get()));
    if !restored.is_empty() {
        let command = log::PlanCopies { untiered_versions: Vec::from_iter(restored), ..Default::default() };
        context.propose_in(epoch, Command::PlanCopies(command)).await?;
        context.copies.backlog_changed.notify_waiters();
    }
    Ok(Step::Idle)
}
