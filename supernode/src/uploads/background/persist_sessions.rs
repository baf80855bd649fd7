//! Commits long-lived in-memory sessions to the log, so that they survive a leader failure.

use std::sync::Arc;
use std::time::Duration;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use server::background::Step;

use crate::context::Context;
use crate::context::memory::open_sessions::OpenSession;

/// How long a session may exist only in the leader's memory. If the leader fails during this time, the client resends
/// its data.
const IN_MEMORY_AGE_MAX: Duration = Duration::from_secs(1);
const SESSIONS_MAX: usize = 500;

pub(crate) async fn record(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let now = context.clock.now();
    let lasting = context.sessions.long_lived(epoch, now, IN_MEMORY_AGE_MAX, SESSIONS_MAX);
    if lasting.is_empty() {
        return Ok(Step::Idle);
    }
    persist(&context, epoch, &lasting).await.map(|()| Step::More)
}

/// Inserts the rows of in-memory `sessions`.
pub(crate) async fn persist(context: &Context, epoch: Epoch, sessions: &[Arc<OpenSession>]) -> Result<(), RpcError> {
    let command = log::RecordUploads { openings: sessions.iter().map(|session| session.opening.clone()).collect() };
    context.propose_in(epoch, Command::RecordUploads(command)).await?;
    context.sessions.mark_recorded(epoch, sessions.iter().map(|session| session.id()));
    Ok(())
}
