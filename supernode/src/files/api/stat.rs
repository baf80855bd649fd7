//! Returns the entry at a path.

use proto::error::RpcError;
use proto::names::v1 as wire;

use crate::access::api::session::LoginSession;
use crate::api::convert;
use crate::api::serve::Call;
use crate::files::read::entry;

pub(crate) async fn handle(call: Call, request: wire::StatRequest) -> Result<wire::Entry, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let found = call.read(move |tables| entry::stat(tables, session.caller(tables)?, &path)).await?;
    Ok(session.show(found))
}
