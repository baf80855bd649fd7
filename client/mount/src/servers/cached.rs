//! Serves small files from the disk cache, with as few requests as the policy allows.
//!
//! Invariant (P9): a read skips the supernodes only under a delegation, which ends before the right to read does, and
//! is never granted where reads are audited. A lease promises neither, so an exclusive mount asks once per `open`.

use std::sync::Arc;

use bytes::Bytes;
use client::download::{CachedFile, Reader};
use common::ids::VersionId;
use futures::future::BoxFuture;
use proto::mounts::v1 as wire;

use super::Servers;
use crate::data::base::Base;
use crate::data::content::View;
use crate::data::extent::{Data, Extent};
use crate::error::Result;
use crate::state::State;
use crate::state::node::{Location, NodeId};

/// No supernode stores a larger file inline.
const INLINE_BYTES_MAX: u64 = 32 << 10;

impl Servers {
    /// The cached content of `base`, if the file `id` may be read without a request.
    pub(crate) fn find_delegated(&self, state: &mut State, id: NodeId, base: &Base) -> Option<CachedFile> {
        let cached = self.find_cached(base)?;
        let is_delegated = !state.tree.is_leased()
            && self.context.is_policy_confirmed(state, id)
            && state.tree.policy(id).trusts_cache();
        is_delegated.then_some(cached)
    }

    /// The bytes of `view`, if the disk cache has them and no request is needed.
    pub(crate) async fn read_delegated(&self, id: NodeId, view: &View) -> Option<Bytes> {
        let [Extent { data: Data::Base, skip, length, .. }] = *view.extents.as_slice() else { return None };
        if !self.cache.is_enabled() || view.base.is_fetched() {
            return None;
        }
        let cached = self.find_delegated(&mut self.context.state(), id, &view.base)?;
        cached.read(skip, length).await
    }

    /// In an exclusive mount, opens a cached inline file without fetching it again.
    pub(crate) async fn open_leased(&self, base: &Base, at: &Location) -> Option<Reader> {
        if !self.context.options.exclusive || self.find_inline(base).is_none() {
            return None;
        }
        let request = wire::LookupRequest { with_content: true, ..self.lookup_request(&at.place, at.number) };
        self.reader_of(base, self.look_up(request, Some(base)).await.ok()?.content)
    }

    /// The version that the mount knows at a name.
    pub(super) fn base_at(&self, parent: NodeId, name: &str) -> Option<Arc<Base>> {
        let tree = &mut self.context.state().tree;
        let id = tree.child(parent, name).ok()??;
        Some(Arc::clone(&tree.file(id).ok()?.content().base))
    }

    /// Sends a lookup once. If the file still has the content of `known`, that comes from the disk cache.
    pub(super) fn look_up<'a>(
        &'a self,
        mut request: wire::LookupRequest,
        known: Option<&'a Base>,
    ) -> BoxFuture<'a, Result<wire::LookupReply, client::Error>> {
        Box::pin(async move {
            let mut content = None;
            if request.with_content
                && let Some(base) = known
                && let Some(cached) = self.find_inline(base)
                && let Some(bytes) = cached.read(0, base.size).await
            {
                request.known_digest = Bytes::copy_from_slice(blake3::hash(&bytes).as_bytes());
                content = Some(bytes);
            }
            let mut reply = self.client.mounts().lookup(request).await?;
            if reply.omits_known_content
                && let Some(resolved) = &mut reply.content
            {
                resolved.content = content;
            }
            Ok(reply)
        })
    }

    fn find_inline(&self, base: &Base) -> Option<CachedFile> {
        if base.size > INLINE_BYTES_MAX { None } else { self.find_cached(base) }
    }

    fn find_cached(&self, base: &Base) -> Option<CachedFile> {
        let version = VersionId::new(base.version);
        self.client.mounts().cached_file(&self.cache, version, &base.digest, base.size).filter(|_| !base.is_lost())
    }
}
