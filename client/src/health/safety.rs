//! Collects all problems of a [`Report`]. Checks for misplaced chunks, blocked drains of disks, incomplete counts and
//! Raft groups that the installation refuses to admit.

use common::human;

use super::{Health, Problem};
use crate::erasure::ErasureStatus;
use crate::names::{ClusterState, Report, Safety};

impl Report {
    /// Returns all problems with their fixes.
    pub fn problems(&self) -> Vec<Problem> {
        let mut found = super::problems(self);
        for cluster in self.clusters_outside_outages() {
            check(cluster, &self.safety_of(&cluster.name), &mut found);
        }
        super::losses::check(self, &mut found);
        if let Some(status) = &self.replication {
            super::replication::check(status, &mut found);
        }
        super::voters::check(self, &mut found);
        self.stores.iter().for_each(|store| super::stores::check(store, &mut found));
        self.tiers.iter().for_each(|tier| super::tiers::check(tier, &mut found));
        found.extend(self.stuck_folds.iter().map(super::folds::problem));
        found.extend(self.webhooks.iter().flat_map(|webhook| webhook.problems()));
        found.extend(self.refused_writes.iter().map(super::space::refused_writes));
        for text in self.erasure.iter().filter_map(ErasureStatus::describe_hold) {
            // The chunks keep their replicas or fragments, so no guarantee is at risk.
            let fix = "conversion continues once the cause is removed: see `dbfs erasure status`";
            found.push(Problem::new(Health::Healthy, text, fix));
        }
        for server in &self.full_servers {
            let text = format!("the metadata disk of {server} is nearly full, and the server stops once it is full");
            found.push(Problem::new(Health::Degraded, text, super::FREE_METADATA));
        }
        if let Some(problem) = self.backup.as_ref().and_then(|backup| backup.problem.as_deref()) {
            let fix = "free some space there, or set `supernode.backup.directory` to a directory on another disk";
            found.push(Problem::new(
                Health::Healthy,
                format!("the latest scheduled backup has failed: {problem}"),
                fix,
            ));
        }
        if let Some(key) = self.backup.as_ref().and_then(|backup| backup.key_without_backup.as_deref()) {
            // The servers work, and a rolling restart waits for a healthy installation between its steps.
            let fix = "run `dbfs backup create`, and keep the earlier keys until it has succeeded";
            found.push(Problem::new(Health::Healthy, crate::backup::describe_key_without_backup(key), fix));
        }
        super::links::check(self, &mut found);
        super::gateways::check(&self.gateways, &mut found);
        let remedy = "see \"Group founded twice\" in docs/operate/recovery.md";
        found.extend(
            self.group_conflicts
                .iter()
                .map(|text| Problem::new(Health::Degraded, text.replace(char::is_control, " "), remedy)),
        );
        super::machines::check(self, &mut found);
        super::sites::check(self, &mut found);
        super::machines::check_settings(self, &mut found);
        found
    }

    /// Returns the overall health and all problems.
    pub fn assess(&self) -> (Health, Vec<String>) {
        super::summarize(self.problems())
    }
}

fn check(cluster: &ClusterState, safety: &Safety, found: &mut Vec<Problem>) {
    let name = &cluster.name;
    if safety.automatic_durability {
        // A small cluster needs no attention. Its fault tolerance is reported separately.
        found.retain(|problem| *problem != super::reduced_durability(cluster));
        // Such a cluster began on one machine, which may still hold all copies of some chunks.
        if cluster.misplaced_chunks.is_none() && cluster.chunks > 0 {
            let text = format!("cluster {name} is checking whether its copies are spread over the machines");
            found.push(Problem::new(Health::Degraded, text, "wait: this follows each election and change of nodes"));
        }
    }
    if !cluster.unreadable_unknown_because.is_empty() {
        let reason = &cluster.unreadable_unknown_because;
        let text = format!("the number of unreadable files in cluster {name} is not known yet: {reason}");
        // This is normal for a few seconds after a restart or an election. Other causes are reported as separate
        // problems.
        found.push(Problem::new(Health::Healthy, text, "check again in a minute"));
    }
    if let Some(count @ 1..) = cluster.misplaced_chunks {
        let (chunks, are) = (human::count(count, "chunk"), if count == 1 { "is" } else { "are" });
        let progress = match safety.misplaced_held_because.as_str() {
            "" => String::new(),
            reason => format!("; they cannot move, because {reason}"),
        };
        found.push(Problem::new(
            Health::Degraded,
            format!("{chunks} of cluster {name} {are} misplaced: copies share a host or a zone{progress}"),
            "wait for the copies to move; if they do not, add space in the other zone or host, and run `dbfs heal start` and \
             `dbfs rebalance start`",
        ));
    }
    for ((id, path), reason) in &safety.blocked_disk_drains {
        let node = cluster.nodes.iter().find(|node| node.member.node == *id);
        let node = node.map_or_else(|| id.to_string(), |node| node.member.name.clone());
        found.push(Problem::new(
            Health::Degraded,
            format!("the drain of disk {path} of node {node} is blocked: {reason}"),
            "remove the cause, or cancel the drain with `dbfs node undrain --disk`",
        ));
    }
}

#[cfg(test)]
mod tests {
    use common::ids::NodeId;

    use super::super::fixture::installation;
    use super::*;

    fn assess(change: impl FnOnce(&mut ClusterState), safety: Safety) -> (Health, String) {
        let mut report = installation();
        change(&mut report.clusters[0]);
        report.safety.insert("alpha".to_owned(), safety);
        let (health, problems) = report.assess();
        (health, problems.join("\n"))
    }

    #[test]
    fn misplaced_chunks_degrade_the_health() {
        for misplaced_chunks in [None, Some(0)] {
            let found = assess(|cluster| cluster.misplaced_chunks = misplaced_chunks, Safety::default());
            assert_eq!(found, (Health::Healthy, String::new()));
        }
        let safety = Safety { misplaced_held_because: "rebalancing is paused".to_owned(), ..Safety::default() };
        let (health, text) = assess(|cluster| cluster.misplaced_chunks = Some(2), safety);
        assert_eq!(health, Health::Degraded);
        assert!(text.starts_with("2 chunks of cluster alpha are misplaced") && text.ends_with("is paused"), "{text}");
    }

    #[test]
    fn incomplete_counts_and_blocked_drains_are_listed() {
        let safety = Safety {
            blocked_disk_drains: [((NodeId::new(2), "/disks/1".to_owned()), "no space".to_owned())].into(),
            ..Safety::default()
        };
        let (_, text) = assess(|cluster| cluster.unreadable_unknown_because = "node alpha-1 is silent".into(), safety);
        assert!(text.contains("is not known yet: node alpha-1 is silent"), "{text}");
        assert!(text.ends_with("the drain of disk /disks/1 of node alpha-2 is blocked: no space"), "{text}");
    }

    #[test]
    fn paused_scrubbing_degrades_the_health() {
        let mut paused = installation();
        paused.clusters[0].scrub_paused = true;
        assert_eq!(paused.assess().0, Health::Degraded);
    }
}
