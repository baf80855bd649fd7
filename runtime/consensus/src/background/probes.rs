//! Probes the links from this member to the voters, and from the leader to all members.
//!
//! Raft alone does not find a leader behind a firewall: the leader opens all its connections, and they keep working.
//! A probe has two parts. A new TCP connection finds a firewall that still passes established connections. A call on
//! the established connection finds a process or proxy that accepts connections but does not answer. Its reply also
//! shows how far the member has applied the log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};

use crate::propose::log_proposer::LogProposer;
use crate::transport::{Peers, wire};

/// Long enough to measure an overloaded member. A link counts as broken before its probe has failed.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn run(proposer: LogProposer, peers: Arc<Peers>) {
    let mut probed = BTreeSet::new();
    let mut running = FuturesUnordered::new();
    let mut leading = proposer.member_view.timekeeper.watch();
    loop {
        tokio::select! {
            biased;
            () = proposer.clock.tick(proposer.member_view.timings.election_min) => {}
            // A new leader gives no learner a vote before it has probed that learner.
            Ok(()) = leading.changed() => {}
            Some(node) = running.next() => drop(probed.remove(&node)),
        }
        for node in targets(&proposer) {
            if probed.insert(node) {
                running.push(probe_while_needed(&proposer, &peers, node));
            }
        }
    }
}

fn targets(proposer: &LogProposer) -> BTreeSet<u64> {
    let view = &proposer.member_view;
    let mut targets = view.voter_ids();
    if view.timekeeper.leadership().is_some() {
        targets.extend(view.state.members.borrow().iter().filter(|row| row.active).map(|row| row.node));
    }
    targets.remove(&view.identity.node.get());
    targets
}

/// Returns `node` when it is no longer a target.
async fn probe_while_needed(proposer: &LogProposer, peers: &Peers, node: u64) -> u64 {
    let clock = &proposer.clock;
    let timings = proposer.member_view.timings;
    // Round trips count from the time at which the probe was due, so that they include this process's own delay.
    let mut due = clock.now();
    while targets(proposer).contains(&node) {
        peers.liveness.begin_probe(node);
        let due_index = peers.liveness.due_index();
        let describing = peers
            .describe(node)
            .map(move |reply| reply.inspect(|reply| peers.liveness.record_progress(node, reply.applied, due_index)));
        let probing = futures::future::join(peers.accepts_connections(node), describing);
        let reply = clock.timeout(PROBE_TIMEOUT, probing).await.and_then(|(accepts, reply)| reply.filter(|_| accepts));
        let took = clock.now().since(due);
        peers.liveness.end_probe(node, reply.is_some().then_some(took));
        let pause = match reply {
            Some(reply) => {
                peers.liveness.record_report(node, wire::decode_report(reply.report.as_ref()));
                if took > timings.election_min / 2 {
                    // A slow answer is checked again at once, because timeouts grow only after the second one.
                    timings.heartbeat
                } else if peers.liveness.backlog(node).is_some() {
                    timings.election_min / 2
                } else {
                    timings.election_max
                }
            }
            None => timings.election_min / 2,
        };
        let pause = clock.until_tick(pause);
        due = clock.now() + pause;
        clock.sleep(pause).await;
    }
    peers.liveness.forget(node);
    node
}
