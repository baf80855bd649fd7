//! Changes and lists groups, and removes users.

use proto::access::v1 as wire;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use rusqlite::Connection;

use crate::context::access_change::authenticate_and_commit;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::page;
use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::{group, user};
use crate::model::error::ApplyError;

/// A page ends once it has this many names of groups and members.
const PAGE_NAMES: usize = 10_000;

pub(crate) async fn remove_user(call: Call, request: wire::RemoveUserRequest) -> Result<wire::Changed, RpcError> {
    authenticate_and_commit(call, Change::RemoveUser(request.name)).await
}

pub(crate) async fn create(call: Call, request: wire::CreateGroupRequest) -> Result<wire::Changed, RpcError> {
    authenticate_and_commit(call, Change::CreateGroup(request.name)).await
}

pub(crate) async fn delete(call: Call, request: wire::DeleteGroupRequest) -> Result<wire::Changed, RpcError> {
    authenticate_and_commit(call, Change::DeleteGroup(request.name)).await
}

pub(crate) async fn change_members(call: Call, request: wire::ChangeMembersRequest) -> Result<wire::Changed, RpcError> {
    let wire::ChangeMembersRequest { group, add, remove } = request;
    authenticate_and_commit(call, Change::Members(log::ChangeMembers { group, add, remove })).await
}

pub(crate) async fn list(call: Call, request: wire::ListGroupsRequest) -> Result<wire::ListGroupsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    call.scan(move |tables| read_page(tables, session.caller(tables)?, &request)).await
}

fn read_page(
    tables: &Connection,
    caller: Caller,
    request: &wire::ListGroupsRequest,
) -> Result<wire::ListGroupsReply, ApplyError> {
    let own = group::of_user(tables, user::account(tables, caller, "")?.id)?;
    let mut groups = match request.name.as_str() {
        "" => group::after(tables, &page::position(&request.page_token)?.unwrap_or_default())?,
        name => Vec::from_iter(group::by_name(tables, name)?),
    };
    if check(caller, Action::Administer("list all groups")).is_err() {
        groups.retain(|group| own.contains(&group.id));
    }
    if groups.is_empty() && !request.name.is_empty() {
        return Err(Refusal::no_group(&request.name).into());
    }
    let (mut reply, mut names) = (wire::ListGroupsReply::default(), 0);
    for group in groups {
        if let Some(last) = reply.groups.last().filter(|_| names >= PAGE_NAMES) {
            reply.next_page_token = page::token(&last.name);
            break;
        }
        let members = group::member_names(tables, group.id)?;
        names += 1 + members.len();
        reply.groups.push(wire::Group { name: group.name, members });
    }
    Ok(reply)
}
