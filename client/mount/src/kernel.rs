//! The mount's view of the kernel's caches.

use std::ops::Range;

use futures::future::BoxFuture;

use crate::state::node::{EntryName, NodeId};

/// The caches of the kernel. Each method begins its work at once, so its future need not be polled. The work may not
/// end until other calls have been answered.
pub trait KernelCache: Send + Sync {
    /// Drops the pages and the attributes of a file.
    fn forget_content(&self, node: NodeId) -> BoxFuture<'static, ()>;
    /// Drops the pages of `ranges`, in that order, and the attributes. No range may be empty.
    fn forget_pages(&self, node: NodeId, ranges: Vec<Range<u64>>) -> BoxFuture<'static, ()>;
    fn forget_names(&self, entries: Vec<EntryName>) -> BoxFuture<'static, ()>;
}

/// The caches of a mount that no kernel uses.
pub(crate) struct NoKernel;

impl KernelCache for NoKernel {
    fn forget_content(&self, _: NodeId) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    fn forget_pages(&self, _: NodeId, _: Vec<Range<u64>>) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    fn forget_names(&self, _: Vec<EntryName>) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}
