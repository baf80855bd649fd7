//! Stores, returns and loads the CA.
//!
//! Invariant: machines never receive a CA that rejects the running servers. Every machine installs the stored
//! certificates within seconds, so a wrong CA would take the whole installation down.

use common::error::Kind;
use common::tls::{Authority, fingerprint};
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::machines::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_machines::Change;

use super::request::{command, digest};
use crate::context::Context;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::enrollment::apply::ACTION;
use crate::enrollment::tables::{self, Machine, StoredAuthority};

/// Parsing compares each certificate with every other.
const CERTIFICATES_MAX: usize = 16;

pub(crate) async fn set(call: Call, request: wire::SetAuthorityRequest) -> Result<wire::SetAuthorityReply, RpcError> {
    let call = call.with_reply(&wire::SetAuthorityReply {});
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    session.require_admin(context, ACTION).await?;
    let wire::Authority { ca_pem, keys_pem } = request.authority.unwrap_or_default();
    if ca_pem.matches("-BEGIN").count() > CERTIFICATES_MAX {
        let message = format!("a CA may have at most {CERTIFICATES_MAX} certificates");
        return Err(RpcError::new(Kind::Invalid, ErrorCode::Limit, message));
    }
    let new = Authority::from_pem(&ca_pem, &keys_pem).map_err(invalid)?;
    if !accepts_this_supernode(context, &new) {
        return Err(lockout("this CA has not issued the certificates of the running supernodes"));
    }
    let (stored, machines) = context.read(|db| Ok((tables::authority(db)?, tables::machines(db)?))).await?;
    if let Some(old) = stored.as_ref().and_then(|stored| parse(context, stored).ok()) {
        check_step(&old, &new, &machines)?;
    }
    let change = log::SetAuthority {
        authority: Some(wire::Authority { ca_pem: new.certificate_pem().to_owned(), keys_pem: new.keys_pem() }),
        replaced_ca_pem: stored.map(|stored| stored.ca_pem).unwrap_or_default(),
        fingerprint: fingerprint(new.certificate_pem()).map_err(invalid)?.replace(' ', ""),
    };
    session.propose(&call, command(context, Some(session), Change::SetAuthority(change))).await?;
    Ok(wire::SetAuthorityReply {})
}

/// Checks that machines with `old` and machines with `new` trust each other, and that no machine is further behind.
fn check_step(old: &Authority, new: &Authority, machines: &[Machine]) -> Result<(), RpcError> {
    if old.certificate_pem() == new.certificate_pem() {
        return Ok(());
    }
    if !old.trusts_signer_of(new.certificate_pem()) || !new.trusts_signer_of(old.certificate_pem()) {
        return Err(lockout("this CA is not the next step in the rotation of the supernodes' CA"));
    }
    let current = digest(old.certificate_pem().as_bytes());
    let behind = machines.iter().filter(|machine| machine.report().followed_ca != current);
    let names = Vec::from_iter(behind.map(|machine| machine.name.as_str()));
    if names.is_empty() {
        return Ok(());
    }
    let message = format!("these machines have not yet installed the previous upload of the CA: {}", names.join(", "));
    Err(RpcError::new(Kind::Conflict, ErrorCode::Rotation, message)
        .hint("start them, or retire them with `dbfs node decommission --host NAME`, and try again"))
}

fn lockout(message: &str) -> RpcError {
    RpcError::new(Kind::Conflict, ErrorCode::Rotation, message)
        .hint("use the installation's CA, and replace it with `dbfs cert rotate`; `dbfs cert download` fetches it")
}

pub(crate) async fn get(call: Call, request: wire::GetAuthorityRequest) -> Result<wire::Authority, RpcError> {
    LoginSession::authenticate(&call).await?.require_admin(&call.context, ACTION).await?;
    // `dbfs cert rotate` asks every installation whether it has a CA.
    call.trail.omit_denial();
    let StoredAuthority { ca_pem, keys_pem } = call.context.read(tables::require_authority).await?;
    if !request.with_keys {
        return Ok(wire::Authority { ca_pem, keys_pem: String::new() });
    }
    call.trail.commit(Record::default()).await?;
    Ok(wire::Authority { ca_pem, keys_pem })
}

pub(super) async fn load(context: &Context) -> Result<Authority, RpcError> {
    parse(context, &context.read_local(tables::require_authority).await?)
}

/// Errors: the CA is outdated, because it was rotated offline or comes from an old backup.
fn parse(context: &Context, stored: &StoredAuthority) -> Result<Authority, RpcError> {
    let authority = Authority::from_pem(&stored.ca_pem, &stored.keys_pem).map_err(invalid)?;
    if !accepts_this_supernode(context, &authority) {
        return Err(tables::needs_upload("the supernodes have a CA that has since been replaced").into());
    }
    Ok(authority)
}

fn accepts_this_supernode(context: &Context, authority: &Authority) -> bool {
    context.group.identity().certificate().is_some_and(|own| authority.accepts(own))
}

pub(super) fn invalid(error: common::tls::Error) -> RpcError {
    RpcError::new(Kind::Invalid, ErrorCode::Invalid, error.to_string())
}
