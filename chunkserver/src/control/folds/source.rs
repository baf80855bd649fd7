//! Fetches the windows of one fold from the supernodes.
use std::sync::Arc;
use std::time::Duration;

use common::ids::UploadId;
use common::time::Instant;
use parking_lot::Mutex;
use proto::error::RpcError;
use proto::registry::v1::ReadFoldRequest;

use super::window::Window;
use crate::control::upload::links::Links;

/// An older window is fetched again, to renew its ticket and its list of clusters.
const WINDOW_AGE_MAX: Duration = Duration::from_secs(10);

pub(super) struct FoldSource {
    pub(super) links: Arc<Links>,
    upload: UploadId,
    /// Guards the latest window and the time of its arrival. A window often spans many chunks.
    latest: Mutex<Option<(Arc<Window>, Instant)>>,
}

impl FoldSource {
    pub(super) fn new(links: Arc<Links>, upload: UploadId) -> Self {
        Self { links, upload, latest: Mutex::default() }
    }

    /// Returns a window that contains `offset`.
    pub(super) async fn window_at(&self, offset: u64) -> Result<Arc<Window>, RpcError> {
        let cluster = &self.links.cluster;
        if let Some((window, arrival)) = &*self.latest.lock()
            && window.range.contains(&offset)
            && cluster.clock.now().since(*arrival) < WINDOW_AGE_MAX
        {
            return Ok(Arc::clone(window));
        }
        let request = ReadFoldRequest {
            cluster_id: cluster.cluster_id().bytes().to_vec().into(),
            epoch: cluster.require_leadership()?.epoch.get(),
            affiliation: Some(cluster.affiliation().await?),
            upload_id: self.upload.get(),
            offset,
        };
        let window = Arc::new(Window::parse(cluster.supernodes.read_fold(&request).await?, offset)?);
        *self.latest.lock() = Some((Arc::clone(&window), cluster.clock.now()));
        Ok(window)
    }
}
