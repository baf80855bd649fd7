//! Keeps a machine without a master key from starting a supernode in an encrypted installation. That supernode would
//! store all names, the small files and the CA's key in plain text.

use std::sync::Arc;

use cli::context::Context;
use cli::output::failure::{Exit, Failure};
use client::machines::{Membership, ServerRole};
use common::tls;
use proto::error::ErrorCode;
use proto::server::v1::InspectRequest;
use proto::server::v1::server_client::ServerClient;

use super::record::Record;
use super::settings::Settings;

/// Fails if the supernode at `address` has a master key.
pub(super) async fn check_unencrypted(context: &Context, address: &str, ca_pem: &str) -> Result<(), Failure> {
    let failed = |cause: String| {
        Failure::new(Exit::Unavailable, ErrorCode::Unreachable, format!("cannot query {address}: {cause}"))
    };
    let config = Arc::new(tls::client_config(ca_pem, tls::ALPN_CONTROL)?);
    let channel = proto::control::connect(&context.seams.network, address, &tls::Role::Supernode, config);
    let mut server = ServerClient::new(channel.map_err(|error| failed(error.to_string()))?);
    let reply = server.inspect(InspectRequest {}).await.map_err(|status| failed(status.message().to_owned()))?;
    if reply.get_ref().master_key_id.is_empty() {
        return Ok(());
    }
    Err(Failure::of(ErrorCode::Config, "the installation is encrypted, but this machine has no master key")
        .hint("copy the key file, and name it as encryption.key_file in the file of --config"))
}

/// Removes the role supernode from `membership` if the machine may not start its first one. Returns the reason.
pub(super) async fn defer_supernode(
    context: &Context,
    record: &Record,
    settings: &Settings,
    membership: &mut Membership,
) -> Option<String> {
    let has_supernode = record.has_process(ServerRole::Supernode);
    if has_supernode || settings.base.encryption.is_set() || !membership.roles.contains(&ServerRole::Supernode) {
        return None;
    }
    let peer = membership.peers.iter().find(|peer| peer.role == ServerRole::Supernode)?;
    let failure = check_unencrypted(context, &peer.control, &membership.ca_pem).await.err()?;
    membership.roles.retain(|role| *role != ServerRole::Supernode);
    let remedy = if failure.hint.is_empty() { String::new() } else { format!("; {}", failure.hint) };
    Some(format!("the role supernode is not in effect: {}{remedy}", failure.message))
}
