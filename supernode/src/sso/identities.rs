//! Lists the identities of users, and proposes an administrator's change to one.

use proto::access::v1 as wire;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;

use crate::context::access_change::authenticate_and_commit;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::page;
use crate::core::permission::{Action, check};
use crate::core::user_name::{self, Identity};
use crate::model::access::user;

const PAGE_USERS: u16 = 1000;

pub(crate) async fn list(
    call: Call,
    request: wire::ListIdentitiesRequest,
) -> Result<wire::ListIdentitiesReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let users = call
        .scan(move |tables| {
            check(session.caller(tables)?, Action::Administer("list the identities of users"))?;
            let after = page::position(&request.page_token)?.unwrap_or_default();
            Ok(user::after(tables, &after, u32::from(PAGE_USERS))?)
        })
        .await?;
    let config = &call.context.config.sso;
    let last = users.last().filter(|_| users.len() == usize::from(PAGE_USERS));
    let mut reply = wire::ListIdentitiesReply {
        next_page_token: last.map(|user| page::token(&user.name)).unwrap_or_default(),
        issuer: config.issuer().to_owned(),
        subject_claim: config.subject_claim().to_owned(),
        restricted: config.is_restricted(),
        ..Default::default()
    };
    for user in users {
        let digest = blake3::hash(user.password_hash.as_bytes());
        reply.credential_digests.insert(user.name.clone(), digest.as_bytes().to_vec().into());
        if let Some(successor) = user_name::successor(&user.password_hash) {
            reply.replaced.insert(user.name, successor.to_owned());
        } else if let Some(identity) = Identity::parse(&user.password_hash) {
            reply.identities.push(wire::Identity {
                user: user.name,
                issuer: identity.issuer.to_owned(),
                claim: identity.claim.to_owned(),
                subject: identity.subject.to_owned(),
            });
        }
    }
    Ok(reply)
}

pub(crate) async fn relink(call: Call, request: wire::RelinkUserRequest) -> Result<wire::Changed, RpcError> {
    let wire::Identity { user, issuer, claim, subject } = request.identity.unwrap_or_default();
    let command = log::RelinkUser { user, issuer, claim, subject, replace: request.replace };
    authenticate_and_commit(call, Change::RelinkUser(command)).await
}
