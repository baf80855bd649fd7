//! Reads the content of a file, with its unpublished changes.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::OpenFiles;
use super::append::Placement;
use crate::data::content::View;
use crate::error::{Errno, Error, Result};
use crate::state::node::{Location, NodeId};

impl OpenFiles {
    /// A view of `range`, once its bytes have their final offsets.
    pub(super) async fn view_placed(&self, id: NodeId, range: Range<u64>) -> Result<(View, Location)> {
        let mut placement = Placement::default();
        loop {
            {
                let state = &mut *self.context.working_state()?;
                if !self.must_place(state, id, range.end, &placement)? {
                    let file = state.tree.file(id)?;
                    let passes_end = range.end > file.content().size;
                    // A lost file shows one byte more than it has. After a short read, the kernel would show its true
                    // size, and a program would take it for complete.
                    if passes_end && file.is_lost() {
                        return Err(Error::new(Errno::IO, "the content of the file is lost"));
                    }
                    file.growth.is_end_cached |= passes_end;
                    return Ok((file.content().view(range), state.tree.location(id)?));
                }
            }
            self.place_appends(id, &mut placement).await?;
        }
    }

    pub(crate) async fn read_node(&self, id: NodeId, offset: u64, length: u64) -> Result<Bytes> {
        let end = offset.saturating_add(length);
        let mut may_drain = true;
        loop {
            let (view, location) = self.view_placed(id, offset..end).await?;
            let base = Arc::clone(&view.base);
            let read = match self.servers.read_delegated(id, &view).await {
                Some(cached) => Ok(cached),
                None => self.servers.read_view(view, &location).await,
            };
            let error = match read {
                Ok(bytes) => {
                    self.context.counts.lock().read_bytes += bytes.len() as u64;
                    return Ok(bytes);
                }
                Err(error) => error,
            };
            // A publication of this mount may have replaced the base or ended a draft. Wait until it is recorded.
            drop(self.context.take_turn(Some(id)).await);
            // A user who may not read the whole bucket finds a file only once its queued move is sent.
            let may_have_moved = error.errno == Errno::STALE && self.context.policy(id).queues_changes();
            let has_drained = may_have_moved && std::mem::take(&mut may_drain) && self.context.drain().await.is_ok();
            if !has_drained && Arc::ptr_eq(&base, &self.context.working_state()?.tree.file(id)?.content().base) {
                return Err(error);
            }
        }
    }
}
