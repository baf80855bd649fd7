//! Abandons the uploads that are still open, unless their clients have been active since `silent_since_millis`. Returns
//! each given upload that is now abandoned, even if it was abandoned earlier.

use common::ids::UploadId;
use common::lifecycle::{Upload, UploadEvent};
use common::time::ClusterTime;
use proto::cluster_log::v1 as log;
use raft_server::row::{self, TableRow, sql};

use super::ApplyContext;
use crate::cluster::store::counter;
use crate::cluster::store::upload::{self, UploadRow};

pub(super) fn apply(at: ApplyContext<'_>, command: &log::AbandonUploads) -> rusqlite::Result<log::AbandonedReply> {
    let silent_since = command.silent_since_millis.map(ClusterTime::from_millis);
    let mut upload_ids = Vec::with_capacity(command.upload_ids.len());
    for upload in command.upload_ids.iter().copied().map(UploadId::new) {
        let state = match upload::find(at.tables, upload)? {
            None => {
                let (number, state) = (upload::next_number(at.tables)?, Upload::Abandoned);
                let (heard, ended) = (at.now, Some(at.now));
                UploadRow { number, upload, state, chunk_bytes: 0, heard, ended }.insert(at.tables)?;
                state
            }
            Some(row) => match row.state.next(UploadEvent::Abandon) {
                Ok(next) if silent_since.is_none_or(|since| row.heard <= since) => {
                    upload::set_state(at.tables, row.number, next, Some(at.now))?;
                    counter::UPLOADS_OPEN.add(at.tables, -1)?;
                    next
                }
                Ok(_) | Err(_) => row.state,
            },
        };
        if state == Upload::Abandoned {
            let unreported = "INSERT OR IGNORE INTO abandons_unreported (upload_id) VALUES (?1)";
            row::execute(at.tables, unreported, [sql(upload)])?;
            upload_ids.push(upload.get());
        }
    }
    Ok(log::AbandonedReply { upload_ids })
}
