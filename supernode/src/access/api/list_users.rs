//! Lists users. An administrator sees all users; other callers see only themselves.

use proto::error::RpcError;
use proto::names::v1 as wire;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::page;
use crate::core::permission::{Action, check};
use crate::model::access::{user, user_defaults};
use crate::model::error::ApplyError;

/// Clients of release 0.4.0 read only the first page, so it must not shrink.
const PAGE_USERS: u32 = if cfg!(test) { 2 } else { 10_000 };

pub(crate) async fn handle(call: Call, request: wire::ListUsersRequest) -> Result<wire::ListUsersReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let query = move |tables: &Connection| {
        let (own, caller) = session.user(tables)?;
        if request.defaults {
            check(caller, Action::Administer("see the default quota"))?;
            let default_quota_bytes = user_defaults::quota_bytes(tables)?;
            return Ok(wire::ListUsersReply { default_quota_bytes, ..Default::default() });
        }
        // A caller who has lost the role since the first page must get an error, not a partial list.
        match check(caller, Action::Administer("list all users")) {
            Ok(()) => read_page(tables, &request.page_token),
            Err(_) if request.page_token.is_empty() => {
                Ok(wire::ListUsersReply { users: vec![convert::own_user(&own, caller.key)], ..Default::default() })
            }
            Err(refusal) => Err(refusal.into()),
        }
    };
    call.scan(query).await
}

fn read_page(tables: &Connection, token: &str) -> Result<wire::ListUsersReply, ApplyError> {
    let users = user::after(tables, &page::position(token)?.unwrap_or_default(), PAGE_USERS)?;
    let next_page_token = users.get(PAGE_USERS as usize - 1).map(|last| page::token(&last.name)).unwrap_or_default();
    Ok(wire::ListUsersReply {
        users: users.iter().map(convert::user).collect(),
        next_page_token,
        default_quota_bytes: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::fixture::TestGroup;

    #[test]
    fn users_beyond_a_page_are_on_the_next_one() {
        let group = TestGroup::new();
        let first = read_page(&group.tables, "").unwrap();
        let second = read_page(&group.tables, &first.next_page_token).unwrap();
        let names = Vec::from_iter(first.users.iter().chain(&second.users).map(|user| user.name.as_str()));
        assert_eq!(names, ["ada", "bob", "root"]);
        assert_eq!((second.users.len(), second.next_page_token.as_str()), (1, ""));
    }
}
