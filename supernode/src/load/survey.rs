//! Asks every supernode and node for its load, and adds up the answers.
//!
//! Invariant (P10): one survey runs at a time, and at most two begin per second, however many callers ask. A caller
//! still gets a survey that began after its request arrived.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::tls::Role;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::control::{CallSpec, Patience, RemoteGroup};
use proto::error::RpcError;
use proto::load::v1::{MeterReading, ReadMeterRequest};
use server::load::table::LoadTable;

use crate::context::Context;
use crate::context::memory::load_surveys::Survey;

const PERIOD_MIN: Duration = Duration::from_millis(500);
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);
/// The limit on each map of the sum.
const KEYS_MAX: usize = 4096;

struct Server {
    /// For messages.
    name: String,
    role: Role,
}

pub(super) async fn take(context: &Context) -> Result<Arc<Survey>, RpcError> {
    let surveys = &context.load_surveys;
    let asked = context.clock.now();
    let _turn = surveys.turn.acquire().await.expect("the semaphore is never closed");
    let latest = surveys.latest.lock().clone();
    if let Some(latest) = latest {
        if latest.begun >= asked {
            return Ok(latest);
        }
        context.clock.sleep((latest.begun + PERIOD_MIN).since(context.clock.now())).await;
    }
    let survey = Arc::new(Box::pin(ask_all(context)).await?);
    *surveys.latest.lock() = Some(Arc::clone(&survey));
    Ok(survey)
}

async fn ask_all(context: &Context) -> Result<Survey, RpcError> {
    let begun = context.clock.now();
    let mut answers = FuturesUnordered::new();
    for (address, server) in other_servers(context).await? {
        answers.push(ask(context, address, server));
    }
    let mut sum = LoadTable::new(KEYS_MAX);
    sum.merge(&context.dispatcher.load.read(), 1);
    let mut uncounted_servers = Vec::new();
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(reading) => sum.merge(&reading, 1),
            Err(reason) => uncounted_servers.push(reason),
        }
    }
    uncounted_servers.sort();
    Ok(Survey { begun, load: sum.to_reading(), uncounted_servers })
}

/// The servers by control address, so that one that has taken over the address of a former member counts once.
async fn other_servers(context: &Context) -> Result<BTreeMap<String, Server>, RpcError> {
    let mut servers = BTreeMap::new();
    for cluster in context.active_clusters().await? {
        for member in &cluster.members.0.members {
            let name = format!("node {} of cluster {}", member.node_id, cluster.name);
            servers.insert(member.control.clone(), Server { name, role: Role::Chunkserver(cluster.name.clone()) });
        }
    }
    let group = context.group.status();
    for member in group.members.iter() {
        let name = format!("supernode {}", member.name);
        servers.insert(member.control.clone(), Server { name, role: Role::Supernode });
    }
    if let Some(own) = group.member(group.node_id) {
        servers.remove(&own.control);
    }
    Ok(servers)
}

/// Errors: a sentence that says why the server's load is missing.
async fn ask(context: &Context, address: String, server: Server) -> Result<MeterReading, String> {
    let peer = RemoteGroup::new(&server.name, server.role, vec![address.clone()]);
    let spec = CallSpec::member("read the meter", &peer);
    let request = ReadMeterRequest {};
    let asking = context.load_surveys.servers.ask(spec, Patience::of(ANSWER_WAIT_MAX), &request);
    let reason = match context.clock.timeout(ANSWER_WAIT_MAX, asking).await {
        Some(Ok(reading)) => return Ok(reading),
        // Release 0.4.0 does not have the RPC.
        Some(Err(error)) if error.kind == Kind::Invalid => "runs an earlier release",
        Some(Err(_)) | None => "does not answer",
    };
    Err(format!("{} at {address} {reason}", server.name))
}
