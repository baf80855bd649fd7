//! Opens and continues uploads whose caller supplies one chunk at a time, and stores their progress.

use bytes::Bytes;
use common::ids::UploadId;
use common::path::RemotePath;
use futures::future::BoxFuture;

use super::handles::Uploads;
use crate::error::Error;
use crate::upload::chunked::progress::{self, UploadProgress};
use crate::upload::{ChunkedOptions, ChunkedUpload};

impl<'a> Uploads<'a> {
    /// Opens an upload.
    ///
    /// # Errors
    /// The supernodes refuse the upload, or the file needs too many chunks.
    pub fn open_chunked(
        self,
        path: &'a RemotePath,
        options: ChunkedOptions,
    ) -> BoxFuture<'a, Result<ChunkedUpload, Error>> {
        ChunkedUpload::open(&self.0.0, path, options)
    }

    /// Continues a resumable upload. The caller must be the user who opened it, with the same access key if one was
    /// used.
    ///
    /// # Errors
    /// `NotFound` for an unknown upload. `NotResumable` if it has expired, or was aborted or refused, or if its cluster
    /// was retired. `E_CLUSTER_SILENT` while the cluster that stores its first bytes is down.
    pub fn continue_chunked(self, id: UploadId) -> BoxFuture<'a, Result<ChunkedUpload, Error>> {
        ChunkedUpload::resume(&self.0.0, id)
    }

    /// Aborts a resumable upload, also if it has moved to another cluster.
    ///
    /// # Errors
    /// `NotFound` for an upload that is unknown or not resumable. `E_PUBLISHED` if it is complete.
    pub fn cancel_chunked(self, id: UploadId) -> BoxFuture<'a, Result<(), Error>> {
        ChunkedUpload::cancel(&self.0.0, id)
    }

    /// Advances the offset of an open upload, and atomically adds or replaces `parts`. The upload's session must be
    /// recorded in the supernodes' Raft log, not only in the leader's memory.
    ///
    /// The offset starts at 0. Only the first call stores its `header` (at most 32 KiB). A call takes at most 64 parts
    /// of 1 KiB, with indexes below 16,384.
    ///
    /// # Errors
    /// - `NotFound` if the session is not recorded, another user opened it, or the caller may not write at its path.
    /// - `Conflict` with `E_UPLOAD_OFFSET` if the stored offset is not `from_offset`.
    /// - `Conflict` with `E_UPLOAD_ENDED` if the upload is no longer open.
    /// - `Invalid` if `to_offset` is less than `from_offset`, or if `header` or `parts` exceeds the limits above.
    /// - `Full` if the stored progress of all uploads of the user has reached 256 MiB.
    pub async fn save_progress(
        self,
        upload: UploadId,
        from_offset: u64,
        to_offset: u64,
        header: Bytes,
        parts: Vec<(u32, Bytes)>,
    ) -> Result<(), Error> {
        progress::save(&self.0.0, upload, from_offset, to_offset, header, parts).await
    }

    /// Reads the progress of an upload, with the parts from index `first_part` on.
    ///
    /// # Errors
    /// `NotFound` as for [`Uploads::save_progress`], or if nothing was saved. `Conflict` with `E_UPLOAD_OFFSET`
    /// if the upload advanced between two pages of parts.
    pub async fn load_progress(self, upload: UploadId, first_part: u32) -> Result<UploadProgress, Error> {
        progress::load(&self.0.0, upload, first_part).await
    }
}
