//! Runs a bounded number of tasks, each for one version, and reports their outcomes.

use std::sync::Arc;

use cli::output::failure::Failure;
use common::task;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use tokio::task::JoinSet;

use super::error::{Error, source_failure, task_failure};
use super::report::{Outcome, Subject};
use super::session::Session;

/// Most of these tasks wait for a slot, or for a newer version of their key.
const TASKS_MAX: usize = 2048;

/// Dropping it cancels the tasks.
pub(super) struct Jobs {
    session: Arc<Session>,
    tasks: JoinSet<Result<(), Failure>>,
}

impl Jobs {
    pub(super) fn new(session: &Arc<Session>) -> Self {
        Self { session: Arc::clone(session), tasks: JoinSet::new() }
    }

    /// `work` reserves its slot itself. Fails if an earlier task has ended the run.
    pub(super) async fn start(
        &mut self,
        subject: Subject,
        work: BoxFuture<'static, Result<Outcome, Error>>,
    ) -> Result<(), Failure> {
        while let Some(ended) = self.tasks.try_join_next() {
            ended.map_err(task_failure)??;
        }
        self.wait_for_at_most(TASKS_MAX - 1).await?;
        let session = Arc::clone(&self.session);
        self.tasks.spawn(task::boxed(async move { conclude(&session, &subject, work.await).await }));
        Ok(())
    }

    pub(super) async fn finish(mut self) -> Result<(), Failure> {
        self.wait_for_at_most(0).await
    }

    async fn wait_for_at_most(&mut self, tasks: usize) -> Result<(), Failure> {
        while self.tasks.len() > tasks
            && let Some(ended) = self.tasks.join_next().await
        {
            ended.map_err(task_failure)??;
        }
        Ok(())
    }
}

/// Reports how the work on a version has ended. Fails if that ends the run.
pub(super) async fn conclude(
    session: &Session,
    subject: &Subject,
    ended: Result<Outcome, Error>,
) -> Result<(), Failure> {
    let outcome = match ended {
        Ok(outcome) => outcome,
        Err(Error::Vanished) => {
            session.ledger.mark_vanished(&subject.key, subject.version_id.as_deref())?;
            Outcome::Vanished
        }
        Err(Error::Omitted(reason)) => Outcome::Omitted(reason),
        Err(Error::SourceUnavailable(reason)) => {
            // One damaged object must not end the run, but an outage must.
            session.source.list_key(&subject.key).try_next().await.map_err(source_failure)?;
            Outcome::Omitted(reason)
        }
        Err(Error::Cancelled) => return Ok(()),
        Err(Error::Fatal(failure)) => return Err(failure),
    };
    session.report.record(subject, &outcome);
    Ok(())
}
