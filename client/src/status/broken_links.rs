//! The checks of links that only the asking client can make.
//!
//! The servers cannot tell an isolated member from one that is down. The client tries to reach such a member, and
//! reports its links only if it answers.

use std::collections::BTreeSet;
use std::time::Duration;

use common::tls::Role;
use futures::future::{BoxFuture, join_all};
use proto::names::v1 as wire;
use proto::server::v1::InspectRequest;

use super::links::{BrokenLink, LinkPort, ProcessKind, cluster_of};
use super::report::Report;
use super::servers::members;
use crate::handles::Monitoring;

/// How long a status waits for a member that may be down.
const ANSWER_MAX: Duration = Duration::from_millis(1500);
/// The number of such members that one status tries to reach.
const CHECKS_MAX: usize = 32;
/// A server that the leader of the supernodes has heard within this time counts as running.
const SILENCE_MAX: Duration = Duration::from_millis(1500);

/// The members of the group that `end` belongs to.
fn group_of<'a>(reply: &'a wire::StatusReply, end: &wire::LinkEnd) -> Vec<&'a wire::GroupMember> {
    if end.kind() == wire::ServerKind::Supernode {
        return reply.names.iter().flat_map(|names| &names.members).collect();
    }
    let cluster = reply.clusters.iter().filter(|cluster| cluster.name == end.cluster);
    cluster.flat_map(|cluster| &cluster.nodes).flat_map(|node| &node.member).collect()
}

impl<'a> Monitoring<'a> {
    /// Returns the broken links from this client to the servers that it calls: the running supernodes, and the leaders
    /// of the clusters. Takes at most 2 seconds.
    pub async fn find_own_broken_links(self, installation: &Report) -> Vec<BrokenLink> {
        let is_recent = |age: Option<Duration>| age.is_some_and(|age| age <= SILENCE_MAX);
        let reporting = installation.clusters.iter().filter(|it| is_recent(it.report_age));
        let leaders = Vec::from_iter(reporting.filter_map(|cluster| cluster.leader_control.as_ref()));
        let mut checks = Vec::new();
        for (member, role) in members(installation) {
            let (to_kind, to_cluster) = match &role {
                Role::Supernode if member.lag_entries.is_some() && is_recent(member.silent_for) => {
                    (ProcessKind::Supernode, None)
                }
                Role::Chunkserver(name) if leaders.contains(&&member.control) => {
                    (ProcessKind::Node, Some(name.clone()))
                }
                _ => continue,
            };
            let link = BrokenLink {
                from: "client".to_owned(),
                from_kind: ProcessKind::Client,
                from_cluster: None,
                to: member.name.clone(),
                to_kind,
                to_cluster,
                address: member.control.clone(),
                port: LinkPort::Control,
            };
            checks.push(async move { (!self.0.0.reaches(&role, &link.address).await).then_some(link) });
        }
        join_all(checks).await.into_iter().flatten().collect()
    }

    /// Confirms the links to each member that answers this client, and adds the links that such a member reports.
    pub(super) fn confirm_links(self, reply: &'a mut wire::StatusReply) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut doubtful = BTreeSet::new();
            let mut checks = Vec::new();
            for link in &reply.broken_links {
                if link.unconfirmed && doubtful.insert(link.address.clone()) && checks.len() < CHECKS_MAX {
                    checks.push(self.inspect_target(reply, link));
                }
            }
            for target in join_all(checks).await.into_iter().flatten() {
                doubtful.remove(&target.address);
                reply.broken_links.extend(target.links);
            }
            for link in &mut reply.broken_links {
                link.unconfirmed &= doubtful.contains(&link.address);
            }
        })
    }

    /// `None` unless the member that `link` leads to answers.
    async fn inspect_target(self, reply: &wire::StatusReply, link: &wire::BrokenLink) -> Option<RunningTarget> {
        let target = link.to.as_ref()?;
        let role = cluster_of(target).map_or(Role::Supernode, Role::Chunkserver);
        let answer = self.0.0.ask_server(role, &link.address, ANSWER_MAX, InspectRequest {}).await?;
        let group = group_of(reply, target);
        // Another process may have taken over the address.
        group.iter().find(|member| member.node_id == answer.node_id && member.name == target.name)?;
        let unreachable = group.iter().filter(|member| {
            answer.unreachable_members.contains(&member.node_id)
                && !matches!(member.state(), wire::MemberState::Silent | wire::MemberState::SetAside)
        });
        let links = unreachable.map(|member| wire::BrokenLink {
            from: Some(target.clone()),
            to: Some(wire::LinkEnd { name: member.name.clone(), ..target.clone() }),
            address: member.control.clone(),
            is_data: false,
            unconfirmed: true,
        });
        Some(RunningTarget { address: link.address.clone(), links: links.collect() })
    }
}

/// A member that its group cannot reach, with the links that are broken from its own side.
struct RunningTarget {
    address: String,
    links: Vec<wire::BrokenLink>,
}
