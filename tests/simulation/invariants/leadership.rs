//! A term has at most one leader, and a later term has a higher epoch.

use std::collections::BTreeMap;

use common::ids::Epoch;

use crate::faults::Environment;
use crate::host::{HostId, Hosts};

/// The leader and the latest epoch of each term in which an epoch was in force.
#[derive(Default)]
pub struct Leaderships(BTreeMap<u64, (HostId, Epoch)>);

impl Leaderships {
    pub fn check(&mut self, hosts: &Hosts, environment: &Environment) {
        for (&id, host) in hosts {
            let Some((epoch, term)) = host.group().and_then(|group| Some((group.epoch()?, group.status().term))) else {
                continue;
            };
            match self.0.insert(term, (id, epoch)) {
                Some((other, _)) => assert_eq!(other, id, "term {term} has two leaders"),
                None => {
                    environment.count("leaders elected");
                    assert!(self.0.values().is_sorted_by(|a, b| a.1 < b.1), "epochs are out of order: {:?}", self.0);
                }
            }
        }
    }
}
