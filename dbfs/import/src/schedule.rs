//! Executes the steps of the merge in parallel.
//!
//! `sequence.rs` orders the copies of a key, and `budget.rs` limits the work in progress.

use std::sync::Arc;
use std::time::Duration;

use cli::context::Context;
use cli::output::console::Shown;
use cli::output::failure::Failure;
use common::task;
use common::time::Clock;
use futures::FutureExt;
use proto::objects::v1::origin::Position;
use s3_client::source::Listed;
use tokio::task::JoinSet;

use super::attributes;
use super::content::WHOLE_BYTES_MAX;
use super::copy;
use super::error::Error;
use super::jobs::Jobs;
use super::ledger::Mark;
use super::listings::Listings;
use super::plan::{Placement, Step};
use super::removal;
use super::report::Outcome;
use super::sequence::{Successor, Turn};
use super::session::Session;

/// A shorter run is not worth a second listing for its progress bar.
const ESTIMATE_AFTER: Duration = Duration::from_secs(3);
const HIDDEN: &str = "it is only an earlier version in DBFS, where the key has a version that is not from this source";
const MISPLACED: &str = "it lies above the source's current version in DBFS; delete it there, and repeat the command \
                         with --restore-deleted";

pub(super) async fn copy_all(context: &Context, session: &Arc<Session>) -> Result<(), Failure> {
    let wants_estimate = context.console.shown() != Shown::Nothing && !session.options.dry_run;
    let mut estimate = JoinSet::new();
    let mut listings = Listings::new(session);
    let mut schedule = Schedule::new(session);
    while let Some(step) = listings.next_step().await? {
        if wants_estimate && estimate.is_empty() && matches!(step, Step::Copy(..)) {
            estimate.spawn(task::boxed(estimate_total(Arc::clone(session), context.seams.clock.clone())));
        }
        schedule.start(step).await?;
    }
    schedule.jobs.finish().await
}

/// Lists one key again, and handles those of its versions that are new to this run.
pub(super) async fn copy_key(session: &Arc<Session>, source_key: &str) -> Result<(), Failure> {
    let mut listings = Listings::of_key(session, source_key);
    let mut schedule = Schedule::new(session);
    session.ledger.forget_current(source_key)?;
    while let Some(step) = listings.next_step().await? {
        let Some(listed) = step.listed() else { continue };
        let seen = session.ledger.find(source_key, listed.version_id.as_deref())?;
        if !seen.is_some_and(|seen| !seen.has_vanished && seen.version.is_same_write(listed)) {
            schedule.start(step).await?;
            continue;
        }
        session.ledger.add(listed)?;
        match step {
            // Its copy has failed, so the next older version takes its place.
            Step::Copy(_, Placement { position: Some(position), .. }) => schedule.next_turn = Turn::first(position),
            Step::Misplaced(_) => schedule.start(step).await?,
            _ => {}
        }
    }
    schedule.jobs.finish().await
}

struct Schedule {
    session: Arc<Session>,
    jobs: Jobs,
    /// Of a copy that goes directly below the previous one.
    next_turn: Turn,
}

impl Schedule {
    fn new(session: &Arc<Session>) -> Self {
        Self { session: Arc::clone(session), jobs: Jobs::new(session), next_turn: Turn::first(Position::NewerThan(0)) }
    }

    async fn start(&mut self, step: Step) -> Result<(), Failure> {
        let session = Arc::clone(&self.session);
        if let Some(listed) = step.listed() {
            session.ledger.add(listed)?;
        }
        match step {
            Step::Unlisted(stored) => removal::add(&session, stored),
            Step::Conflict(listed, reason) => {
                session.report.record(&session.subject(&listed), &Outcome::Omitted(reason.to_owned()));
                Ok(())
            }
            Step::Misplaced(listed) => {
                if session.ledger.mark(Mark::Misplaced, &listed)? {
                    session.report.record(&session.subject(&listed), &Outcome::Omitted(MISPLACED.to_owned()));
                }
                Ok(())
            }
            Step::Compare(listed, stored) => {
                let subject = session.subject(&listed);
                let work = async move { attributes::update(&session, &listed, &stored).await };
                self.jobs.start(subject, work.boxed()).await
            }
            Step::Copy(listed, placement) => {
                if let Some(position) = placement.position {
                    self.next_turn = Turn::first(position);
                }
                let (next, following) = self.next_turn.add_successor();
                let turn = std::mem::replace(&mut self.next_turn, following);
                let subject = session.subject(&listed);
                let work = async move {
                    let outcome = copy_in_turn(&session, &listed, &turn, next).await?;
                    if placement.is_hidden {
                        session.report.record(&session.subject(&listed), &Outcome::Omitted(HIDDEN.to_owned()));
                    }
                    Ok(outcome)
                };
                self.jobs.start(subject, work.boxed()).await
            }
        }
    }
}

/// Sends the position of the next older version to `next`. If this version fails, that one takes its place.
async fn copy_in_turn(session: &Arc<Session>, listed: &Listed, turn: &Turn, next: Successor) -> Result<Outcome, Error> {
    if session.options.dry_run {
        let _slot = session.budgets.slots.reserve(1).await;
        return Box::pin(copy::rehearse(session, listed)).await;
    }
    let _slot_of_key = turn.start().await?;
    let _slot = session.budgets.slots.reserve(1).await;
    let _memory = session.budgets.small.reserve(listed.size.min(WHOLE_BYTES_MAX)).await;
    let _ = next.may_start.send(());
    let copied = Box::pin(copy::copy(session, listed, turn)).await;
    let position = match &copied {
        Ok(copied) => Position::OlderThan(copied.version),
        Err(Error::Fatal(failure)) => return Err(Error::Fatal(failure.clone())),
        Err(_) => turn.position().await?,
    };
    let _ = next.position.send(position);
    Ok(copied?.outcome)
}

/// Lists both sides again, ahead of the copies, to give the progress bar its total.
async fn estimate_total(session: Arc<Session>, clock: Clock) -> Result<(), Failure> {
    clock.sleep(ESTIMATE_AFTER).await;
    let mut total = session.report.counts().bytes;
    let mut listings = Listings::new(&session);
    while let Some(step) = listings.next_step().await? {
        if let Step::Copy(listed, _) = step {
            total = total.saturating_add(listed.size);
        }
    }
    session.report.set_total(total);
    Ok(())
}
