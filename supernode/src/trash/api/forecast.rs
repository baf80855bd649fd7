//! Tells whether the content at a path would be kept if the caller deleted or replaced it.

use proto::error::RpcError;
use proto::rights::Rights;
use proto::trash::v1 as wire;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::model::access::rules;
use crate::model::apply_context::ApplyContext;
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::error::ApplyError;
use crate::model::write::author::{Address, Author};
use crate::model::write::writer::Timing;

pub(crate) async fn handle(call: Call, request: wire::ForecastRequest) -> Result<wire::ForecastReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    let now = context.now();
    let entries_max = context.entries_per_user_max;
    let timing = Timing { trash_keep_millis: context.config.timings.trash_keep.as_millis(), ..Timing::default() };
    let fate = call
        .read(move |tables| {
            let at = ApplyContext::new(tables, now, entries_max);
            find(Author { at, caller: session.caller(tables)?, timing }, &request)
        })
        .await?;
    Ok(wire::ForecastReply { fate: fate.into() })
}

/// Needs the right to see the entry, because the answer tells whether it exists (P9).
pub(crate) fn find(author: Author<'_>, request: &wire::ForecastRequest) -> Result<wire::Fate, ApplyError> {
    let Author { at, caller, .. } = author;
    let path = convert::parse_path(&request.path)?;
    let may_read = rules::rights(at.tables, caller, &path)?.contains(Rights::READ);
    let target = author.authorize(Address::Path(&path), if may_read { Rights::READ } else { Rights::LIST })?;
    target.permit.clone().require_live(&path)?;
    check_read(at.tables, caller, &path, Extent::Entry)?;
    target.forecast(request)
}
