//! What the clusters have reported about uploads, until the loop that purges trash reads it.

use std::collections::BTreeMap;

use common::ids::UploadId;
use parking_lot::Mutex;
use raft_server::row::NUMBER_MAX;

/// Further uploads are not recorded, which can only delay a purge.
const UPLOADS_MAX: usize = 16_384;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UploadReport {
    /// Without holes and further replicas.
    pub(crate) stored_bytes: u64,
    /// The disks had no room for one of its chunks.
    pub(crate) is_refused: bool,
}

#[derive(Debug, Default)]
pub(crate) struct UploadReports(Mutex<BTreeMap<UploadId, UploadReport>>);

impl UploadReports {
    /// Returns whether there are reports to read.
    pub(crate) fn record(&self, stored: impl Iterator<Item = (u64, u64)>, refused: &[u64]) -> bool {
        let reports = &mut *self.0.lock();
        let refused = refused.iter().map(|id| (*id, 0, true));
        let stored = stored.map(|(id, bytes)| (id, bytes, false));
        let room = UPLOADS_MAX.saturating_sub(reports.len());
        for (id, bytes, is_refused) in refused.chain(stored).filter(|(id, ..)| *id <= NUMBER_MAX).take(room) {
            let report = reports.entry(UploadId::new(id)).or_default();
            report.stored_bytes = report.stored_bytes.saturating_add(bytes);
            report.is_refused |= is_refused;
        }
        !reports.is_empty()
    }

    pub(crate) fn take(&self) -> BTreeMap<UploadId, UploadReport> {
        std::mem::take(&mut self.0.lock())
    }
}
