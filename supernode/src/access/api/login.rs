//! Exchanges a password for a token. Unknown names, wrong passwords and disabled users get the same answer, after the
//! same work (P9). `context/memory/login_limits.rs` decides whether a password is checked at all.

use std::time::Duration;

use common::error::Kind;
use proto::account::PASSWORD_BYTES_MAX;
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use server::slots::{Holder, network_of};
use tonic::{Response, Status};
use zeroize::Zeroizing;

use crate::context::call::Call;
use crate::context::memory::login_limits::Origin;
use crate::context::{Context, login_session};
use crate::model::access::user::{self, User};

/// Delay before a refused login is answered (like `pam_faildelay`). A caller that retries immediately can then cause
/// only 4 handshakes per second instead of hundreds.
const REFUSAL_DELAY: Duration = Duration::from_millis(250);

pub(crate) async fn delay_refusal(context: &Context, answer: &Result<Response<wire::LoginReply>, Status>) {
    if answer.as_ref().is_err_and(|status| matches!(RpcError::from(status.clone()).kind, Kind::Denied | Kind::Busy)) {
        context.clock.sleep(REFUSAL_DELAY).await;
    }
}

pub(crate) async fn handle(call: Call, request: wire::LoginRequest) -> Result<wire::LoginReply, RpcError> {
    let context = &call.context;
    // Only the leader handles logins, so that failed attempts are counted in one place.
    context.require_leader()?;
    let (name, password) = (request.user, Zeroizing::new(request.password));
    let token = login_session::earlier_token(&call, &name);
    let admitted = context.logins.admit(Origin { account: &name, peer: call.peer_address(), token });
    let guess = admitted.inspect_err(|_| context.metrics.logins.with_label_values(&["delayed"]).inc())?;
    let asked = name.clone();
    let (found, is_founded) = context
        .read(move |tables| Ok((user::by_name(tables, &asked)?, user::an_administrator_exists(tables)?)))
        .await?;
    if !is_founded {
        return Err(RpcError::new(
            Kind::Retry,
            ErrorCode::Starting,
            "the first administrator has not been created yet",
        ));
    }
    // An unknown name is not written to any log, because it may be a password that was typed into the wrong prompt.
    let known_name = found.as_ref().map(|user| user.name.clone()).unwrap_or_default();
    call.trail.identify(&known_name, None);
    let known = found.as_ref().map(|user| user.password_hash.clone());
    let known = known.filter(|_| password.len() <= PASSWORD_BYTES_MAX);
    let from = match &found {
        Some(user) if guess.is_familiar() => Holder::Principal(user.id),
        _ => Holder::Source(network_of(call.peer_address())),
    };
    // Earlier releases treated the byte order mark of a password file as part of the password. Clients therefore still
    // send the mark, and the password is accepted with or without it.
    let unmarked = password.strip_prefix(common::text::BOM).map(|rest| Zeroizing::new(rest.to_owned()));
    let mut right = context.passwords.check(password, known.clone(), from.clone()).await?;
    // The second check runs even if the first succeeded, so that timing reveals nothing about a disabled user's
    // password.
    if let Some(unmarked) = unmarked {
        right |= context.passwords.check(unmarked, known, from).await?;
    }
    let Some(user) = found.filter(|user: &User| right && user.enabled) else {
        guess.record_failure();
        context.metrics.logins.with_label_values(&["wrong"]).inc();
        tracing::warn!(user = known_name, from = call.peer_address(), "login refused: wrong user name or password");
        return Err(RpcError::new(Kind::Denied, ErrorCode::Login, "the user name or the password is wrong"));
    };
    guess.record_success();
    context.metrics.logins.with_label_values(&["ok"]).inc();
    login_session::issue(context, &user, None).inspect(|_| call.trail.record(Record::default()))
}
