//! Produces one chunk of a fold, frame by frame: zeros, overlaid with the base and then with the patches.
use std::ops::Range;
use std::sync::Arc;

use proto::bulk::frame::DATA_BYTES_MAX;
use proto::error::RpcError;

use super::base::PartReader;
use super::source::FoldSource;
use super::window::{Window, copy_overlap, relative};
use crate::control::upload::chunk::Frames;

pub(super) struct FoldedChunk {
    source: Arc<FoldSource>,
    /// The bytes of the file that are still to be produced.
    unread: Range<u64>,
    window: Option<Arc<Window>>,
    base: Option<PartReader>,
}

impl FoldedChunk {
    pub(super) const fn new(source: Arc<FoldSource>, range: Range<u64>) -> Self {
        Self { source, unread: range, window: None, base: None }
    }

    /// Copies the base into `bytes`, which are the next of the chunk and lie within `window`.
    async fn read_base(&mut self, window: &Window, bytes: &mut [u8]) -> Result<(), RpcError> {
        let offset = self.unread.start;
        let wanted = window.within_part(&(offset..offset + bytes.len() as u64));
        if let Some(content) = &window.inline {
            copy_overlap(bytes, offset, content, window.part.offset);
        } else if window.patched_bytes(&wanted) < wanted.end - wanted.start {
            let mut base = match self.base.take().filter(|base| base.part == window.part) {
                Some(base) => base,
                None => PartReader::open(&self.source.links, window, self.unread.end).await?,
            };
            base.read(bytes.get_mut(relative(&wanted, offset)).unwrap_or_default(), wanted.start).await?;
            self.base = Some(base);
        }
        Ok(())
    }
}

impl Frames for FoldedChunk {
    async fn read(&mut self, frame: &mut Vec<u8>) -> Result<(), RpcError> {
        *frame = vec![0; (self.unread.end - self.unread.start).min(DATA_BYTES_MAX as u64) as usize];
        let mut unfilled = frame.as_mut_slice();
        while !unfilled.is_empty() {
            let offset = self.unread.start;
            let window = match self.window.take().filter(|window| window.range.contains(&offset)) {
                Some(window) => window,
                None => self.source.window_at(offset).await?,
            };
            let length = (window.range.end - offset).min(unfilled.len() as u64);
            let (bytes, rest) = unfilled.split_at_mut(length as usize);
            self.read_base(&window, bytes).await?;
            window.overlay(bytes, offset);
            unfilled = rest;
            self.unread.start += length;
            self.window = Some(window);
        }
        self.source.links.cluster.metrics.fold_bytes.inc_by(frame.len() as u64);
        Ok(())
    }
}
