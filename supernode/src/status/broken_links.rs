//! Turns the reports of groups, nodes, stores and gateways into one list of broken links (P16).
//!
//! Invariant: a server that is down is not a broken link. A link to a server that shows no sign of life is marked as
//! unconfirmed. The metric skips it, and a client shows it only if it reaches that server itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::names::v1::{
    BrokenLink, ClusterStatus, GroupMember, GroupStatus, LinkEnd, MemberState, ServerKind, VotePolicy,
};

use crate::context::Context;
use crate::context::memory::cluster_reports::REPORT_AGE_MAX;

const LINKS_MAX: usize = 1024;
/// A member that has answered its leader within this time runs. Its peers take longer than this to report it.
const SILENCE_MILLIS_MAX: u64 = 2000;

/// All broken links that this supernode knows. Only administrators may learn that stores exist (P9).
pub(crate) fn collect(context: &Context, names: &GroupStatus, sees_stores: bool) -> Vec<BrokenLink> {
    let mut links = Group::of_supernodes(names).control_links(&[]);
    // A deposed leader still holds the reports of its epoch.
    if context.group.epoch().is_some() {
        links.extend(context.caller_links.lasting());
        links.extend(recent_reports(context).iter().flat_map(|cluster| of_cluster(cluster, sees_stores)));
    }
    links.sort_by_key(|link| link.unconfirmed);
    links.truncate(LINKS_MAX);
    links
}

pub(crate) fn recent_reports(context: &Context) -> Vec<Arc<ClusterStatus>> {
    let reports = context.reports.all(context.policy()).into_values();
    reports.filter(|report| report.age <= REPORT_AGE_MAX).map(|report| report.status).collect()
}

pub(crate) fn leader_of(cluster: &ClusterStatus) -> Option<&GroupMember> {
    Group::of_cluster(cluster).members.get(&cluster.leader_node_id?).copied()
}

/// The broken links from gateways and from the leaders of clusters to servers that run.
pub(crate) fn of_callers(
    names: &GroupStatus,
    clusters: &[Arc<ClusterStatus>],
    gateways: &BTreeMap<String, Vec<String>>,
) -> Vec<BrokenLink> {
    let mut groups = vec![Group::of_supernodes(names)];
    let mut callers = Vec::new();
    for cluster in clusters {
        let group = Group::of_cluster(cluster);
        callers.extend(leader_of(cluster).map(|leader| (group.end(leader), &cluster.unreachable_supernodes)));
        groups.push(group);
    }
    for (name, addresses) in gateways {
        let end = LinkEnd { kind: ServerKind::Gateway.into(), name: name.clone(), cluster: String::new() };
        callers.push((end, addresses));
    }
    let mut links = Vec::new();
    for (from, addresses) in callers {
        for group in &groups {
            let targets = group.members.values().filter(|to| is_running(to) && addresses.contains(&to.control));
            links.extend(targets.map(|to| group.link(from.clone(), to)).take(LINKS_MAX - links.len()));
        }
    }
    links
}

fn of_cluster(cluster: &ClusterStatus, sees_stores: bool) -> Vec<BrokenLink> {
    let group = Group::of_cluster(cluster);
    let shards = cluster.stores.iter().filter(|_| sees_stores).flat_map(|store| &store.shards);
    let replicas = shards.flat_map(|shard| &shard.replicas);
    let of_stores = replicas.flat_map(|from| from.unreachable_nodes.iter().map(|to| (from.node_id, *to)));
    let mut links = group.control_links(&Vec::from_iter(of_stores));
    for node in &cluster.nodes {
        let Some(from) = &node.member else { continue };
        let targets = node.unreachable_data_nodes.iter().filter_map(|id| group.members.get(id));
        // The cluster reports data links only between nodes that run.
        links.extend(targets.take(LINKS_MAX - links.len()).map(|to| BrokenLink {
            address: to.data.clone(),
            is_data: true,
            unconfirmed: false,
            ..group.link(group.end(from), to)
        }));
    }
    links
}

fn is_running(member: &GroupMember) -> bool {
    // A new leader counts silence from its election, and learns the lag from the first answer.
    let has_answered = member.lag_entries.is_some();
    member.calls_leader || (has_answered && member.silent_millis.is_some_and(|silence| silence < SILENCE_MILLIS_MAX))
}

/// The supernodes, or the nodes of one cluster.
struct Group<'a> {
    cluster: Option<&'a str>,
    leader: Option<u64>,
    members: BTreeMap<u64, &'a GroupMember>,
}

impl<'a> Group<'a> {
    fn of_supernodes(names: &'a GroupStatus) -> Self {
        let members = names.members.iter().map(|member| (member.node_id, member)).collect();
        Self { cluster: None, leader: names.leader_node_id, members }
    }

    fn of_cluster(cluster: &'a ClusterStatus) -> Self {
        let members = cluster.nodes.iter().flat_map(|node| &node.member).map(|it| (it.node_id, it)).collect();
        Self { cluster: Some(&cluster.name), leader: cluster.leader_node_id, members }
    }

    /// The links that the members report, and those between the pairs of ids in `more`.
    fn control_links(&self, more: &[(u64, u64)]) -> Vec<BrokenLink> {
        let mut pairs = more.to_vec();
        for member in self.members.values() {
            pairs.extend(member.unreachable_members.iter().map(|to| (member.node_id, *to)));
            // Members probe only the voters. For the others, the leader's replication is the probe.
            if !member.voter && !member.disk_stalled && member.state() == MemberState::Silent {
                pairs.extend(self.leader.map(|leader| (leader, member.node_id)));
            }
        }
        pairs.sort_unstable();
        pairs.dedup();
        let ends = pairs.iter().filter_map(|(from, to)| self.members.get(from).zip(self.members.get(to)));
        let relevant = ends.take(LINKS_MAX).filter(|(_, to)| is_running(to) || self.should_run(to));
        relevant.map(|(from, to)| self.link(self.end(from), to)).collect()
    }

    /// False if the member was drained, or if another member has taken over its address.
    fn should_run(&self, member: &GroupMember) -> bool {
        matches!(member.vote_policy(), VotePolicy::Automatic | VotePolicy::Preferred)
            && !self.members.values().any(|other| other.control == member.control && is_running(other))
    }

    fn link(&self, from: LinkEnd, to: &GroupMember) -> BrokenLink {
        BrokenLink {
            from: Some(from),
            to: Some(self.end(to)),
            address: to.control.clone(),
            is_data: false,
            unconfirmed: !is_running(to),
        }
    }

    fn end(&self, member: &GroupMember) -> LinkEnd {
        let kind = if self.cluster.is_some() { ServerKind::Node } else { ServerKind::Supernode };
        LinkEnd { kind: kind.into(), name: member.name.clone(), cluster: self.cluster.unwrap_or_default().to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use proto::kv::v1::{ReplicaStatus, ShardStatus, StoreStatus};
    use proto::names::v1::NodeStatus;

    use super::*;

    fn members(prefix: &str) -> [GroupMember; 3] {
        [1, 2, 3].map(|node_id| GroupMember {
            node_id,
            name: format!("{prefix}{node_id}"),
            control: format!("{prefix}{node_id}:1"),
            data: format!("{prefix}{node_id}:2"),
            voter: true,
            silent_millis: Some(0),
            lag_entries: Some(0),
            ..GroupMember::default()
        })
    }

    fn cluster(members: &[GroupMember]) -> ClusterStatus {
        let nodes = members.iter().map(|member| NodeStatus { member: Some(member.clone()), ..NodeStatus::default() });
        ClusterStatus { leader_node_id: Some(1), nodes: nodes.collect(), ..ClusterStatus::default() }
    }

    /// A question mark means unconfirmed.
    fn describe(links: Vec<BrokenLink>) -> Vec<String> {
        let mark = |link: &BrokenLink| if link.unconfirmed { "?" } else { "" };
        links
            .iter()
            .map(|link| format!("{}>{}{}", link.from.as_ref().unwrap().name, link.address, mark(link)))
            .collect()
    }

    #[test]
    fn link_is_confirmed_only_if_its_target_runs() {
        let links = |change: fn(&mut GroupMember)| {
            let mut members = members("a");
            members[1].unreachable_members = vec![3, 99];
            members[2].silent_millis = Some(9000);
            members[2].set_state(MemberState::Silent);
            change(&mut members[2]);
            describe(of_cluster(&cluster(&members), true))
        };
        assert_eq!(links(|_| {}), ["a2>a3:1?"]);
        assert_eq!(links(|to| to.calls_leader = true), ["a2>a3:1"]);
        assert_eq!(links(|to| to.silent_millis = Some(100)), ["a2>a3:1"]);
        assert_eq!(links(|to| (to.silent_millis, to.lag_entries) = (Some(100), None)), ["a2>a3:1?"]);
        assert_eq!(links(|to| to.voter = false), ["a1>a3:1?", "a2>a3:1?"]);
        assert!(links(|to| to.set_vote_policy(VotePolicy::Excluded)).is_empty());
        assert!(links(|to| to.control = "a1:1".to_owned()).is_empty());
    }

    #[test]
    fn links_of_stores_are_merged_and_shown_only_to_administrators() {
        let mut cluster = cluster(&members("a"));
        let replica = ReplicaStatus { node_id: 2, unreachable_nodes: vec![3], ..ReplicaStatus::default() };
        let shards = vec![ShardStatus { replicas: vec![replica], ..ShardStatus::default() }; 2];
        cluster.stores = vec![StoreStatus { shards, ..StoreStatus::default() }];
        cluster.nodes[0].unreachable_data_nodes = vec![2];
        assert_eq!(describe(of_cluster(&cluster, true)), ["a2>a3:1", "a1>a2:2"]);
        assert_eq!(describe(of_cluster(&cluster, false)), ["a1>a2:2"]);
    }

    #[test]
    fn callers_have_broken_links_only_to_running_members() {
        let mut names = GroupStatus { members: members("s").into(), ..GroupStatus::default() };
        names.members[2].silent_millis = Some(9000);
        let unreachable_supernodes = ["s2:1", "s3:1", "seed:1"].map(str::to_owned).into();
        let cluster = Arc::new(ClusterStatus { unreachable_supernodes, ..cluster(&members("a")) });
        let gateways = BTreeMap::from([("g".to_owned(), ["s1:1", "s3:1", "a1:1"].map(str::to_owned).into())]);
        assert_eq!(describe(of_callers(&names, &[cluster], &gateways)), ["a1>s2:1", "g>s1:1", "g>a1:1"]);
    }
}
