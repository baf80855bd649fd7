//! The length, digest and number of chunks of an upload's whole content.

use common::digest;
use common::ids::Digest;

use super::chunk::ChunkEnd;
use super::input::Input;
use crate::error::Error;
use crate::model::Entry;
use crate::upload::session::OpenedUpload;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Content {
    pub(crate) size: u64,
    pub(crate) digest: Digest,
    pub(crate) chunks: u32,
}

impl Content {
    /// Combines the chunks in `ends`, which are in order. `None` if their lengths or digests do not form a file.
    pub(crate) fn from_chunks(ends: &[ChunkEnd]) -> Option<Self> {
        let digest = match ends {
            [] => digest::empty(),
            [only] => only.single?,
            several => digest::combine(&several.iter().map(|end| end.digest).collect::<Vec<_>>())?,
        };
        let size = ends.iter().map(|end| end.length).sum();
        Some(Self { size, digest, chunks: u32::try_from(ends.len()).ok()? })
    }

    /// Reads `input` to its end without sending it.
    pub(crate) async fn from_input(session: &OpenedUpload, input: Input) -> Result<Self, Error> {
        let mut jobs = input.chunks(session, 1)?;
        let mut ends = Vec::new();
        while let Some(job) = jobs.next().await {
            ends.push(job?.source.compute_digests().await?);
        }
        Self::from_chunks(&ends).ok_or_else(|| Error::protocol("chunk lengths that do not form a file"))
    }

    /// Whether the version of `entry` has this content.
    pub(crate) fn matches_entry(&self, entry: &Entry) -> bool {
        (entry.size().get(), entry.digest()) == (self.size, Some(self.digest))
    }
}
