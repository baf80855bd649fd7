//! Reads the stored content below the patches, from this cluster if possible. The nodes decode coded chunks and fetch
//! tiered ones.
//!
//! Invariant (P3): as in a client's read, every block is verified against the checksum that its writer computed, and a
//! chunk that is read whole is also verified against its digest. Always reading whole chunks would read a large one
//! again for each of the smaller chunks that replace it.
use std::ops::Range;
use std::sync::Arc;

use common::digest::ChunkHasher;
use common::units::BLOCK_BYTES;
use proto::error::RpcError;
use proto::names::v1::ResolvedPart;

use super::window::{Window, copy_overlap};
use crate::control::upload::blob::{Blob, BlobReader};
use crate::control::upload::links::Links;
use crate::peers::reader::LocatedChunk;

/// Reads one part at ascending offsets. The positions in its fields are relative to the part.
pub(super) struct PartReader {
    pub(super) part: ResolvedPart,
    blob: Blob,
    chunk_bytes: u64,
    first_chunk: Option<LocatedChunk>,
    /// No later byte is needed.
    end: u64,
    stream: Option<Stream>,
    frame: Vec<u8>,
    frame_range: Range<u64>,
}

/// A read of the blocks `range`, which lie in one chunk.
struct Stream {
    reader: BlobReader,
    range: Range<u64>,
    /// Set if `range` is the whole chunk.
    hasher: Option<Box<ChunkHasher>>,
}

impl PartReader {
    /// Opens the part of `window`, for reads up to the offset `end` in the file.
    pub(super) async fn open(links: &Arc<Links>, window: &Window, end: u64) -> Result<Self, RpcError> {
        let sources = window.clusters.iter().map(|location| links.peers.update_location(location));
        let sources = sources.collect::<Result<_, _>>()?;
        let ResolvedPart { version, offset, size, digest } = window.part.clone();
        let ticket = window.ticket.clone();
        let blob = Blob { links: Arc::clone(links), version, size, digest, ticket, sources, allowance: None };
        let (source, mut page) = blob.manifest(0..1).await?;
        Ok(Self {
            part: window.part.clone(),
            blob,
            chunk_bytes: page.chunk_bytes,
            first_chunk: page.chunks.pop().map(|chunk| (source, chunk)),
            end: end - offset,
            stream: None,
            frame: Vec::new(),
            frame_range: 0..0,
        })
    }

    /// Fills `bytes`, which begin at `offset` in the file and lie within the part.
    pub(super) async fn read(&mut self, bytes: &mut [u8], offset: u64) -> Result<(), RpcError> {
        let start = offset - self.part.offset;
        let mut position = start;
        while position < start + bytes.len() as u64 {
            if !self.frame_range.contains(&position) {
                self.fetch_frame(position).await?;
            }
            copy_overlap(bytes, start, &self.frame, self.frame_range.start);
            position = self.frame_range.end;
        }
        Ok(())
    }

    async fn fetch_frame(&mut self, position: u64) -> Result<(), RpcError> {
        let (start, mut stream) = match self.stream.take().filter(|_| position == self.frame_range.end) {
            Some(stream) => (position, stream),
            None => {
                let stream = self.begin_stream(position);
                (stream.range.start, stream)
            }
        };
        stream.reader.read_frame(&mut self.frame).await?;
        self.frame_range = start..start + self.frame.len() as u64;
        if let Some(hasher) = &mut stream.hasher {
            hasher.update(&self.frame);
        }
        if self.frame_range.end < stream.range.end {
            self.stream = Some(stream);
        } else if let Some(hasher) = &stream.hasher {
            self.blob.verify(&stream.reader, stream.range.end - stream.range.start, hasher)?;
        }
        Ok(())
    }

    fn begin_stream(&mut self, position: u64) -> Stream {
        let index = position / self.chunk_bytes;
        let offset = index * self.chunk_bytes;
        let length = (self.part.size - offset).min(self.chunk_bytes);
        let block = BLOCK_BYTES as u64;
        let blocks = (position - offset) / block * block..(self.end - offset).next_multiple_of(block).min(length);
        Stream {
            range: offset + blocks.start..offset + blocks.end,
            hasher: (blocks == (0..length)).then(|| Box::new(ChunkHasher::new(offset))),
            reader: self.blob.read(index as u32, blocks, self.first_chunk.take_if(|_| index == 0)),
        }
    }
}
