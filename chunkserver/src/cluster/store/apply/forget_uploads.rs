//! Deletes the rows of uploads that ended long ago, and the rows of their versions. Keeps an upload until the names
//! group knows that the upload has ended. Returns the number of deleted uploads.

use common::ids::UploadId;
use common::time::ClusterTime;
use proto::cluster_log::v1 as log;
use raft_server::row::{self, sql};

use super::ApplyContext;
use crate::cluster::store::{counter, upload};

pub(super) fn apply(at: ApplyContext<'_>, command: &log::ForgetUploads) -> rusqlite::Result<u32> {
    let before = ClusterTime::from_millis(command.ended_before_millis);
    let (mut forgotten, mut highest) = (0, upload::highest_forgotten_id(at.tables)?);
    for upload in command.upload_ids.iter().copied().map(UploadId::new) {
        if upload::forget(at.tables, upload, before)? {
            let version = "DELETE FROM versions WHERE version = ?1 AND state = 6";
            row::execute(at.tables, version, [sql(upload.version())])?;
            highest = highest.max(upload);
            forgotten += 1;
        }
    }
    counter::UPLOADS_FORGOTTEN.set(at.tables, highest.get())?;
    Ok(forgotten)
}
