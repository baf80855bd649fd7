//! Reports lookups in the shared cache to a supernode, which exports them as metrics. A failed report is dropped.

use std::sync::Arc;
use std::time::Duration;

use common::task;
use proto::names::v1 as wire;

use super::{CallSpec, Router};
use crate::error::Error;

const GIVE_UP_AFTER: Duration = Duration::from_secs(5);

impl Router {
    /// Reports in the background, unless the last report is younger than `period`.
    pub(crate) fn report_cache_use(self: &Arc<Self>, period: Duration) {
        let Some(counts) = self.shared_cache.as_ref().and_then(|cache| cache.take_unreported(period)) else {
            return;
        };
        let [hits, misses, wrong, unavailable] = [counts.hits, counts.misses, counts.wrong, counts.unavailable]
            .map(|count| u32::try_from(count).unwrap_or(u32::MAX));
        let (router, message) = (Arc::clone(self), wire::ReportCacheUseRequest { hits, misses, wrong, unavailable });
        self.reporting.spawn(task::boxed(async move {
            let spec = CallSpec::any("report cache use", router.supernodes());
            let spec = CallSpec { give_up_after: Some(GIVE_UP_AFTER), ..spec };
            let reply: Result<wire::ReportCacheUseReply, Error> = router.ask(spec, message).await;
            if let Err(error) = reply {
                tracing::debug!(%error, "cannot report shared cache lookups to a supernode");
            }
        }));
    }
}
