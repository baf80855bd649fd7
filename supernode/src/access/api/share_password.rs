//! Hashes and checks the passwords of share links.
//!
//! Only the holder of a link's secret can guess its password, within the limits of a login. The right password yields
//! an *unlock* text, which every supernode can verify cheaply. It is derived from the link's hidden key, so it reveals
//! nothing about the password, and ends with the link.

use common::error::Kind;
use proto::access::v1::OpenShareRequest;
use proto::account::PASSWORD_BYTES_MAX;
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use server::slots::{Holder, network_of};
use zeroize::Zeroizing;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::memory::login_limits::{Origin, PasswordCheck};
use crate::core::user_name::check_password;
use crate::model::access::share::Share;

/// Hashes the password of a new link. Returns an empty text for an empty password.
pub(super) async fn hash(call: &Call, session: LoginSession, password: String) -> Result<String, RpcError> {
    let (context, password) = (&call.context, Zeroizing::new(password));
    if password.is_empty() {
        return Ok(String::new());
    }
    context.require_leader()?;
    check_password(&password)?;
    session.check(context).await?;
    context.passwords.hash(password, Some(session.user_id())).await
}

/// Counts the caller's address as one that has opened the link `id`, so that guesses from elsewhere do not delay it.
pub(super) fn trust_creator(call: &Call, id: &str) {
    if let Ok(check) = admit(call, id) {
        check.record_success();
    }
}

/// Checks that the caller knows the password of `share`, and returns the unlock text. That text is empty for a link
/// without a password.
pub(super) async fn verify(call: &Call, share: &Share, request: &OpenShareRequest) -> Result<String, RpcError> {
    let Some(known) = &share.password_hash else { return Ok(String::new()) };
    let context = &call.context;
    let unlock = blake3::keyed_hash(&share.key.secret.0, b"unlock share link");
    // Digests compare in constant time.
    if blake3::Hash::from_hex(&request.unlock).is_ok_and(|given| given == unlock) {
        return Ok(unlock.to_string());
    }
    if request.password.is_empty() {
        // Every first visit gets this answer, so it is no denial for the audit log.
        call.trail.omit_denial();
        return Err(RpcError::new(Kind::Denied, ErrorCode::SharePassword, "the share link needs a password")
            .hint("open the link in a browser, or run `curl -u :PASSWORD URL`"));
    }
    // Only the leader checks passwords, so that failed attempts are counted in one place.
    context.require_leader()?;
    let guess = admit(call, &share.key.id.to_string())?;
    let known = Some(known.clone()).filter(|_| request.password.len() <= PASSWORD_BYTES_MAX);
    let from = Holder::Source(network_of(call.peer_address()));
    if context.passwords.check(Zeroizing::new(request.password.clone()), known, from).await? {
        guess.record_success();
        return Ok(unlock.to_string());
    }
    guess.record_failure();
    let detail = "the password of the share link is wrong";
    let path = share.key.path.clone();
    call.trail.record(Record { path, detail: detail.to_owned(), denied: true, ..Record::default() });
    Err(RpcError::new(Kind::Denied, ErrorCode::SharePassword, detail))
}

fn admit(call: &Call, id: &str) -> Result<PasswordCheck, RpcError> {
    let admitted = call.context.link_logins.admit(Origin { account: id, peer: call.peer_address(), token: None });
    admitted.map_err(|mut error| {
        error.message = error.message.replace("account", "link");
        error
    })
}
