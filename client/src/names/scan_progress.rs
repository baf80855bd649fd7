//! The progress of a search or a sum.

use proto::names::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

/// The progress of a scan of a tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
#[non_exhaustive]
pub struct ScanProgress {
    /// The number of examined files. A page of the REST API counts only its own, so add up the pages.
    pub scanned_files: u64,
    /// An estimate of the files that the whole scan examines. Null if there is none, as on the last page.
    #[schema(required)]
    pub total_files: Option<u64>,
}

impl ScanProgress {
    /// The progress after a further page.
    pub(super) fn after_page(self, page: wire::ScanProgress) -> Self {
        let scanned_files = self.scanned_files.saturating_add(page.scanned_files);
        Self { scanned_files, total_files: page.total_files.or(self.total_files) }
    }
}
