//! Starts the background loops of a member.

use std::sync::Arc;

use common::shutdown::Shutdown;
use common::task;
use tokio::sync::watch;

use crate::background::comparison::Comparison;
use crate::background::elections::ElectionTimer;
use crate::background::maintenance::Maintenance;
use crate::background::presence::Presence;
use crate::background::{
    divergences, fencing, idle_time, leadership, levels, probes, publish, roles, ticks, voters, watchdog,
};
use crate::member::start::StartedMember;
use crate::propose::log_proposer::LogProposer;
use crate::settings::Settings;
use crate::status::GroupStatus;

pub(super) fn spawn_loops(
    settings: &Settings,
    proposer: &LogProposer,
    started: &StartedMember,
    loops: &Shutdown,
) -> watch::Receiver<GroupStatus> {
    let presence = Presence {
        proposer: proposer.clone(),
        peers: Arc::clone(&started.peers),
        settings: settings.clone(),
        own_key: Arc::clone(&started.own_key),
        nonce: started.nonce.clone(),
    };
    let maintenance = Maintenance {
        proposer: proposer.clone(),
        log: started.log.clone(),
        state: started.state.clone(),
        limits: settings.limits,
        space: Arc::clone(&started.space),
    };
    let elections = ElectionTimer {
        proposer: proposer.clone(),
        peers: Arc::clone(&started.peers),
        log: started.log.clone(),
        random: settings.random.clone(),
        elects_after: started.elects_after,
    };
    let comparison = Comparison {
        settings: settings.clone(),
        proposer: proposer.clone(),
        peers: Arc::clone(&started.peers),
        check: Arc::clone(&started.gate.history),
    };
    let (status, watched) = watch::channel(proposer.member_view.status());
    let roles = roles::watch_changes(&proposer.raft);
    let publish =
        publish::run(Arc::clone(&proposer.member_view), roles.clone(), status, settings.clock.clone(), loops.clone());
    spawn(loops, elections.run(roles.clone()));
    spawn(loops, probes::run(proposer.clone(), Arc::clone(&started.peers)));
    spawn(loops, watchdog::run(proposer.clone(), started.log.clone()));
    spawn(loops, leadership::run(proposer.clone(), roles.clone()));
    spawn(loops, idle_time::run(proposer.clone()));
    spawn(loops, ticks::run(proposer.clone(), roles));
    spawn(loops, voters::run(proposer.clone(), Arc::clone(&started.space)));
    spawn(loops, levels::run(settings.clone(), proposer.clone(), Arc::clone(&started.peers)));
    spawn(loops, presence.run());
    spawn(loops, fencing::run(settings.clone(), Arc::clone(&proposer.member_view), Arc::clone(&started.peers)));
    spawn(loops, maintenance.run());
    spawn(loops, divergences::run(proposer.clone(), Arc::clone(&started.gate.history), settings.random.clone()));
    spawn(loops, comparison.run());
    // `publish` outlives the other loops. It runs until Raft has stopped, so that it can report the final status.
    task::spawn(publish);
    watched
}

pub(super) fn spawn(loops: &Shutdown, work: impl Future<Output = ()> + Send + 'static) {
    let loops = loops.clone();
    task::spawn(async move { loops.guard(work).await });
}
