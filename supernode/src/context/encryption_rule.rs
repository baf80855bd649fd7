//! The rule that an encrypted installation gives its data only to nodes that encrypt.
//!
//! The installation becomes *encrypted* when all its supernodes and nodes have a master key, and stays so until no
//! supernode has one. The state is committed, so it survives elections and restarts. A rule that looked only at the
//! supernodes' keys would stop all uploads in the middle of a conversion.
//!
//! The supernodes keep data away from whole clusters. Each cluster's leader keeps it away from single nodes.

use common::ids::Epoch;
use consensus::{FeatureLevel, SpaceUse};
use proto::error::RpcError;
use proto::names::v1::{ClusterStatus, NodeStatus};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use crate::context::Context;
use crate::context::encryption_status::all_servers_encrypt;
use crate::model::apply_context::ApplyContext;
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::counter;

pub(crate) async fn is_in_force(context: &Context) -> Result<bool, RpcError> {
    context.read_local(|tables| Ok(counter::ENCRYPTION_REQUIRED.get(tables)? > 0)).await
}

/// Starts or ends the rule if the servers' keys call for it. Returns whether the rule is in force.
pub(crate) async fn update(context: &Context, epoch: Epoch) -> Result<bool, RpcError> {
    let current = is_in_force(context).await?;
    let required = if current {
        !no_supernode_encrypts(context)
    } else {
        all_servers_encrypt(context).await.unwrap_or(false) && !context.active_clusters().await?.is_empty()
    };
    if required != current {
        context.propose_in(epoch, Command::RequireEncryption(log::RequireEncryption { required })).await?;
        tracing::info!(required, "changed whether nodes need a master key to receive data");
    }
    Ok(required)
}

impl LogCommand for log::RequireEncryption {
    fn declare(&self) -> Declaration<'_> {
        let Self { required: _ } = self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [], Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        counter::ENCRYPTION_REQUIRED.set(at.tables, self.required.into())?;
        Ok(DONE)
    }
}

fn no_supernode_encrypts(context: &Context) -> bool {
    let group = context.group.status();
    let mut others = group.members.iter().filter(|member| member.node_id != group.node_id);
    context.group.master_keys().is_none()
        && others.all(|member| context.encryption.supernode_encrypts(member.node_id) == Some(false))
}

/// Whether the node has reported that it has no master key.
pub(crate) const fn lacks_key(node: &NodeStatus) -> bool {
    node.heartbeat_age_millis.is_some() && !node.encrypted
}

/// Whether the rule excludes the whole cluster: none of its nodes encrypts, or its leader would write to a node without
/// a key.
pub(crate) fn excludes(status: &ClusterStatus) -> bool {
    let keyless = || status.nodes.iter().filter(|node| lacks_key(node));
    let is_writable = |node: &NodeStatus| node.disks.iter().any(|disk| disk.refuses_because.is_empty());
    keyless().any(is_writable) || keyless().next().is_some() && !status.nodes.iter().any(|node| node.encrypted)
}

/// Whether the rule lets the cluster copy files from other clusters. It is not enough that the rule does not exclude
/// the cluster, because a new leader reports before it has heard from its nodes.
pub(crate) fn admits(status: &ClusterStatus) -> bool {
    status.nodes.iter().any(|node| node.encrypted) && !excludes(status)
}

#[cfg(test)]
mod tests {
    use proto::names::v1::DiskStatus;

    use super::*;

    #[test]
    fn cluster_is_excluded_unless_its_leader_avoids_the_nodes_without_a_key() {
        let node = |encrypted, reason: &str| NodeStatus {
            encrypted,
            heartbeat_age_millis: Some(0),
            disks: vec![DiskStatus { refuses_because: reason.to_owned(), ..DiskStatus::default() }],
            ..NodeStatus::default()
        };
        let is_excluded = |nodes| excludes(&ClusterStatus { nodes, ..ClusterStatus::default() });
        assert!(is_excluded(vec![node(false, proto::no_key::NODE)]));
        assert!(is_excluded(vec![node(true, ""), node(false, "")]));
        assert!(!is_excluded(vec![node(true, ""), node(false, proto::no_key::NODE)]));
        assert!(!is_excluded(vec![NodeStatus::default()]), "a new leader has not heard from its nodes yet");
    }
}
