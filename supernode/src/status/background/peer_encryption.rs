//! Asks the other supernodes whether they have a master key. Followers ask too, so that after a failover the new leader
//! knows whether the failed leader has one.

use std::sync::Arc;
use std::time::Duration;

use common::tls::Role;
use consensus::Member;
use futures::future::join_all;
use proto::control::{CallSpec, Patience, RemoteGroup};
use proto::error::RpcError;
use proto::server::v1::InspectRequest;
use server::background::Step;

use crate::context::{Context, encryption_rule};

const PATIENCE: Patience = Patience::of(Duration::from_secs(1));

pub(crate) async fn inspect(context: Arc<Context>) -> Result<Step, RpcError> {
    // Without a key of its own, this supernode already knows that not all servers encrypt. It then needs the
    // answers only to end the encryption rule.
    if context.group.master_keys().is_none() && !encryption_rule::is_in_force(&context).await? {
        return Ok(Step::Idle);
    }
    let group = context.group.status();
    let others = group.members.iter().filter(|member| member.node_id != group.node_id);
    let answers = join_all(others.clone().map(|member| has_master_key(&context, member))).await;
    context.encryption.record_supernodes(others.map(|member| member.node_id).zip(answers).collect());
    Ok(Step::Idle)
}

/// `None` if the supernode does not answer.
async fn has_master_key(context: &Context, member: &Member) -> Option<bool> {
    let peer = RemoteGroup::new(&member.name, Role::Supernode, vec![member.control.clone()]);
    let reply = context.peers.ask(CallSpec::member("inspect", &peer), PATIENCE, &InspectRequest {}).await;
    reply.ok().map(|reply| !reply.master_key_id.is_empty())
}
