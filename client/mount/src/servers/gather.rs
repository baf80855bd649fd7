//! Collects the bytes of a [`View`] from memory, the staging file and the servers.
//!
//! Invariant (P3): a base is read only from a version that has the base's digest, or that has grown from it. If there
//! is none any more, the read fails with `ESTALE`.

use std::ops::Range;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use client::download::Reader;
use common::ids::VersionId;

use super::Servers;
use crate::data::base::{Base, lasting_digest};
use crate::data::content::{BLOCK_BYTES, View};
use crate::data::extent::{Data, Extent};
use crate::error::{Errno, Error, PASSING, Result};
use crate::state::node::Location;
use crate::tasks::run_blocking;

static ZEROS: LazyLock<Bytes> = LazyLock::new(|| vec![0; BLOCK_BYTES as usize].into());

/// A part of a base or of a sent chunk.
struct Fetched<'a> {
    data: &'a Data,
    /// The offset of `bytes` within `data`.
    skip: u64,
    bytes: Bytes,
}

impl Servers {
    /// The bytes of `view` as one buffer. A base is read ahead.
    pub(crate) async fn read_view(&self, view: View, at: &Location) -> Result<Bytes> {
        if let [Extent { data: Data::Base, skip, length, .. }] = *view.extents.as_slice()
            && !view.base.has_local_copy()
        {
            return self.read_base(&view.base, at, skip..skip + length, true).await;
        }
        self.gather(view, at).await.map(join)
    }

    /// The bytes of `view`, in parts of any length.
    pub(crate) async fn gather(&self, view: View, at: &Location) -> Result<Vec<Bytes>> {
        let view = view.prefer_local_copy();
        let mut parts = Vec::with_capacity(view.extents.len());
        // Many small writes cut a base or a sent chunk into many extents. Fetch each such source only once.
        let mut fetched: Vec<Fetched<'_>> = Vec::new();
        let mut spilled = read_spilled(&view.extents).await?.into_iter();
        for Extent { data, skip, length, .. } in &view.extents {
            match data {
                Data::Zeros => {
                    let lengths = (0..*length).step_by(ZEROS.len()).map(|done| (length - done).min(BLOCK_BYTES));
                    parts.extend(lengths.map(|length| ZEROS.slice(..length as usize)));
                }
                Data::Memory(block) => parts.push(block.to_bytes().slice(*skip as usize..(skip + length) as usize)),
                Data::Disk(_) => parts.extend(spilled.next()),
                Data::Sent(_) | Data::Base => {
                    if !fetched.iter().any(|it| it.data == data) {
                        let last = view.extents.iter().rfind(|other| other.data == *data);
                        let range = *skip..last.map_or(*skip, |last| last.skip + last.length);
                        fetched.push(Fetched {
                            data,
                            skip: *skip,
                            bytes: self.fetch(data, &view.base, at, range).await?,
                        });
                    }
                    let found = fetched.iter().filter(|it| it.data == data);
                    parts.extend(found.map(|it| it.bytes.slice((skip - it.skip) as usize..).slice(..*length as usize)));
                }
            }
        }
        Ok(parts)
    }

    async fn fetch(&self, data: &Data, base: &Arc<Base>, at: &Location, range: Range<u64>) -> Result<Bytes> {
        let Data::Sent(chunk) = data else { return self.read_base(base, at, range, false).await };
        let read = || async {
            match chunk.read(range.start, range.end - range.start).await.map_err(|error| self.to_error(&error)) {
                // Only the cluster's leader knows whether the chunk is gone with its upload.
                Err(Error { errno: PASSING, .. })
                    if chunk.draft().is_over() || chunk.draft().hold().await.is_err_and(|it| it.is_upload_over()) =>
                {
                    Err(Error::new(Errno::IO, "the data was only in an upload that has ended"))
                }
                parts => parts.map(join),
            }
        };
        self.retry(read).await
    }

    pub(crate) async fn read_base(
        &self,
        base: &Arc<Base>,
        at: &Location,
        range: Range<u64>,
        reads_ahead: bool,
    ) -> Result<Bytes> {
        // The file may be being read ahead.
        drop(base.opening.lock().await);
        if let Some(bytes) = base.bytes() {
            return Ok(bytes.slice(range.start as usize..range.end as usize));
        }
        let offset = range.start;
        let length = range.end - range.start;
        let read = || async {
            let reader = self.open_base(base, at).await?;
            let bytes = match reads_ahead {
                true => reader.read_at(offset, length as usize).await,
                false => reader.read_parts(offset, length).await.map(join),
            };
            // A new reader finds content that has moved, and learns if it is lost.
            bytes.inspect_err(|_| base.set_reader(None)).map_err(|error| self.to_error(&error))
        };
        match self.retry(read).await {
            Err(Error { errno: Errno::STALE, .. }) => self.retry(read).await,
            bytes => bytes,
        }
    }

    /// The reader of `base`, which was the content of the file at `at`.
    pub(crate) async fn open_base(&self, base: &Base, at: &Location) -> Result<Reader> {
        let _opening = base.opening.lock().await;
        if let Some(reader) = base.reader() {
            return Ok(reader);
        }
        if let Some(reader) = Box::pin(self.open_leased(base, at)).await {
            base.set_reader(Some(reader.clone()));
            return Ok(reader);
        }
        let reader = match self.call(|| self.client.open_reader(&at.path, Some(VersionId::new(base.version)))).await {
            Err(Error { errno: Errno::STALE | Errno::ISDIR, .. }) => self
                .reader_of(base, self.ask_for_file(at, true).await?.content)
                .ok_or(Error::new(Errno::STALE, "the version that was opened no longer exists"))?,
            reader => reader?.with_cache(&self.cache),
        };
        base.set_reader(Some(reader.clone()));
        Ok(reader)
    }

    /// A reader for `content`, if that begins with the content of `base`.
    pub(crate) fn reader_of(&self, base: &Base, content: Option<proto::names::v1::ResolveReply>) -> Option<Reader> {
        let content = content?;
        let entry = content.entry.as_ref()?;
        let has_base = lasting_digest(entry) == base.digest || base.is_prefix_of(content.lineage, entry.size);
        has_base.then(|| self.client.mounts().reader(content).ok())?.map(|reader| reader.with_cache(&self.cache))
    }
}

/// The bytes of those extents that are in the staging file.
async fn read_spilled(extents: &[Extent]) -> Result<Vec<Bytes>> {
    let spilled: Vec<Extent> = extents.iter().filter(|it| matches!(it.data, Data::Disk(_))).cloned().collect();
    if spilled.is_empty() {
        return Ok(Vec::new());
    }
    let read = |extent: Extent| match extent.data {
        Data::Disk(block) => Some(block.read(extent.skip, extent.length)),
        _ => None,
    };
    run_blocking(move || spilled.into_iter().filter_map(read).collect()).await
}

fn join(parts: Vec<Bytes>) -> Bytes {
    match <[Bytes; 1]>::try_from(parts) {
        Ok([only]) => only,
        Err(parts) => parts.concat().into(),
    }
}
