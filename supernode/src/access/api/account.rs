//! Finds the account that a request is about.
//!
//! The request may revoke the caller's own login, so a retry after a lost reply must work without a valid login.

use common::ids::UserId;
use proto::error::RpcError;
use proto::names_log::v1::command::Body as Command;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::access::user;
use crate::model::error::ApplyError;
use crate::model::requests::stored_reply;

pub(super) struct Account {
    pub(super) id: UserId,
    pub(super) name: String,
    /// Whether the request is a retry and was already applied. If so, its command only returns the stored reply.
    pub(super) is_answered: bool,
}

/// Finds the account named `asked`, or the caller's own if `asked` is empty. `command` builds the request's command for
/// a user. If the action is restricted to administrators, `administer` names the action. Errors: `Denied`: the caller
/// may not change the account, and does not learn whether the account exists (P9). `Conflict`: the idempotency key was
/// used for another request. `NotLeader`: this supernode is not the leader.
pub(super) async fn find(
    call: &Call,
    session: LoginSession,
    asked: String,
    administer: Option<&'static str>,
    command: impl Fn(UserId) -> Command + Send + 'static,
) -> Result<Account, RpcError> {
    call.context.require_leader()?;
    let key = call.key;
    let find = move |tables: &rusqlite::Connection| {
        let named = match asked.as_str() {
            "" => user::by_id(tables, session.user_id())?,
            name => user::by_name(tables, name)?,
        };
        let id = named.as_ref().map(|user| user.id);
        let kept = match key.zip(id) {
            Some((key, id)) => stored_reply(tables, &key.dedupe(session.principal, &command(id))),
            None => Ok(None),
        };
        let is_answered = matches!(kept, Ok(Some(_)));
        if !is_answered {
            let action = administer.map_or(Action::Account { name: &asked, id }, Action::Administer);
            check(session.caller(tables)?, action)?;
            kept?;
        }
        let user = named.ok_or_else(|| Refusal::no_user(&asked))?;
        Ok::<_, ApplyError>(Account { id: user.id, name: user.name, is_answered })
    };
    call.context.read_local(find).await
}
