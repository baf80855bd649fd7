//! Returns the entry at a path.

use common::time::ClusterTime;
use proto::error::RpcError;
use proto::names::v1 as wire;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::permission::Caller;
use crate::files::read::details::add_details;
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::error::ApplyError;
use crate::model::names::entry::{self, Entry};

pub(crate) async fn handle(call: Call, request: wire::StatRequest) -> Result<wire::Entry, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let asked = (request, call.context.now());
    let found = call.read(move |tables| find(tables, session.caller(tables)?, &asked)).await?;
    Ok(session.show(found))
}

pub(super) fn find(
    tables: &Connection,
    caller: Caller,
    (request, now): &(wire::StatRequest, ClusterTime),
) -> Result<Entry, ApplyError> {
    let path = convert::parse_path(&request.path)?;
    check_read(tables, caller, &path, if request.details { Extent::Tree } else { Extent::Entry })?;
    let mut found = entry::stat(tables, caller, &path)?;
    if request.details {
        add_details(tables, caller, *now, std::slice::from_mut(&mut found))?;
    }
    Ok(found)
}
