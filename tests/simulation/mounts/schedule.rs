//! Draws the faults of a run, one at a time.

use std::time::Duration;

use super::supernodes::LEASE;
use super::world::{MACHINES, World};
use crate::faults::Fault;

const FIRST_CALM: Duration = Duration::from_secs(8);
const CALM_MAX: Duration = Duration::from_secs(4);
const FAULTS: usize = 4;
/// Long enough for an election.
const LEADER_FAULT: Duration = Duration::from_secs(4);

pub fn run(world: &mut World) {
    let environment = world.site.environment.clone();
    world.run_for(FIRST_CALM);
    for _ in 0..FAULTS {
        let machine = environment.one_of(&MACHINES);
        // Most silences outlast the mount's delegations and locks.
        let silence =
            if environment.chance(75) { LEASE + environment.up_to(LEASE / 2) } else { environment.up_to(LEASE) };
        match environment.random.below(8) {
            0..3 => {
                environment.count("mounts paused");
                world.run_with_fault(machine, Fault::Paused, silence);
            }
            3 | 4 => {
                environment.count("mounts cut off");
                world.run_with_fault(machine, Fault::Isolated, silence);
            }
            5 => {
                environment.count("mounts killed");
                world.restart(machine);
            }
            _ => {
                let leader = world.leader();
                let fault = environment.one_of(&[Fault::Paused, Fault::Isolated, Fault::LostReplies]);
                world.run_with_fault(leader, fault, LEADER_FAULT);
                world.run_for(LEADER_FAULT);
                if world.leader() != leader {
                    environment.count("leaders changed");
                }
            }
        }
        world.run_for(environment.up_to(CALM_MAX));
    }
}
