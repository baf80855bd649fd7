//! Returns the data that a chunkserver needs to verify tickets and grants locally: the time, the keys and the revoked
//! logins. On request, it also returns the cluster graph.
//!
//! Invariant (P9): the reply contains every login that was revoked before the request was sent, whichever supernode
//! answers. The caller may therefore measure the reply's validity from the time it sent the request. The keys are read
//! from the tables, because a supernode that has just started does not have them in memory yet.

use proto::error::RpcError;
use proto::registry::v1 as wire;
use proto::ticket::SigningKey;

use crate::context::call::Call;
use crate::context::{Context, affiliation, convert};
use crate::model::access::key;
use crate::model::access::revocation::{self, Revocation};
use crate::model::clusters::{cache_rule, cluster, cluster_link};
use crate::model::counter;

const REVOCATIONS_MAX: u32 = 10_000;

pub(crate) async fn handle(call: Call, request: wire::TicketRulesRequest) -> Result<wire::TicketRules, RpcError> {
    let context = &call.context;
    call.require_cluster(&request.cluster)?;
    let known = convert::check_number(request.revocations_known)?;
    affiliation::check_group(context, &request.cluster, request.affiliation.as_ref()).await?;
    let name = request.cluster.clone();
    let (ended, seeds, registered, requires_encryption, cache_reset) = context
        .read(move |tables| {
            let registered = cluster::by_name(tables, &name)?;
            let cache_reset = registered.as_ref().map_or(Ok(0), |it| cache_rule::last_reset(tables, it.number))?;
            Ok((
                revocation::after(tables, known, REVOCATIONS_MAX)?,
                key::all(tables)?,
                registered,
                counter::ENCRYPTION_REQUIRED.get(tables)? > 0,
                cache_reset,
            ))
        })
        .await?;
    match registered {
        Some(registered) => {
            affiliation::check_cluster(context, &registered, &request.cluster_id)?;
            // The supernodes of a trial restore must not fence the members of the live cluster.
            if affiliation::follows(context, request.affiliation.as_ref()) {
                affiliation::check_cluster_timeline(context, &registered, request.affiliation.as_ref()).await?;
            }
        }
        None => affiliation::check_unregistered(context, &request.cluster, request.affiliation.as_ref()).await?,
    }
    let keys = seeds.iter().filter_map(|seed| SigningKey::from_seed(seed.id, seed.secret.0.as_slice()));
    let graph = if request.wants_graph { Some(graph(context).await?) } else { None };
    let names_epoch = Some(context.group.applied_epoch().get());
    let time = context.group.time();
    Ok(wire::TicketRules {
        graph,
        requires_encryption,
        cache_reset,
        revoked_keys: revoked_keys(context, &request.revoked_keys_known),
        names_timeline: context.group.timeline().get(),
        names_epoch,
        names_time_millis: time.settled.as_millis(),
        unsettled_millis: u64::try_from(time.unsettled.as_millis()).unwrap_or(u64::MAX),
        keys: keys
            .map(|key| key.verifying_key())
            .map(|key| wire::VerifyingKey { key_id: key.id().get(), key: key.public().to_vec().into() })
            .collect(),
        more: ended.len() == REVOCATIONS_MAX as usize,
        revocations: ended.into_iter().map(revocation_to_wire).collect(),
        names_group_id: affiliation::own_group(context).bytes().to_vec().into(),
        supernodes: convert::supernodes(&context.group.status()),
    })
}

fn revoked_keys(context: &Context, known: &[u8]) -> Option<wire::RevokedKeys> {
    if known.is_empty() || known == context.revoked_keys.fingerprint().bytes() {
        return None;
    }
    let digests = context.revoked_keys.to_vec().iter().map(|key| key.bytes().to_vec().into()).collect();
    Some(wire::RevokedKeys { digests })
}

/// Reads the cluster graph from the local tables, which the caller's linearizable read has just brought up to date.
async fn graph(context: &Context) -> Result<wire::ClusterGraph, RpcError> {
    let (clusters, links) =
        context.read_local(|tables| Ok((cluster::all(tables)?, cluster_link::all(tables)?))).await?;
    let active = clusters.iter().filter(|one| !one.retired);
    Ok(wire::ClusterGraph { clusters: active.map(|one| convert::cluster(one, &context.reports)).collect(), links })
}

fn revocation_to_wire(row: Revocation) -> wire::Revocation {
    wire::Revocation {
        sequence: row.sequence,
        user_id: row.user.get(),
        login_id: row.login,
        generation: row.generation,
        expires_millis: row.expires.as_millis(),
    }
}
