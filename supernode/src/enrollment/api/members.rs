//! The members of all groups, as the leader sees them.

use std::collections::BTreeMap;

use common::error::Kind;
use common::tls::Authority;
use consensus::Condition;
use proto::error::{ErrorCode, RpcError};
use proto::machines::v1::{Membership, Peer};
use proto::names::v1::{MemberState, NodeState, NodeStatus, ServerKind};
use proto::names_log::v1 as log;
use rusqlite::Connection;

use crate::context::Context;
use crate::enrollment::core::hosts::host_of;
use crate::enrollment::sites;
use crate::enrollment::tables::Machine;
use crate::model::clusters::founding::{self, Founding};
use crate::model::clusters::{cluster, site};

pub(super) struct Members {
    supernodes: Vec<Peer>,
    /// By cluster. Until a cluster reports to this leader, its nodes have only addresses.
    nodes: BTreeMap<String, Vec<Peer>>,
    /// By cluster.
    sites: BTreeMap<String, String>,
    foundings: Vec<Founding>,
    /// The leader is new, and a cluster has not had time to report.
    pub(super) awaits_report: bool,
}

impl Members {
    pub(super) async fn collect(context: &Context) -> Result<Self, RpcError> {
        let epoch = context.require_leader()?;
        let query = |db: &Connection| Ok((cluster::all(db)?, site::all(db)?, founding::all(db)?));
        let (clusters, mut sites, foundings) = context.read_local(query).await?;
        // A machine stores its site in its record, which release 0.4.0 could then not read after a downgrade.
        if !context.is_upgraded() {
            sites.clear();
        }
        let policy = context.policy();
        let silence_max = policy.silence_max;
        let reports = context.reports.all(policy);
        let mut members =
            Self { supernodes: supernodes(context), nodes: BTreeMap::new(), sites, foundings, awaits_report: false };
        for cluster in clusters.into_iter().filter(|cluster| !cluster.retired) {
            let is_recent = context.reports.silence(epoch, cluster.id) <= silence_max;
            let nodes = if let Some(report) = reports.get(&cluster.id) {
                report.status.nodes.iter().filter_map(|node| reported_node(node, is_recent)).collect()
            } else {
                members.awaits_report |= is_recent;
                cluster.members.0.members.into_iter().map(registered_node).collect()
            };
            members.nodes.insert(cluster.name, nodes);
        }
        Ok(members)
    }

    fn all(&self) -> impl Iterator<Item = &Peer> {
        self.supernodes.iter().chain(self.nodes.values().flatten())
    }

    /// The members that do not run on `machine`.
    pub(super) fn outside(&self, machine: &Machine) -> Vec<&Peer> {
        self.all().filter(|peer| peer.host != machine.name).collect()
    }

    /// Fails if a member of `machine` answers at the machine's last reported address. A second server with the
    /// machine's id then has only a copy of its record.
    pub(super) fn check_stopped(&self, machine: &Machine) -> Result<(), RpcError> {
        let address = machine.report().address;
        let is_own = |peer: &Peer| peer.host == machine.name && host_of(&peer.control).as_ref() == Some(&address);
        if self.all().any(|peer| peer.live && is_own(peer)) { Err(still_running(machine)) } else { Ok(()) }
    }

    pub(super) fn membership(&self, machine: &Machine, authority: &Authority) -> Membership {
        let record = &machine.record.0;
        let mut peers = self.supernodes.clone();
        peers.extend(self.nodes.get(&record.cluster).into_iter().flatten().cloned());
        peers.sort_by_key(|peer| !peer.live);
        let founding = self.foundings.iter().find(|founding| founding.name == record.cluster);
        Membership {
            name: machine.name.clone(),
            roles: record.roles.clone(),
            cluster: record.cluster.clone(),
            ca_pem: authority.certificate_pem().to_owned(),
            peers,
            site: sites::of_machine(&self.sites, record).to_owned(),
            awaits_cluster: founding.is_some(),
            founder: founding.map(|founding| founding.founder.clone()).unwrap_or_default(),
            dismissals: record.dismissals,
        }
    }
}

pub(super) fn still_running(machine: &Machine) -> RpcError {
    let name = &machine.name;
    let message = format!("the record of this machine is that of {name}, which runs at {}", machine.report().address);
    RpcError::new(Kind::Conflict, ErrorCode::MachineRunning, message)
        .hint(format!("leave out the disks of {name}; to move that machine here, stop it there first"))
}

fn supernodes(context: &Context) -> Vec<Peer> {
    let reach = context.group.reach();
    let peer = |member: &consensus::Member| Peer {
        role: ServerKind::Supernode.into(),
        name: member.name.clone(),
        host: member.host.clone(),
        control: member.control.clone(),
        data: String::new(),
        live: reach
            .get(&member.node_id)
            .is_some_and(|it| matches!(it.condition, Condition::UpToDate | Condition::CatchingUp)),
    };
    context.group.status().members.iter().map(peer).collect()
}

fn reported_node(node: &NodeStatus, is_recent: bool) -> Option<Peer> {
    let member = node.member.as_ref().filter(|_| node.state() != NodeState::Gone)?;
    let runs = !matches!(node.state(), NodeState::Unspecified | NodeState::Suspect | NodeState::Dead);
    let answers = !matches!(member.state(), MemberState::Silent | MemberState::SetAside);
    Some(Peer {
        role: ServerKind::Node.into(),
        name: member.name.clone(),
        host: member.host.clone(),
        control: member.control.clone(),
        data: member.data.clone(),
        live: is_recent && runs && answers,
    })
}

fn registered_node(member: log::Member) -> Peer {
    Peer { role: ServerKind::Node.into(), control: member.control, data: member.data, ..Peer::default() }
}
