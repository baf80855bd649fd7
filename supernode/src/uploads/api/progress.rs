//! Saves and loads the progress of resumable uploads.

use common::ids::UploadId;
use proto::access::v1 as wire;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::refusal::Refusal;
use crate::uploads::apply::save_progress::validate as validate_progress;
use crate::uploads::progress;

const PAGE_PARTS_MAX: u32 = 512;

pub(crate) async fn save(call: Call, request: wire::SaveUploadProgressRequest) -> Result<wire::Changed, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    call.context.require_leader()?;
    let wire::SaveUploadProgressRequest { upload_id, from_offset, to_offset, header, parts } = request;
    let parts = parts.into_iter().map(|part| log::ProgressPart { index: part.index, content: part.content }).collect();
    let command =
        log::SaveProgress { caller: Some(session.to_log_caller()), upload_id, from_offset, to_offset, header, parts };
    validate_progress(&command)?;
    session.propose(&call, Command::SaveProgress(command)).await?;
    Ok(wire::Changed { changed: true })
}

pub(crate) async fn load(
    call: Call,
    request: wire::LoadUploadProgressRequest,
) -> Result<wire::LoadUploadProgressReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let id = UploadId::new(request.upload_id);
    convert::check_number(id.get()).map_err(|_| Refusal::no_upload(id))?;
    let query = move |tables: &Connection| {
        progress::authorize(tables, session.caller(tables)?, id)?;
        let stored = progress::of_upload(tables, id)?.ok_or_else(|| Refusal::no_upload(id))?;
        progress::check_offset(stored.offset, request.if_offset.unwrap_or(stored.offset))?;
        let rows = progress::parts(tables, id, request.first_part, PAGE_PARTS_MAX + 1)?;
        let mut parts = rows.into_iter().map(|(index, content)| wire::ProgressPart { index, content: content.into() });
        Ok(wire::LoadUploadProgressReply {
            offset: stored.offset,
            header: stored.header.into(),
            parts: parts.by_ref().take(PAGE_PARTS_MAX as usize).collect(),
            next_part: parts.next().map(|part| part.index),
        })
    };
    call.read(query).await
}
