//! Changes, lists and explains grants.

use common::ids::UserId;
use proto::access::v1 as wire;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::rights::Rights;
use rusqlite::Connection;

use super::keys;
use super::public::require_allowed;
use crate::access;
use crate::context::access_change::commit;
use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::page;
use crate::core::refusal::Refusal;
use crate::model::access::grant::{self, Grant};
use crate::model::access::{access_key, group, public, rules, user};

const PAGE_GRANTS: usize = 1000;

pub(crate) async fn change(call: Call, request: wire::ChangeGrantRequest) -> Result<wire::Changed, RpcError> {
    let wire::ChangeGrantRequest { path, grantee, add, remove } = request;
    let wire::Grantee { name, group, everyone } = grantee.unwrap_or_default();
    let session = LoginSession::authenticate(&call).await?;
    if everyone && add != 0 {
        require_allowed(&call, &path)?;
    }
    let change = log::ChangeGrant { path, grantee: name, to_group: group, add, remove, to_everyone: everyone };
    Ok(wire::Changed { changed: commit(&call, session, Change::Grant(change)).await?.changed })
}

pub(crate) async fn list(call: Call, request: wire::ListGrantsRequest) -> Result<wire::ListGrantsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let position = page::position(&request.page_token)?;
    let query = move |tables: &Connection| {
        let after = position.as_deref().map_or(Ok(("", UserId::new(0))), parse_position)?;
        let caller = session.caller(tables)?;
        let found = match (request.everyone, request.held) {
            (true, true) => return Err(Refusal::invalid(ErrorCode::Invalid, "choose `everyone` or `held`").into()),
            (true, false) => access::read::list_public(tables, caller, &path, after, PAGE_GRANTS)?,
            (false, true) => access::read::list_held(tables, caller, &path, after, PAGE_GRANTS)?,
            (false, false) => access::read::list(tables, caller.with_public(false), &path, after, PAGE_GRANTS)?,
        };
        let token = |last: &Grant| page::token(&format!("{} {}", last.grantee.get(), last.prefix));
        let next_page_token = found.get(PAGE_GRANTS - 1).map(token).unwrap_or_default();
        Ok(wire::ListGrantsReply { grants: to_wire(tables, &found, session.public)?, next_page_token })
    };
    call.scan(query).await
}

fn parse_position(position: &str) -> Result<(&str, UserId), Refusal> {
    let (grantee, prefix) = position.split_once(' ').ok_or_else(page::invalid_token)?;
    Ok((prefix, UserId::new(convert::check_number(grantee.parse().map_err(|_| page::invalid_token())?)?)))
}

pub(crate) async fn explain(call: Call, request: wire::ExplainRequest) -> Result<wire::ExplainReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let now = call.context.moment();
    let query = move |tables: &Connection| {
        let (mut user, mut subject) = session.user(tables)?;
        let of_everyone = access::read::public_at(tables, subject, &path)?;
        if !request.user.is_empty() && request.user != user.name {
            rules::authorize(tables, subject, &path, Rights::MANAGE)?;
            user = user::require_by_name(tables, &request.user)?;
            subject = user.unrestricted_caller().with_public(session.public);
        }
        let (_, rules) = rules::rules(tables, subject, &path)?;
        let key = subject.key.map(|id| access_key::by_id(tables, id)).transpose()?.flatten();
        // A caller with an access key learns nothing about the user's rights outside the key's path.
        let in_scope = !rules.key_allows.is_empty();
        let mut grants =
            if in_scope { [grant::applicable_to(tables, user.id, &path)?, of_everyone].concat() } else { Vec::new() };
        grants.sort_by_key(|grant| grant.prefix.len());
        Ok(wire::ExplainReply {
            rights: if user.enabled { rules.rights(subject) } else { Rights::NONE }.bits(),
            admin: in_scope && user.admin,
            owner: in_scope && rules.owner == Some(user.id),
            disabled: !user.enabled,
            grants: to_wire(tables, &grants, session.public)?,
            key: key.map(|key| keys::to_wire(tables, &key, &user, now)).transpose()?,
            user: user.name,
        })
    };
    call.read(query).await
}

/// `allows_public` is the installation's setting. The ACL and another grant to everyone at the same bucket appear as
/// one grant, unless only one of them is suspended.
fn to_wire(tables: &Connection, grants: &[Grant], allows_public: bool) -> rusqlite::Result<Vec<wire::Grant>> {
    let convert = |grant: &Grant| {
        let everyone = public::is_everyone(grant.grantee);
        let grantee = match group::by_id(tables, grant.grantee)? {
            Some(group) => Some(wire::Grantee { name: group.name, group: true, everyone }),
            None if everyone => Some(wire::Grantee { name: "*".to_owned(), group: false, everyone }),
            None => {
                user::by_id(tables, grant.grantee)?.map(|it| wire::Grantee { name: it.name, group: false, everyone })
            }
        };
        let suspended = everyone && (!allows_public || public::is_blocked(tables, grant)?);
        Ok(wire::Grant { path: grant.path().to_owned(), grantee, rights: grant.rights.bits(), suspended })
    };
    let mut shown = grants.iter().map(convert).collect::<rusqlite::Result<Vec<_>>>()?;
    shown.dedup_by(|later, first| {
        let is_same = (&later.path, &later.grantee, later.suspended) == (&first.path, &first.grantee, first.suspended);
        first.rights |= if is_same { later.rights } else { 0 };
        is_same
    });
    Ok(shown)
}
