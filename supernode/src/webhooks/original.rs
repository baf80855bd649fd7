//! Keeps a trial restore from posting to the receivers of its original.
//!
//! Invariant (P7): a paused webhook is not resumed while supernodes from before the rebuild answer at their recorded
//! addresses. A trial has its own CA, so their certificates cannot be verified. The request is anonymous, and a false
//! answer can only cause a refusal.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::tls::{self, ALPN_CONTROL, Role};
use futures::future::join_all;
use proto::control::{Rpc, connect, send_encoded};
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::{HelloReply, HelloRequest};
use proto::{PROTOCOL_VERSION, PROTOCOL_VERSION_MIN};
use rusqlite::Connection;
use tonic::Request;

use crate::context::Context;
use crate::model::webhooks::webhook;

/// How long a former supernode may take to answer. It is less than the first timeout of the caller.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(1);

/// Fails if the webhook `name` is paused and the original runs.
pub(super) async fn require_stopped(context: &Context, name: String) -> Result<(), RpcError> {
    let query = move |tables: &Connection| match webhook::by_name(tables, &name)? {
        Some(found) if found.is_paused(tables)? => Ok(consensus::former_addresses(tables)?),
        _ => Ok(Vec::new()),
    };
    let addresses = context.read_local(query).await?;
    let replies = join_all(addresses.iter().map(|address| Box::pin(say_hello(context, address)))).await;
    let status = context.group.status();
    // A former address may now lead to a member of this group.
    let is_own = |address: &str| status.members.iter().any(|member| member.control == address);
    let is_original = |reply: &HelloReply| {
        reply.names_group_id == status.cluster_id.bytes()[..]
            && !reply.supernodes.is_empty()
            && !reply.supernodes.iter().any(|endpoint| is_own(&endpoint.control))
    };
    match addresses.iter().zip(&replies).find(|(_, reply)| reply.as_ref().is_some_and(is_original)) {
        Some((address, _)) => {
            let message = format!("these supernodes are a restored copy, and their original runs at {address}");
            let hint = "leave the webhooks of a trial paused; to replace the original, stop it first";
            Err(RpcError::new(Kind::Conflict, ErrorCode::ClusterAlive, message).hint(hint))
        }
        None => Ok(()),
    }
}

/// `None` unless a supernode of any installation answers at `address` in time.
async fn say_hello(context: &Context, address: &str) -> Option<HelloReply> {
    let mut config = tls::unverified_client_config();
    config.alpn_protocols = vec![ALPN_CONTROL.to_vec()];
    let channel = connect(&context.network, address, &Role::Supernode, Arc::new(config)).ok()?;
    let request = HelloRequest {
        protocol_version_min: PROTOCOL_VERSION_MIN,
        protocol_version_max: PROTOCOL_VERSION,
        agent: "restored supernode".to_owned(),
        ..HelloRequest::default()
    };
    let answer = send_encoded(channel, HelloRequest::PATH, Request::new(request.encode_request()));
    let reply = context.clock.timeout(ANSWER_WAIT_MAX, answer).await?.ok()?;
    HelloRequest::decode_reply(reply.into_inner()).ok()
}
