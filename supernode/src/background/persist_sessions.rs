//! Inserts rows for in-memory sessions that last, so that they survive a failure of their leader.

use std::sync::Arc;
use std::time::Duration;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use server::background::Step;

use crate::context::Context;

/// How long a session may exist only in its leader's memory: if the leader fails, the client repeats what it sent.
const LASTING: Duration = Duration::from_secs(1);
const SESSIONS_MAX: usize = 500;

pub(super) async fn record(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let now = context.clock.now();
    let lasting = context.sessions.long_lived(epoch, now, LASTING, SESSIONS_MAX);
    if lasting.is_empty() {
        return Ok(Step::Idle);
    }
    let command = log::RecordUploads { openings: lasting.iter().map(|session| session.opening.clone()).collect() };
    context.propose_in(epoch, Command::RecordUploads(command)).await?;
    context.sessions.recorded(epoch, lasting.iter().map(|session| session.id()));
    Ok(Step::More)
}
