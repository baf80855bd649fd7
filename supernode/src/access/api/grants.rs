//! Changes, lists and explains grants.

use common::ids::UserId;
use proto::access::v1 as wire;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::rights::Rights;
use rusqlite::Connection;

use super::change::{authenticate, authenticate_and_commit};
use super::keys;
use crate::access;
use crate::access::grant::{self, Grant};
use crate::access::{access_key, group, rules, user};
use crate::api::convert;
use crate::api::serve::Call;
use crate::core::page;
use crate::core::refusal::Refusal;

const PAGE_GRANTS: usize = 1000;

pub(crate) async fn change(call: Call, request: wire::ChangeGrantRequest) -> Result<wire::Changed, RpcError> {
    let wire::ChangeGrantRequest { path, grantee, add, remove } = request;
    let wire::Grantee { name, group, .. } = grantee.unwrap_or_default();
    authenticate_and_commit(
        call,
        Change::Grant(log::ChangeGrant { path, grantee: name, to_group: group, add, remove, to_everyone: false }),
    )
    .await
}

pub(crate) async fn list(call: Call, request: wire::ListGrantsRequest) -> Result<wire::ListGrantsReply, RpcError> {
    let session = authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let position = page::position(&request.page_token)?;
    let query = move |tables: &Connection| {
        let after = position.as_deref().map_or(Ok(("", UserId::new(0))), parse_position)?;
        let found = access::read::list(tables, session.caller(tables)?, &path, after, PAGE_GRANTS)?;
        let token = |last: &Grant| page::token(&format!("{} {}", last.grantee.get(), last.prefix));
        let next_page_token = found.get(PAGE_GRANTS - 1).map(token).unwrap_or_default();
        Ok(wire::ListGrantsReply { grants: to_wire(tables, &found)?, next_page_token })
    };
    call.scan(query).await
}

fn parse_position(position: &str) -> Result<(&str, UserId), Refusal> {
    let (grantee, prefix) = position.split_once(' ').ok_or_else(page::invalid_token)?;
    Ok((prefix, UserId::new(convert::check_number(grantee.parse().map_err(|_| page::invalid_token())?)?)))
}

pub(crate) async fn explain(call: Call, request: wire::ExplainRequest) -> Result<wire::ExplainReply, RpcError> {
    let session = authenticate(&call).await?;
    let (path, now) = (convert::parse_path(&request.path)?, call.context.now());
    let query = move |tables: &Connection| {
        let (mut user, mut subject) = session.user(tables)?;
        if !request.user.is_empty() && request.user != user.name {
            rules::authorize(tables, subject, &path, Rights::MANAGE)?;
            user = user::require_by_name(tables, &request.user)?;
            subject = user.unrestricted_caller();
        }
        let (_, rules) = rules::rules(tables, subject, &path)?;
        let key = subject.key.map(|id| access_key::by_id(tables, id)).transpose()?.flatten();
        // A caller with an access key learns nothing about the user's rights outside the key's path.
        let in_scope = !rules.key_allows.is_empty();
        Ok(wire::ExplainReply {
            rights: if user.enabled { rules.rights(subject) } else { Rights::NONE }.bits(),
            admin: in_scope && user.admin,
            owner: in_scope && rules.owner == Some(user.id),
            disabled: !user.enabled,
            grants: if in_scope {
                to_wire(tables, &grant::applicable_to(tables, user.id, &path)?)?
            } else {
                Vec::new()
            },
            key: key.map(|key| keys::to_wire(&key, &user, now)),
            user: user.name,
        })
    };
    call.read(query).await
}

fn to_wire(tables: &Connection, grants: &[Grant]) -> rusqlite::Result<Vec<wire::Grant>> {
    let convert = |grant: &Grant| {
        let grantee = match group::by_id(tables, grant.grantee)? {
            Some(group) => Some(wire::Grantee { name: group.name, group: true, everyone: false }),
            None => user::by_id(tables, grant.grantee)?.map(|user| wire::Grantee {
                name: user.name,
                group: false,
                everyone: false,
            }),
        };
        Ok(wire::Grant {
            path: grant.prefix.trim_end_matches('/').to_owned(),
            grantee,
            rights: grant.rights.bits(),
            suspended: false,
        })
    };
    grants.iter().map(convert).collect()
}
