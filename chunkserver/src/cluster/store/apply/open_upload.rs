//! Creates the row of an upload, or returns the existing one.

use common::ids::{ClusterUploadSeq, UploadId};
use common::lifecycle::Upload;
use proto::cluster_log::v1 as log;
use proto::cluster_log::v1::opened_reply::Result as Opened;
use raft_server::row::TableRow;

use super::ApplyContext;
use crate::cluster::store::counter;
use crate::cluster::store::upload::{self, UploadRow};

pub(super) fn apply(at: ApplyContext<'_>, command: &log::OpenUpload) -> rusqlite::Result<log::OpenedReply> {
    let upload = UploadId::new(command.upload_id);
    let reply = |result: Opened, number: ClusterUploadSeq| {
        Ok(log::OpenedReply { result: result.into(), upload_number: number.get() })
    };
    if let Some(row) = upload::find(at.tables, upload)? {
        return reply(if row.state.may_be_written() { Opened::Open } else { Opened::Ended }, row.number);
    }
    if upload <= upload::highest_forgotten_id(at.tables)? {
        return reply(Opened::Forgotten, ClusterUploadSeq::default());
    }
    if counter::UPLOADS_OPEN.get(at.tables)? >= command.open_max {
        return reply(Opened::TooMany, ClusterUploadSeq::default());
    }
    counter::UPLOADS_OPEN.next(at.tables)?;
    let number = match command.upload_number.map(ClusterUploadSeq::new) {
        Some(given) if upload::is_reserved(at.tables, given)? => given,
        Some(_) | None => upload::next_number(at.tables)?,
    };
    let chunk_bytes = command.chunk_bytes;
    let row = UploadRow { number, upload, state: Upload::Open, chunk_bytes, heard: at.now, ended: None };
    row.insert(at.tables)?;
    reply(Opened::Open, number)
}
