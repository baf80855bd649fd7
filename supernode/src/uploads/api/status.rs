//! Converts the state of an upload for replies.

use common::ids::UploadId;
use common::lifecycle::Session as State;
use proto::error::RpcError;
use proto::names::v1 as wire;

use crate::context::Context;
use crate::context::convert::entry;
use crate::uploads::read::{Upload, is_synchronous};

/// The state "published" acknowledges the upload. With synchronous replication, it therefore waits for a second site.
pub(crate) async fn upload(context: &Context, upload: Upload) -> Result<wire::UploadStatus, RpcError> {
    let session = upload.session;
    let id = session.id;
    if session.state == State::Published
        && context.group.spans_sites()
        && context.read_local(move |tables| is_synchronous(tables, id)).await?
    {
        context.require_leader()?;
        context.wait_for_other_site().await?;
    }
    Ok(wire::UploadStatus {
        upload_id: id.get(),
        state: state(session.state).into(),
        entry: upload.entry.map(entry),
        refused_code: session.refused_code,
        refused_message: session.refused_message,
        replicating: upload.held,
        awaits_recall: upload.awaits_recall,
    })
}

pub(crate) fn open_upload(id: UploadId) -> wire::UploadStatus {
    wire::UploadStatus { upload_id: id.get(), state: wire::UploadState::Open.into(), ..wire::UploadStatus::default() }
}

pub(crate) const fn state(state: State) -> wire::UploadState {
    match state {
        State::Open => wire::UploadState::Open,
        State::Published => wire::UploadState::Published,
        State::Refused => wire::UploadState::Refused,
        State::Aborted => wire::UploadState::Aborted,
    }
}
