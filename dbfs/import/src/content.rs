//! Moves the content of one version or part from a download into an upload, and computes its S3 digests.
//!
//! Receiving and publishing are separate steps, so that the caller can verify the digests between them. The caller also
//! reserves the memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::upload::{ChunkedOptions, ChunkedUpload, UploadOptions};
use common::ids::UploadId;
use common::path::RemotePath;
use common::task;
use common::units::CHUNK_BYTES_MAX;
use futures::future::{BoxFuture, join_all};
use gateway::Digester;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Change, ChecksumAlgorithm, Description, Digests, ObjectWrite, PartWrite, SetDigests};
use proto::objects::{Purpose, path_of_key};
use s3_client::source::{Download, Listed};
use tokio::task::JoinSet;

use super::error::Error;
use super::session::Session;

/// Content up to this size is read into memory and stored as one chunk, which saves two commits.
pub(super) const WHOLE_BYTES_MAX: u64 = 8 << 20;
const CHUNK_BYTES_MIN: u64 = 8 << 20;
/// Larger content gets larger chunks.
const CHUNKS_WANTED_MAX: u64 = 16_384;
const CHUNKS_IN_MEMORY_MAX: usize = 3;

fn chunk_bytes(size: u64) -> u64 {
    size.div_ceil(CHUNKS_WANTED_MAX).next_power_of_two().clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX)
}

/// The memory that content of `size` bytes needs.
pub(super) fn memory_bytes(size: u64) -> u64 {
    size.min(chunk_bytes(size) * CHUNKS_IN_MEMORY_MAX as u64)
}

/// The version or the part that an upload becomes.
pub(super) struct Target {
    path: RemotePath,
    purpose: Box<Purpose>,
    metadata: BTreeMap<String, String>,
}

impl Target {
    pub(super) fn of_version(session: &Session, listed: &Listed, description: Description) -> Result<Self, Error> {
        let key = session.mapping.key(&listed.key);
        let Description { metadata, attributes } = description;
        Ok(Self {
            path: path_of_key(&session.mapping.bucket, &key).map_err(|error| Error::Omitted(error.to_string()))?,
            purpose: Box::new(Purpose::Object(ObjectWrite { key, attributes, ..ObjectWrite::default() })),
            metadata: metadata.into_iter().map(|pair| (pair.name, pair.value)).collect(),
        })
    }

    pub(super) fn of_part(session: &Session, listed: &Listed, upload: u64, number: u32) -> Result<Self, Error> {
        let key = session.mapping.key(&listed.key);
        let part = PartWrite { key, multipart_id: upload, part_number: number, digests: None };
        Ok(Self {
            purpose: Box::new(Purpose::Part(part)),
            ..Self::of_version(session, listed, Description::default())?
        })
    }
}

/// Complete content that is not yet visible.
pub(super) struct Staged {
    pub(super) digests: Digests,
    place: Place,
}

enum Place {
    Memory(Bytes, Target),
    Cluster(Box<ChunkedUpload>),
}

impl Staged {
    /// Small content is received before `target` is awaited.
    pub(super) async fn receive(
        session: &Session,
        download: Download,
        size: u64,
        algorithm: Option<ChecksumAlgorithm>,
        target: BoxFuture<'_, Result<Target, Error>>,
    ) -> Result<Self, Error> {
        let mut reader = Reader { session, download, digester: Digester::new(algorithm), missing_bytes: size };
        let place = if size <= WHOLE_BYTES_MAX {
            let mut content = Vec::with_capacity(size as usize);
            while let Some(piece) = reader.read().await? {
                content.extend_from_slice(&piece);
            }
            Place::Memory(content.into(), target.await?)
        } else {
            let target = target.await?;
            let mut options = ChunkedOptions::new(Some(size), chunk_bytes(size));
            options.metadata = target.metadata;
            options.purpose = Some(target.purpose);
            let mut upload = Box::new(session.client.uploads().open_chunked(&target.path, options).await?);
            let first_id = upload.id();
            session.open_uploads.lock().insert(first_id);
            let sent = Box::pin(send_chunks(&mut reader, &mut upload)).await;
            // A failover changes the id.
            session.open_uploads.lock().remove(&first_id);
            session.open_uploads.lock().insert(upload.id());
            if let Err(error) = sent {
                abort(session, upload.id()).await;
                return Err(error);
            }
            Place::Cluster(upload)
        };
        Ok(Self { digests: reader.digester.finish().await.map_err(Error::Omitted)?, place })
    }

    pub(super) async fn empty(algorithm: Option<ChecksumAlgorithm>, target: Target) -> Result<Self, Error> {
        let digests = Digester::new(algorithm).finish().await.map_err(Error::Omitted)?;
        Ok(Self { digests, place: Place::Memory(Bytes::new(), target) })
    }

    /// Returns the new version.
    pub(super) async fn publish(self, session: &Session) -> Result<u64, Error> {
        let objects = session.client.objects();
        let receipt = match self.place {
            Place::Memory(content, Target { path, mut purpose, metadata }) => {
                purpose.set_digests(self.digests);
                let options = UploadOptions { metadata, purpose: Some(purpose), ..UploadOptions::default() };
                objects.put(content, &path, options).await?
            }
            Place::Cluster(upload) => {
                let id = upload.id();
                let action = Action::SetDigests(SetDigests { upload_id: id.get(), digests: Some(self.digests) });
                objects.change(Change { action: Some(action), ..Change::default() }).await?;
                let finished = upload.finish().await;
                session.open_uploads.lock().remove(&id);
                finished?
            }
        };
        Ok(receipt.version.get())
    }

    pub(super) async fn discard(self, session: &Session) {
        if let Place::Cluster(upload) = self.place {
            abort(session, upload.id()).await;
        }
    }
}

struct Reader<'a> {
    session: &'a Session,
    download: Download,
    digester: Digester,
    missing_bytes: u64,
}

impl Reader<'_> {
    /// Returns `None` only after exactly the listed size.
    async fn read(&mut self) -> Result<Option<Bytes>, Error> {
        match Box::pin(self.download.next()).await? {
            None if self.missing_bytes == 0 => Ok(None),
            Some(piece) if piece.len() as u64 <= self.missing_bytes => {
                self.missing_bytes -= piece.len() as u64;
                self.session.report.add_progress(piece.len() as u64);
                self.digester.update(piece.clone()).await.map_err(Error::Omitted)?;
                Ok(Some(piece))
            }
            _ => Err(Error::Omitted("its content does not have the size that the source lists".to_owned())),
        }
    }
}

async fn send_chunks(reader: &mut Reader<'_>, upload: &mut ChunkedUpload) -> Result<(), Error> {
    let size = reader.missing_bytes;
    let mut writer = upload.writer(Some(size));
    let mut sending = JoinSet::new();
    let mut sent = BTreeMap::new();
    let mut piece = Bytes::new();
    let count = size.div_ceil(writer.chunk_bytes());
    for index in 0..count {
        let mut chunk = writer.next_chunk().await?;
        // Reads beyond a full chunk, and thus also notices surplus content after the last one.
        loop {
            chunk.extend(&piece.split_to(piece.len().min(chunk.room() as usize)));
            if !piece.is_empty() {
                break;
            }
            let Some(next) = reader.read().await? else { break };
            piece = next;
        }
        sending.spawn(task::boxed(async move { (index, chunk.store().await) }));
        while (sending.len() >= CHUNKS_IN_MEMORY_MAX || index + 1 == count)
            && let Some(ended) = sending.join_next().await
        {
            let (index, stored) = ended?;
            sent.insert(index, stored?);
        }
    }
    for chunk in sent.into_values() {
        upload.add(chunk).await?;
    }
    Ok(())
}

/// Releases the space of the uploads whose tasks were cancelled.
pub(super) async fn abort_open_uploads(session: &Session) {
    let uploads = std::mem::take(&mut *session.open_uploads.lock());
    join_all(uploads.into_iter().map(|upload| abort(session, upload))).await;
}

async fn abort(session: &Session, upload: UploadId) {
    // If the abort fails, the upload expires.
    let _ = Box::pin(session.client.uploads().abort(upload)).await;
    session.open_uploads.lock().remove(&upload);
}
