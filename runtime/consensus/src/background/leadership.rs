//! Starts each leadership with a `LeaderStarted` entry, whose log index is the epoch.

use std::time::Duration;

use common::ids::Epoch;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{ReadPolicy, ServerState};
use tokio::sync::watch;

use crate::error::Error;
use crate::propose::log_proposer::LogProposer;
use crate::schema::{Kind, LeaderStarted};

/// The wait before retrying after leader startup fails.
const BEGIN_AGAIN: Duration = Duration::from_millis(50);

/// Watches for changes of leader. This member's leadership takes effect once it has applied its own `LeaderStarted`
/// entry.
pub(crate) async fn run(proposer: LogProposer, mut roles: watch::Receiver<()>) {
    let metrics = proposer.raft.server_metrics();
    loop {
        let (state, vote) = {
            let now = metrics.borrow_watched();
            (now.state, now.vote)
        };
        let timekeeper = &proposer.member_view.timekeeper;
        let term = vote.leader_id.term;
        let begun = timekeeper.leadership().is_some_and(|leading| leading.term == term);
        if state != ServerState::Leader {
            timekeeper.end_leadership();
        } else if !begun {
            timekeeper.end_leadership();
            if let Err(error) = start_leadership(&proposer, term).await {
                tracing::debug!(term, %error, "could not take over as leader; retrying");
                proposer.clock.sleep(BEGIN_AGAIN).await;
                if proposer.member_view.health.reason().is_some() || matches!(error, Error::Closed) {
                    return;
                }
                continue;
            }
        }
        let ended = tokio::select! {
            changed = roles.changed() => changed.is_err(),
            () = proposer.member_view.renewed.notified() => false,
        };
        if ended {
            timekeeper.end_leadership();
            return;
        }
    }
}

async fn start_leadership(proposer: &LogProposer, term: u64) -> Result<(), Error> {
    // Wait until this member has applied all earlier commits, because its first timestamp must be later than the
    // timestamps of those commits.
    let barrier = proposer.raft.ensure_linearizable(ReadPolicy::ReadIndex);
    match proposer.clock.timeout(proposer.member_view.propose_timeout(), barrier).await {
        Some(Ok(_)) => {}
        Some(Err(error)) => return Err(Error::retry(error.to_string())),
        None => return Err(Error::retry("no quorum responded")),
    }
    let node = proposer.member_view.identity.node.get();
    let stamp = proposer.member_view.timekeeper.first_cluster_time();
    let started = Kind::LeaderStarted(LeaderStarted { node, term });
    proposer.commit_at(term, stamp, started).await?;
    let leadership = proposer.member_view.state.position.borrow().leadership;
    match leadership {
        Some(found) if found.term == term && found.node == node => {
            proposer.member_view.timekeeper.begin_leadership(term, Epoch::new(found.epoch));
            proposer.member_view.state.events.leaderships.add(1);
            tracing::info!(term, epoch = found.epoch, "this member is now the leader");
            Ok(())
        }
        _ => Err(Error::retry("a new leader epoch has begun")),
    }
}
