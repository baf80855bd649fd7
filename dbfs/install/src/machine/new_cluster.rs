//! Holds a machine's nodes back until their cluster has registered, except for the one that founds it.
//!
//! Invariant: a name gets one group. Until the cluster has registered, its group is a single node. That node starts
//! only on a check-in that names this machine as the founder, and that began after the node last ran. So if the node
//! finds its disk empty and founds again, the earlier group has neither registered nor another member.

use client::machines::{Membership, ServerRole};
use common::time::Instant;

use super::children::Children;
use super::reconfigure::Contact;
use super::record::{Process, Record};

#[derive(Default)]
pub(super) struct NewCluster {
    /// When the founding node was last seen running.
    ran_at: Option<Instant>,
}

impl NewCluster {
    /// `contact` is the latest check-in, if it has succeeded.
    pub(super) fn may_start(&self, record: &Record, process: &Process, contact: Option<&Contact<'_>>) -> bool {
        if !record.awaits_cluster || process.role != ServerRole::Chunkserver {
            return true;
        }
        let Some(contact) = contact else { return false };
        record.founds_with(process)
            && contact.membership.founder == record.name
            && self.ran_at.is_none_or(|ran_at| ran_at < contact.began)
    }

    /// Call this after every start of processes.
    pub(super) fn observe(&mut self, record: &Record, children: &Children, now: Instant) {
        let runs = |process: &Process| children.running_since(&process.name).is_some();
        if record.of_role(ServerRole::Chunkserver).any(runs) {
            self.ran_at = Some(now);
        }
    }
}

/// Why the nodes of the machine wait, if they do.
pub(super) fn describe_wait(record: &Record, membership: &Membership) -> Option<String> {
    let cluster = &record.cluster;
    let founder = &membership.founder;
    if !record.awaits_cluster {
        None
    } else if *founder == record.name {
        Some(format!("cluster {cluster}, which this machine founds on its first disk, has not registered yet"))
    } else if founder.is_empty() {
        Some(format!("the nodes wait, because cluster {cluster} has no members or was retired"))
    } else {
        Some(format!(
            "the nodes wait until machine {founder} has founded cluster {cluster}; if it never will, run `dbfs node \
             decommission --host {founder} --force`, and another machine takes over"
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_the_founders_first_node_starts_and_each_start_needs_a_later_check_in() {
        let node = |slot| Process { name: format!("n{slot}"), role: ServerRole::Chunkserver, slot, disk: Some(slot) };
        let mut record = Record::new();
        record.name = "m".to_owned();
        record.awaits_cluster = true;
        record.processes = vec![node(0), node(1)];
        let ran_at = Instant::default() + Duration::from_secs(1);
        let gate = NewCluster { ran_at: Some(ran_at) };
        let may_start = |slot, founder: &str, began| {
            let membership = Membership { founder: founder.to_owned(), ..Membership::default() };
            gate.may_start(&record, &node(slot), Some(&Contact { began, membership: &membership }))
        };
        let later = ran_at + Duration::from_secs(1);
        assert!(may_start(0, "m", later));
        assert!(!may_start(1, "m", later) && !may_start(0, "other", later) && !may_start(0, "m", ran_at));
        assert!(!gate.may_start(&record, &node(0), None));
    }
}
