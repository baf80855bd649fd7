//! Random schedules: the seed chooses the settings, and rounds of overlapping faults and changes of membership.

use std::time::Duration;

use consensus::MemberOrder;
use consensus::simulation::Worker;

use crate::faults::Fault;
use crate::host::HostId;
use crate::system::now;
use crate::world::World;

const WORKERS: [Worker; 3] = [Worker::LogWriter, Worker::Applier, Worker::Pool];

pub fn run(world: &mut World, length: Duration) {
    let draw = world.environment.clone();
    world.voters = draw.one_of(&[3, 3, 5]);
    world.limits.snapshot_entries = draw.one_of(&[5, 20, 100]);
    world.limits.log_keep_entries = draw.one_of(&[0, 0, 10, 100]);
    world.limits.log_cache_bytes = draw.one_of(&[1024, world.limits.log_cache_bytes]);
    world.timings.voter_replace_after = draw.one_of(&[Duration::from_secs(15), world.timings.voter_replace_after]);
    world.timings.compare_period = draw.one_of(&[Duration::from_mins(1), world.timings.compare_period]);
    // Long faults test progress. Short ones cause more races.
    let long_fault_percent = draw.one_of(&[10, 50, 80]);
    world.start(world.voters + draw.one_of(&[0, 1]));
    while now() < length {
        run_round(world, long_fault_percent);
        if draw.chance(20) {
            world.settle();
            // The group may become idle, and then sends fewer heartbeats.
            world.run_for(draw.up_to(Duration::from_secs(30)));
        }
    }
}

fn run_round(world: &mut World, long_fault_percent: u64) {
    let draw = world.environment.clone();
    for _ in 0..draw.one_of(&[1, 1, 2, 3, 5]) {
        if draw.chance(25) {
            change_members(world);
            run_briefly(world);
        }
        inject_fault(world);
        run_briefly(world);
        if draw.chance(long_fault_percent) {
            world.run_for(draw.up_to(Duration::from_secs(40)));
        }
        if draw.chance(30) {
            let host = choose_host(world);
            world.change_faults(|faults| faults.retain(|(faulty, _)| *faulty != host));
        }
    }
    world.heal();
    run_briefly(world);
    world.run_for(draw.up_to(Duration::from_secs(draw.one_of(&[0, 20]))));
}

/// Runs for about as long as a commit, a change of voters or an election, so that the next event interrupts it. The
/// clients are busiest in these periods.
fn run_briefly(world: &mut World) {
    let span = Duration::from_millis(world.environment.one_of(&[20, 600, 3000]));
    world.clients.set_think_time(Some(span));
    world.run_for(world.environment.up_to(span));
    world.clients.set_think_time(Some(Duration::from_secs(10)));
}

/// Prefers the leader.
fn choose_host(world: &World) -> HostId {
    let leader = world.find_leader().filter(|_| world.environment.chance(40));
    leader.unwrap_or_else(|| world.environment.one_of(&world.host_ids()))
}

fn inject_fault(world: &mut World) {
    let draw = world.environment.clone();
    let all = world.host_ids();
    let host = choose_host(world);
    let others: Vec<_> = all.iter().copied().filter(|other| *other != host).collect();
    let other = draw.one_of(&others);
    let delay = Duration::from_millis(draw.one_of(&[50, 500, 3000]));
    match draw.random.below(20) {
        0 => world.inject(host, Fault::CutTo(other)),
        1 => world.inject(other, Fault::CutTo(host)),
        2 => others.iter().for_each(|other| world.inject(host, Fault::CutTo(*other))),
        3 => others.iter().for_each(|other| world.inject(*other, Fault::CutTo(host))),
        4 => cut_random_links(world),
        5 => world.inject(host, Fault::Isolated),
        6 => world.inject(host, Fault::Firewall),
        7 => world.inject(host, Fault::FirewallForNewConnections),
        8 => world.inject(host, Fault::LostReplies),
        9 | 10 => world.inject(host, Fault::Crashed),
        11 => world.inject(host, Fault::Stopped),
        12 => world.inject(host, Fault::Paused),
        13 => world.inject(host, Fault::HungDisk(draw.one_of(&WORKERS))),
        14 => WORKERS.iter().for_each(|worker| world.inject(host, Fault::HungDisk(*worker))),
        15 => crash_with_pending_writes(world, &[other]),
        16 => crash_with_pending_writes(world, &all),
        17 | 18 => world.inject(host, draw.one_of(&[Fault::SlowNetwork(delay), Fault::SlowDisk(delay)])),
        _ => all.iter().for_each(|host| world.inject(*host, Fault::Starved(delay))),
    }
}

fn cut_random_links(world: &mut World) {
    for first in world.host_ids() {
        for second in world.host_ids() {
            if first < second && world.environment.chance(40) {
                world.inject(first, Fault::CutTo(second));
                world.inject(second, Fault::CutTo(first));
            }
        }
    }
}

/// The hosts restart soon afterwards.
fn crash_with_pending_writes(world: &mut World, hosts: &[HostId]) {
    for fault in [Fault::HungDisk(Worker::LogWriter), Fault::Crashed] {
        hosts.iter().for_each(|host| world.inject(*host, fault));
        run_briefly(world);
    }
    world.change_faults(|faults| faults.retain(|(host, _)| !hosts.contains(host)));
}

fn change_members(world: &mut World) {
    let draw = world.environment.clone();
    let host = choose_host(world);
    match draw.random.below(4) {
        0 if world.hosts.values().all(|host| !host.is_retiring) => world.replace(host),
        1 => world.order(host, draw.one_of(&[MemberOrder::AddVoter, MemberOrder::Undrain])),
        _ => world.order(draw.one_of(&world.host_ids()), MemberOrder::Lead),
    }
}
