//! [`StoredBytes`]: the bytes that uploads have stored since the last report. Only these cause a purge of trash (P6).

use std::collections::BTreeMap;

use common::ids::UploadId;
use parking_lot::Mutex;

/// The uploads in one report. Further ones are not reported, which can only delay a purge.
const UPLOADS_MAX: usize = 8192;

#[derive(Default)]
pub(crate) struct StoredBytes(Mutex<BTreeMap<UploadId, u64>>);

impl StoredBytes {
    pub(crate) fn add(&self, upload: UploadId, bytes: u64) {
        let uploads = &mut *self.0.lock();
        if let Some(sum) = uploads.get_mut(&upload) {
            *sum = sum.saturating_add(bytes);
        } else if bytes > 0 && uploads.len() < UPLOADS_MAX {
            uploads.insert(upload, bytes);
        }
    }

    /// Returns the upload ids and bytes for the next heartbeat.
    pub(crate) fn take(&self) -> impl Iterator<Item = (u64, u64)> + use<> {
        std::mem::take(&mut *self.0.lock()).into_iter().map(|(upload, bytes)| (upload.get(), bytes))
    }
}
