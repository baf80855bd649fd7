//! Metrics for this process's Raft member and, while it is the leader, for the other members.

use std::collections::BTreeMap;

use consensus::{Condition, Group, GroupStatus, Machine};
use prometheus::Registry;
use server::metrics::{MetricTable, ReadCounter, ReadGauge, Usage, register_queue};

server::metrics! {
    /// Raft groups: the supernodes, and the voters of each cluster
    pub struct RaftMetrics {
        /// 1 while the process leads its group and a majority responds.
        leads: ReadGauge = "dbfs_raft_leads",
        /// The Raft term that the process is in.
        term: ReadGauge = "dbfs_raft_term",
        /// Times that the process became leader.
        leaderships: ReadCounter = "dbfs_raft_leaderships_total",
        /// Time that the process adds to its election timeouts, because it or a majority of its group is slow.
        delay_allowance: ReadGauge = "dbfs_raft_delay_allowance_seconds",
        /// Log entries that are not known to be committed.
        commit_lag: ReadGauge = "dbfs_raft_commit_lag_entries",
        /// Committed log entries that the process has not applied.
        apply_lag: ReadGauge = "dbfs_raft_apply_lag_entries",
        /// Bytes appended to the Raft log.
        log_bytes: ReadCounter = "dbfs_raft_log_bytes_total",
        /// Length of the write-ahead log of the group's tables.
        wal_bytes: ReadGauge = "dbfs_raft_wal_bytes",
        /// Times that queries were paused so that the write-ahead log of the group's tables could be reset.
        reads_held: ReadCounter = "dbfs_raft_reads_held_total",
        /// Writes of the Raft log, each with an fsync.
        fsyncs: ReadCounter = "dbfs_raft_fsyncs_total",
        /// Total time spent in writes of the Raft log.
        fsync_seconds: ReadCounter = "dbfs_raft_fsync_seconds_total",
        /// Snapshots that other members received from the process.
        snapshots_sent: ReadCounter = "dbfs_raft_snapshots_sent_total",
        /// Snapshots that replaced the state of the process.
        snapshots_installed: ReadCounter = "dbfs_raft_snapshots_installed_total",
        /// Comparisons of all tables of the members that the process has finished as the leader.
        comparisons: ReadCounter = "dbfs_raft_comparisons_total",
        /// Free space on the disk of the Raft log.
        free_bytes: ReadGauge = "dbfs_raft_free_bytes",
        /// Free space below which the group refuses commands that add data.
        reserve_bytes: ReadGauge = "dbfs_raft_reserve_bytes",
        /// Reported by the leader for each voter: 1 if it responds, otherwise 0.
        voter_reached: ReadGauge = "dbfs_raft_voter_reached" ["node"],
        /// Reported by the leader for each member: time since its last response.
        member_silent: ReadGauge = "dbfs_raft_member_silent_seconds" ["node"],
        /// Reported by the leader for each member: log entries that it is missing.
        member_lag: ReadGauge = "dbfs_raft_member_lag_entries" ["node"],
        /// The group's active feature level. Once all members are upgraded, it rises to the level that they support.
        level: ReadGauge = "dbfs_raft_feature_level",
        /// The highest feature level that this build supports.
        level_known: ReadGauge = "dbfs_raft_feature_level_known",
    }
}

/// Returns the metric label of each member, by id. If members share a name, the id is appended, because no two series
/// may have the same labels. This happens when a node loses its disks and rejoins while its former identity is still a
/// member.
pub fn member_names(members: impl Iterator<Item = (u64, String)>) -> BTreeMap<u64, String> {
    let all: BTreeMap<u64, String> = members.collect();
    let is_shared = |name: &String| all.values().filter(|other| *other == name).count() > 1;
    let label =
        |(id, name): (&u64, &String)| (*id, if is_shared(name) { format!("{name}/{id}") } else { name.clone() });
    all.iter().map(label).collect()
}

/// Registers the metrics of this process's member of `group`.
pub(crate) fn register_group<M: Machine>(registry: &Registry, group: &Group<M>) -> Result<(), prometheus::Error> {
    let waiting = group.clone();
    register_queue(registry, "proposals", move || {
        let (used, limit) = waiting.figures().proposals;
        Usage { used, limit }
    })?;
    let group = group.clone();
    RaftMetrics::read_with(registry, &[], move |metrics| {
        let (status, figures) = (group.status(), group.figures());
        metrics.leads.set([], f64::from(u8::from(status.epoch.is_some())));
        metrics.term.set([], status.term as f64);
        metrics.level.set([], f64::from(status.level.get()));
        if let Some(own) = status.member(status.node_id) {
            metrics.level_known.set([], f64::from(own.level.get()));
        }
        metrics.wal_bytes.set([], status.wal_bytes as f64);
        metrics.reads_held.set([], status.reads_held as f64);
        metrics.delay_allowance.set([], group.delay_allowance().as_secs_f64());
        metrics.leaderships.set([], figures.leaderships as f64);
        metrics.commit_lag.set([], figures.commit_lag_entries as f64);
        metrics.apply_lag.set([], figures.apply_lag_entries as f64);
        metrics.log_bytes.set([], figures.log_bytes as f64);
        metrics.fsyncs.set([], figures.fsyncs as f64);
        metrics.fsync_seconds.set([], figures.fsync_time.as_secs_f64());
        metrics.snapshots_sent.set([], figures.snapshots_sent as f64);
        metrics.snapshots_installed.set([], figures.snapshots_installed as f64);
        metrics.comparisons.set([], figures.comparisons as f64);
        if let Some((free, reserve)) = figures.space {
            metrics.free_bytes.set([], free as f64);
            metrics.reserve_bytes.set([], reserve as f64);
        }
        if status.epoch.is_some() {
            set_member_metrics(metrics, &group, &status);
        }
    })
}

fn set_member_metrics<M: Machine>(metrics: &RaftMetrics, group: &Group<M>, status: &GroupStatus) {
    let names = member_names(status.members.iter().map(|member| (member.node_id.get(), member.name.clone())));
    for (node, reach) in group.reach() {
        let (Some(member), Some(name)) = (status.member(node), names.get(&node.get())) else { continue };
        let name = [name.as_str()];
        if member.voter {
            let is_reached = matches!(reach.condition, Condition::UpToDate | Condition::CatchingUp);
            metrics.voter_reached.set(name, f64::from(u8::from(is_reached)));
        }
        metrics.member_silent.set(name, reach.silent_for.as_secs_f64());
        if let Some(lag) = reach.lag_entries {
            metrics.member_lag.set(name, lag as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_with_the_same_name_get_distinct_labels() {
        let members = [(1, "a"), (2, "b"), (7, "a")].map(|(id, name)| (id, name.to_owned()));
        let names = member_names(members.into_iter()).into_values().collect::<Vec<_>>();
        assert_eq!(names, ["a/1", "b", "a/7"]);
    }
}
