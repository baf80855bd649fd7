//! Creates, lists and revokes share links, and exchanges their secrets for tokens.

use proto::access::v1 as wire;
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::rights::Rights;
use proto::ticket::Principal;
use rusqlite::Connection;

use super::{keys, share_password};
use crate::access::read;
use crate::context::access_change::{commit, commit_as};
use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::{self, KeyTerms, LoginSession};
use crate::context::names_group::unexpected_reply;
use crate::core::key_id::AccessKeyId;
use crate::core::page;
use crate::core::refusal::Refusal;
use crate::model::access::expiry::DualTime;
use crate::model::access::key::SEED_BYTES;
use crate::model::access::share::{self, Share};
use crate::model::access::user::User;
use crate::model::error::{ApplyError, split_refusal};

const PAGE_SHARES: usize = 1000;

pub(crate) async fn create(call: Call, request: wire::CreateShareRequest) -> Result<wire::Share, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    let wire::CreateShareRequest {
        path,
        lifetime_millis,
        max_downloads,
        upload,
        secret_digest,
        explicit_lifetime,
        password,
    } = request;
    let key_id = AccessKeyId::from_random(context.random.number()).login();
    let key_secret = context.random.bytes::<SEED_BYTES>().to_vec().into();
    let change = log::CreateShare {
        path,
        lifetime_millis,
        max_downloads,
        upload,
        secret_digest,
        key_id,
        key_secret,
        explicit_lifetime,
        password_hash: share_password::hash(&call, session, password).await?,
    };
    let max = keys::lifetime_millis_max(&call, session, String::new()).await?.unwrap_or(u64::MAX);
    let capped = log::CreateShare { lifetime_millis: lifetime_millis.min(max), ..change.clone() };
    // For a retry, the reply names the link that the first attempt created.
    let created = commit_as(&call, session, Change::CreateShare(capped), Change::CreateShare(change)).await?;
    let share = read_share(&call, created.key_id.ok_or_else(unexpected_reply)?).await?;
    if share.has_password {
        share_password::trust_creator(&call, &share.id);
    }
    Ok(share)
}

pub(crate) async fn list(call: Call, request: wire::ListSharesRequest) -> Result<wire::ListSharesReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let now = call.context.moment();
    let (user, shares) =
        call.scan(move |tables| share::visible(tables, session.caller(tables)?, &request.user, now.cluster)).await?;
    Ok(wire::ListSharesReply { shares: shares.iter().map(|share| to_wire(share, &user, now)).collect() })
}

pub(crate) async fn list_below(
    call: Call,
    request: wire::ListSharesBelowRequest,
) -> Result<wire::ListSharesBelowReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let now = call.context.moment();
    let position = page::position(&request.page_token)?;
    let query = move |tables: &Connection| {
        let after = position.as_deref().map_or(Ok(("", 0)), parse_position)?;
        let found = read::list_shares(tables, session.caller(tables)?, &path, after, now.cluster, PAGE_SHARES)?;
        let token = |(prefix, id): (String, u64)| page::token(&format!("{id} {prefix}"));
        let next_page_token = found.get(PAGE_SHARES - 1).map(Share::position).map(token).unwrap_or_default();
        let shares = found.iter().map(|share| Ok(to_wire(share, &share.creator(tables)?, now)));
        Ok(wire::ListSharesBelowReply { shares: shares.collect::<rusqlite::Result<_>>()?, next_page_token })
    };
    call.scan(query).await
}

fn parse_position(position: &str) -> Result<(&str, u64), Refusal> {
    let (id, prefix) = position.split_once(' ').ok_or_else(page::invalid_token)?;
    Ok((prefix, id.parse().ok().and_then(AccessKeyId::of_login).ok_or_else(page::invalid_token)?.login()))
}

pub(crate) async fn revoke(call: Call, request: wire::RevokeShareRequest) -> Result<wire::Changed, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    Ok(wire::Changed {
        changed: commit(&call, session, Change::RevokeShare(parse_share_id(&request.id))).await?.changed,
    })
}

/// A wrong secret causes no commit. Such attempts are not limited, because the secret cannot be guessed.
pub(crate) async fn open(call: Call, request: wire::OpenShareRequest) -> Result<wire::OpenShareReply, RpcError> {
    call.require_gateway()?;
    let context = &call.context;
    let now = context.moment();
    if request.count_download {
        context.require_leader()?;
    }
    let (id, secret) = (parse_share_id(&request.id), request.secret.clone());
    let query = move |tables: &Connection| {
        let share = share::by_secret(tables, id, &secret)?;
        let user = share.creator(tables)?;
        Ok((split_refusal(share.check_usable(tables, &user, now))?, share, user))
    };
    let (usable, share, user) = context.read(query).await?;
    call.trail.identify(&user.name, Some(share.key.id));
    if !request.count_download {
        // Nobody is asked for the password of a link that has ended.
        usable.clone().map_err(|refusal| call.trail.refuse(refusal))?;
    }
    let unlock = share_password::verify(&call, &share, &request).await?;
    let terms = KeyTerms { id: share.key.id, deadline: share.deadline };
    let token = login_session::issue(context, &user, Some(terms))?.token;
    let shown = if request.count_download {
        let principal = Principal { user: user.id, generation: user.token_generation, login: share.key.id.login() };
        let session = LoginSession { principal, expires: now.cluster, public: false, load_key: Default::default() };
        count_download(&call, session, usable).await?
    } else {
        call.trail.record(Record { path: share.key.path.clone(), ..Record::default() });
        to_wire(&share, &user, now)
    };
    Ok(wire::OpenShareReply { share: Some(shown), token, unlock })
}

async fn count_download(call: &Call, link: LoginSession, usable: Result<(), Refusal>) -> Result<wire::Share, RpcError> {
    let (id, caller) = (link.principal.login, Some(link.to_log_caller()));
    let wall_millis = call.context.clock.wall().as_millis();
    let command =
        Command::ChangeAccess(log::ChangeAccess { caller, wall_millis, change: Some(Change::CountDownload(id)) });
    let dedupe = call.key.map(|key| key.dedupe(link.principal, &command));
    if let Err(refusal) = usable {
        // Do not refuse a retry that has a stored reply. Its own first attempt may have used up the link's last allowed
        // download (P4).
        if call.find_stored(dedupe.clone()).await?.is_none() {
            return Err(call.trail.refuse(refusal));
        }
    }
    match call.propose(command, dedupe).await {
        Err(error) if error.code == ErrorCode::TokenRevoked => Err(Refusal::no_share().into()),
        Err(error) => Err(error),
        Ok(_) => read_share(call, id).await,
    }
}

/// Reads a link that this leader has just changed.
async fn read_share(call: &Call, id: u64) -> Result<wire::Share, RpcError> {
    let now = call.context.moment();
    match call.stored_reply()? {
        Some(share) => Ok(share),
        None => call.context.read_local(move |tables| describe(tables, id, now)).await,
    }
}

pub(crate) fn describe(tables: &Connection, id: u64, now: DualTime) -> Result<wire::Share, ApplyError> {
    let share = share::by_login(tables, id)?.ok_or_else(Refusal::no_share)?;
    Ok(to_wire(&share, &share.creator(tables)?, now))
}

/// Returns 0 for a malformed id. No link has the id 0.
fn parse_share_id(id: &str) -> u64 {
    AccessKeyId::parse(id).map_or(0, AccessKeyId::login)
}

fn to_wire(Share { key, row, password_hash, deadline }: &Share, user: &User, now: DualTime) -> wire::Share {
    wire::Share {
        id: key.id.to_string(),
        user: user.name.clone(),
        path: key.path.clone(),
        directory: key.rights != Rights::READ,
        upload: key.rights == Rights::WRITE,
        max_downloads: row.max_downloads,
        downloads: row.downloads,
        expires_in_millis: deadline.map_or(u64::MAX, |deadline| now.millis_until(deadline)),
        created_wall_millis: key.created_wall_millis,
        has_password: password_hash.is_some(),
    }
}
