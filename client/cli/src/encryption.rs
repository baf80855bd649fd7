//! Finds out which master key each server uses. Every server has its own configuration, so each one is asked.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::health::members;
use client::names::Report;
use common::tls::{self, ALPN_CONTROL};
use futures::stream::{self, StreamExt};
use proto::server::v1::InspectRequest;
use proto::server::v1::server_client::ServerClient;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;

/// The timeout for the reply of one server.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// The number of concurrent requests.
const AT_ONCE: usize = 32;

/// The encryption status of one supernode or node.
#[derive(Clone, Debug, serde::Serialize)]
pub struct ServerKey {
    pub name: String,
    /// `None` if the server did not answer.
    pub encrypted: Option<bool>,
    /// The id of its current master key.
    pub key_id: Option<String>,
}

impl ServerKey {
    /// `key ID`, `not encrypted` or `no answer`.
    pub fn describe(&self) -> String {
        match (&self.key_id, self.encrypted) {
            (Some(id), _) => format!("key {}", human::plain(id)),
            (None, Some(_)) => "not encrypted".to_owned(),
            (None, None) => "no answer".to_owned(),
        }
    }
}

/// Asks all supernodes and nodes.
pub async fn ask_servers(context: &Context, installation: &Report) -> Result<Vec<ServerKey>, Failure> {
    let config = &Arc::new(tls::client_config(&context.target(None)?.ca_pem, ALPN_CONTROL)?);
    let asked = members(installation).map(|(member, role)| async move {
        let asking = async {
            let channel = proto::control::connect(&context.seams.network, &member.control, &role, Arc::clone(config));
            Some(ServerClient::new(channel.ok()?).inspect(InspectRequest {}).await.ok()?.into_inner().master_key_id)
        };
        let id = context.seams.clock.timeout(ANSWER_MAX, asking).await.flatten();
        let encrypted = id.as_ref().map(|id| !id.is_empty());
        ServerKey { name: member.name.clone(), encrypted, key_id: id.filter(|id| !id.is_empty()) }
    });
    // Collect the futures first, because otherwise the stream would need the closure to be valid for every lifetime.
    let asked: Vec<_> = asked.collect();
    Ok(stream::iter(asked).buffered(AT_ONCE).collect().await)
}

/// Counts the servers by key, for example `key 1f0c (5 servers), not encrypted (1 server)`. Returns `None` if no
/// server is known to encrypt.
pub fn summarize(servers: &[ServerKey]) -> Option<String> {
    servers.iter().find(|server| server.key_id.is_some())?;
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    for server in servers {
        *counts.entry(server.describe()).or_default() += 1;
    }
    let parts = counts.into_iter().map(|(state, count)| format!("{state} ({})", human::count(count, "server")));
    Some(Vec::from_iter(parts).join(", "))
}

/// Warns that no backup can be read with the master key `key`.
pub fn warn_of_key(context: &Context, key: &str) {
    let text = client::backup::describe_key_without_backup(key);
    context.console.warn(&format!("{text}: keep the earlier keys, and run `dbfs backup create`"));
}
