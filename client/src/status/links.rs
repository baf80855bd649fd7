//! The broken links in a status, and the servers with a faulty metadata disk. `health/links.rs` writes the sentences.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::names::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::model::REPORT_AGE_MAX;

/// One direction in which connections to a running server fail.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct BrokenLink {
    /// The name of the process that cannot connect; `client` for the caller itself.
    pub from: String,
    /// `supernode`, `node`, `gateway` or `client`.
    #[schema(value_type = String)]
    pub from_kind: ProcessKind,
    /// Its cluster. Null unless it is a node.
    pub from_cluster: Option<String>,
    /// The name of the server that cannot be reached.
    pub to: String,
    /// `supernode` or `node`.
    #[schema(value_type = String)]
    pub to_kind: ProcessKind,
    /// Its cluster. Null unless it is a node.
    pub to_cluster: Option<String>,
    /// The `host:port` at which it cannot be reached.
    pub address: String,
    /// `control` or `data`.
    #[schema(value_type = String)]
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

pub(super) fn cluster_of(end: &wire::LinkEnd) -> Option<String> {
    (end.kind() == wire::ServerKind::Node).then(|| end.cluster.clone())
}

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
