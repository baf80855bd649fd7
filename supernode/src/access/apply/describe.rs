//! The audit records and the stored replies of the commands that change one user.

use common::ids::UserId;

use crate::context::convert;
use crate::model::access::user;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::user_name;
use crate::model::audit::event::{Event, Topic};
use crate::model::command::{EncodedReply, encode};

pub(super) fn event(
    at: ApplyContext<'_>,
    topic: Topic,
    action: &str,
    user_id: u64,
    detail: &str,
) -> rusqlite::Result<Event> {
    Ok(topic.event(action, "", &format!("user:{}", user_name(at, user_id)?), detail))
}

pub(super) const fn role(admin: bool) -> &'static str {
    if admin { "admin" } else { "user" }
}

pub(super) fn reply(at: ApplyContext<'_>, user_id: u64) -> EncodedReply {
    Ok(user::by_id(at.tables, UserId::new(user_id))?.map(|user| encode(&convert::user(&user))))
}
