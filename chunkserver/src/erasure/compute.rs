//! Computes the content of a fragment or a replica from the other forms of its chunk, and verifies new stripes.
//!
//! Invariant (P3): the content is complete only if the whole chunk matched its committed digest. The exception is a new
//! data fragment, which is a plain part of a replica: [`verify`] checks it before the chunk relies on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use chunkstore::record::Stored;
use common::digest::ChunkHasher;
use common::ids::AttemptId;
use futures::future::try_join_all;
use futures::stream::{self, StreamExt};
use prost::bytes::Bytes;
use proto::bulk::message::Failure;
use proto::erasure::{CELL_BYTES_MAX, Code, Fragment, Label, Layout, chunk_of};
use proto::ticket::Principal;
use rusqlite::Connection;

use super::source::{ChunkStream, Sources, to_failure};
use crate::cluster::Cluster;
use crate::cluster::store::{chunk, manifest, origin, version};
use crate::data_plane::copy::{self, PlannedCopy};
use crate::data_plane::server::DataPlane;

/// Like [`copy::copy`], for a chunk that has fragments, or for one of these.
pub(crate) async fn copy(
    cluster: &Arc<Cluster>,
    plane: &DataPlane,
    mut planned: PlannedCopy,
) -> Result<Stored, Failure> {
    let attempt = planned.meta.replica.attempt();
    // This read also makes the local tables as recent as the plan.
    let query = move |tables: &Connection| Ok((label(tables, chunk_of(attempt))?, chunk::find(tables, attempt)?));
    let (label, row) = cluster.read(query).await.map_err(|error| to_failure(cluster, error))?;
    let mut chunk = ChunkStream::new(Sources::find(cluster, plane, chunk_of(attempt), Principal::NOBODY).await?);
    let fragment = Fragment::from_id(attempt);
    if let Some(label) = label {
        planned.meta.path_hint = if fragment.is_some() { label.to_string() } else { label.path_hint };
    }
    let is_plain_part = fragment.is_some_and(|it| it.number < it.code.data())
        && row.is_some_and(|row| !row.needs_replicas())
        && chunk.restrict_to_replicas();
    let hasher = (!is_plain_part).then(|| chunk.sources.described.hasher());
    let frames = stream::try_unfold(Computation { chunk, fragment, hasher, offset: 0 }, |mut work| async move {
        Ok(work.next_frame().await?.map(|frame| (frame, work)))
    });
    copy::copy(plane, &planned, Some(frames.boxed())).await
}

fn label(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<Option<Label>> {
    let Some(chunk) = chunk::find(tables, attempt)? else { return Ok(None) };
    Ok(Some(Label {
        length: chunk.length,
        file_digest: version::find(tables, chunk.version)?.filter(|it| it.chunk_count == 1).map(|it| it.digest),
        path_hint: origin::path_of(tables, manifest::newest_holder(tables, &chunk)?)?,
    }))
}

struct Computation {
    chunk: ChunkStream,
    /// `None` for a replica.
    fragment: Option<Fragment>,
    /// `None` if only the fragment's own cells are read.
    hasher: Option<ChunkHasher>,
    /// The position in the chunk.
    offset: u64,
}

impl Computation {
    async fn next_frame(&mut self) -> Result<Option<Bytes>, Failure> {
        let expected = self.chunk.sources.described.chunk;
        if self.offset >= expected.length {
            common::fail::point("stripe.computed");
            let matches = self.hasher.as_ref().is_none_or(|hasher| hasher.finish() == expected.digest);
            return if matches { Ok(None) } else { Err(self.chunk.sources.mismatch()) };
        }
        let Some(Fragment { code, number, .. }) = self.fragment else {
            let length = CELL_BYTES_MAX.min(expected.length - self.offset);
            self.offset += length;
            return self.read_padded(length).await.map(Some);
        };
        let row = Layout { code, length: expected.length }.row_at(self.offset);
        self.offset = row.in_chunk.end;
        if self.hasher.is_none() {
            self.chunk.unread = row.content_of(number);
            return self.read_padded(row.cell_bytes()).await.map(Some);
        }
        let mut cells = Vec::new();
        for _ in 0..code.data() {
            cells.push(self.read_padded(row.cell_bytes()).await?);
        }
        if number >= code.data() {
            cells.extend(code.encode(&cells).into_iter().flatten());
        }
        cells.into_iter().nth(number as usize).map(Some).ok_or_else(|| self.chunk.sources.mismatch())
    }

    async fn read_padded(&mut self, length: u64) -> Result<Bytes, Failure> {
        let content = self.chunk.take(length).await?;
        if let Some(hasher) = &mut self.hasher {
            hasher.update(&content);
        }
        let padding = length as usize - content.len();
        Ok(if padding == 0 { content } else { [content, vec![0; padding].into()].concat().into() })
    }
}

/// Reads every fragment of the chunk, and checks that any K of them yield its digest.
pub(super) async fn verify(cluster: &Arc<Cluster>, plane: &DataPlane, attempt: AttemptId) -> Result<(), Failure> {
    let sources = Sources::find(cluster, plane, attempt, Principal::NOBODY).await?.with_good_fragments_only();
    let (layout, mut hasher) = (sources.layout.ok_or_else(|| sources.mismatch())?, sources.described.hasher());
    for row in layout.rows() {
        let reads = (0..layout.code.width()).map(|number| sources.read_fragment(number, row.in_fragment.clone()));
        let cells = try_join_all(reads).await?;
        let data = consistent_data(layout.code, &cells).ok_or_else(|| sources.mismatch())?;
        for (number, cell) in (0..).zip(data) {
            let content = row.content_of(number);
            hasher.update(&cell.slice(..(content.end - content.start) as usize));
        }
    }
    if hasher.finish() == sources.described.chunk.digest { Ok(()) } else { Err(sources.mismatch()) }
}

/// Returns the data cells of a row, if its parity cells agree with them.
fn consistent_data(code: Code, cells: &[Bytes]) -> Option<Vec<Bytes>> {
    // Decoding without the first M data cells uses every parity cell.
    let last: BTreeMap<u32, Bytes> = (0..).zip(cells.iter().cloned()).skip(code.parity() as usize).collect();
    code.decode(&last).filter(|data| cells.starts_with(data))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_cell_makes_its_row_inconsistent() {
        for code in ["2+2", "4+2", "16+4"].map(|text| text.parse::<Code>().unwrap()) {
            let data: Vec<Bytes> = (0..code.data()).map(|number| vec![number as u8; 64].into()).collect();
            let cells = [data.clone(), code.encode(&data).unwrap()].concat();
            assert_eq!(consistent_data(code, &cells), Some(data));
            for wrong in 0..cells.len() {
                let mut cells = cells.clone();
                cells[wrong] = cells[wrong].iter().map(|byte| byte ^ 1).collect();
                assert_eq!(consistent_data(code, &cells), None, "{code}, cell {wrong}");
            }
        }
    }
}
