//! Tells an importer whether a key has had a version before.

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};
use proto::objects::v1::{FindImportReply, FindImportRequest};
use proto::rights::Rights;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::access::by_key;
use crate::model::names::past_imports;

pub(crate) async fn handle(call: Call, request: FindImportRequest) -> Result<FindImportReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let FindImportRequest { bucket, key, origin } = request;
    let query = move |tables: &Connection| {
        let caller = session.caller(tables)?;
        check(caller, Action::Administer("import versions"))?;
        let permit = by_key::authorize(tables, caller, &by_key::key_path(&bucket, &key)?, Rights::READ)?;
        let was_imported = past_imports::contains(tables, permit.bucket.id, &key, &origin.unwrap_or_default())?;
        if !was_imported && past_imports::is_scanning(tables)? {
            let message = "the supernodes are still recording the imports from before their upgrade";
            return Err(Refusal::new(Kind::Busy, ErrorCode::Busy, message).into());
        }
        Ok(FindImportReply { was_imported })
    };
    call.read(query).await
}
