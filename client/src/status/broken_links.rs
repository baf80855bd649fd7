//! The broken links in a status, and the checks that only the asking client can make.
//!
//! The servers cannot tell an isolated member from one that is down. The client tries to reach such a member, and
//! reports its links only if it answers. `health/links.rs` writes the sentences.

use std::collections::BTreeSet;
use std::time::Duration;

use common::tls::Role;
use futures::future::{BoxFuture, join_all};
use proto::names::v1 as wire;
use proto::server::v1::InspectRequest;
use serde::Serialize;

use super::servers::{REPORT_AGE_MAX, members};
use crate::client::Client;
use crate::model::Installation;

/// How long a status waits for a member that may be down.
const ANSWER_MAX: Duration = Duration::from_millis(1500);
/// The number of such members that one status tries to reach.
const CHECKS_MAX: usize = 32;
/// A server that the leader of the supernodes has heard within this time counts as running.
const SILENCE_MAX: Duration = Duration::from_millis(1500);

/// One direction in which connections to a running server fail.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[non_exhaustive]
pub struct BrokenLink {
    /// The name of the process that cannot connect; `client` for the caller itself.
    pub from: String,
    /// The kind of that process.
    pub from_kind: ProcessKind,
    /// Its cluster, if it is a node.
    pub from_cluster: Option<String>,
    /// The name of the server that cannot be reached.
    pub to: String,
    /// The kind of that server.
    pub to_kind: ProcessKind,
    /// Its cluster, if it is a node.
    pub to_cluster: Option<String>,
    /// The `host:port` at which it cannot be reached.
    pub address: String,
    /// The purpose of that port.
    pub port: LinkPort,
}

/// The kind of process at one end of a link.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProcessKind {
    /// A member of the names group.
    Supernode,
    /// A member of a cluster.
    Node,
    /// An HTTP gateway.
    Gateway,
    /// The process that asks for the status.
    Client,
    /// A kind of server that this build does not know.
    Unknown,
}

/// One of the ports of a server.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum LinkPort {
    /// Carries Raft messages and calls.
    Control,
    /// Carries chunks.
    Data,
}

impl ProcessKind {
    /// Names a process of this kind in a sentence.
    pub(crate) fn describe(self, name: &str, cluster: Option<&str>) -> String {
        match self {
            Self::Supernode => format!("supernode {name}"),
            Self::Node => format!("node {name} of cluster {}", cluster.unwrap_or_default()),
            Self::Gateway => format!("gateway {name}"),
            Self::Client => "this client".to_owned(),
            Self::Unknown => format!("server {name}"),
        }
    }

    fn of(end: &wire::LinkEnd) -> Self {
        match end.kind() {
            wire::ServerKind::Supernode => Self::Supernode,
            wire::ServerKind::Node => Self::Node,
            wire::ServerKind::Gateway => Self::Gateway,
            wire::ServerKind::Unspecified => Self::Unknown,
        }
    }
}

/// The links to servers that are known to run, sorted and without duplicates.
pub(super) fn confirmed(reply: &wire::StatusReply) -> Vec<BrokenLink> {
    let links = reply.broken_links.iter().filter(|link| !link.unconfirmed).filter_map(|link| {
        let from = link.from.as_ref()?;
        let to = link.to.as_ref()?;
        Some(BrokenLink {
            from: from.name.clone(),
            from_kind: ProcessKind::of(from),
            from_cluster: cluster_of(from),
            to: to.name.clone(),
            to_kind: ProcessKind::of(to),
            to_cluster: cluster_of(to),
            address: link.address.clone(),
            port: if link.is_data { LinkPort::Data } else { LinkPort::Control },
        })
    });
    BTreeSet::from_iter(links).into_iter().collect()
}

fn cluster_of(end: &wire::LinkEnd) -> Option<String> {
    (end.kind() == wire::ServerKind::Node).then(|| end.cluster.clone())
}

/// Describes the servers that have a fault.
pub(super) fn servers_with(reply: &wire::StatusReply, has_fault: fn(&wire::GroupMember) -> bool) -> Vec<String> {
    let supernodes = reply.names.iter().flat_map(|names| &names.members).filter(|member| has_fault(member));
    let mut found = Vec::from_iter(supernodes.map(|member| ProcessKind::Supernode.describe(&member.name, None)));
    for cluster in &reply.clusters {
        if cluster.report_age_millis.is_some_and(|age| Duration::from_millis(age) <= REPORT_AGE_MAX) {
            let nodes = cluster.nodes.iter().flat_map(|node| &node.member).filter(|member| has_fault(member));
            found.extend(nodes.map(|member| ProcessKind::Node.describe(&member.name, Some(&cluster.name))));
        }
    }
    found
}

/// The members of the group that `end` belongs to.
fn group_of<'a>(reply: &'a wire::StatusReply, end: &wire::LinkEnd) -> Vec<&'a wire::GroupMember> {
    if end.kind() == wire::ServerKind::Supernode {
        return reply.names.iter().flat_map(|names| &names.members).collect();
    }
    let cluster = reply.clusters.iter().filter(|cluster| cluster.name == end.cluster);
    cluster.flat_map(|cluster| &cluster.nodes).flat_map(|node| &node.member).collect()
}

impl Client {
    /// Returns the broken links from this client to the servers that it calls: the running supernodes, and the leaders
    /// of the clusters. Takes at most 2 seconds.
    pub async fn find_own_broken_links(&self, installation: &Installation) -> Vec<BrokenLink> {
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
            checks.push(async move { (!self.0.reaches(&role, &link.address).await).then_some(link) });
        }
        join_all(checks).await.into_iter().flatten().collect()
    }

    /// Confirms the links to each member that answers this client, and adds the links that such a member reports.
    pub(super) fn confirm_links<'a>(&'a self, reply: &'a mut wire::StatusReply) -> BoxFuture<'a, ()> {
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
    async fn inspect_target(&self, reply: &wire::StatusReply, link: &wire::BrokenLink) -> Option<RunningTarget> {
        let target = link.to.as_ref()?;
        let role = cluster_of(target).map_or(Role::Supernode, Role::Chunkserver);
        let answer = self.0.ask_server(role, &link.address, ANSWER_MAX, InspectRequest {}).await?;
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
