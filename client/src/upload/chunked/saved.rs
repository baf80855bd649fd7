//! The state of a resumable upload, as the supernodes store it. Gateways of different releases read it (P12).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::Digest;
use prost::Message;
use proto::bulk::receipt::Receipt;
use proto::error::ErrorCode;
use proto::files::v1::ChunkReceipt;
use proto::objects::Purpose;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::routing::Router;
use crate::upload::send::AckedChunk;
use crate::upload::session::{self, OpenOutcome, OpenedUpload, UploadHints, UploadOutcome};
use crate::upload::source::chunk::ChunkEnd;
use crate::upload::{Condition, UploadKey, UploadOptions};

/// The options of [`crate::handles::Uploads::open_chunked`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChunkedOptions {
    /// The size of the file, if it is known.
    pub size: Option<u64>,
    /// The largest acceptable chunk size: a power of two, at least 1 MiB.
    pub chunk_bytes_max: u64,
    /// The precondition of publication.
    pub condition: Condition,
    /// Metadata stored with the version.
    pub metadata: BTreeMap<String, String>,
    /// `None` for a plain file. It is not saved, so a resumable upload cannot have one.
    #[serde(skip)]
    pub purpose: Option<Box<Purpose>>,
    /// Whether to save the progress at the supernodes.
    pub resumable: bool,
    /// Text for the process that continues the upload.
    pub label: String,
}

impl ChunkedOptions {
    /// The options of an upload that is not resumable, and that creates or replaces its file.
    pub fn new(size: Option<u64>, chunk_bytes_max: u64) -> Self {
        Self {
            size,
            chunk_bytes_max,
            condition: Condition::Any,
            metadata: BTreeMap::new(),
            purpose: None,
            resumable: false,
            label: String::new(),
        }
    }
}

/// The request that opens the upload. Repeating the request finds the same upload. Stored as JSON.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) key: UploadKey,
    pub(super) path: String,
    pub(super) options: ChunkedOptions,
}

impl Header {
    pub(super) fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        serde_json::from_slice(bytes).map_err(|_| unreadable_state_error())
    }

    pub(super) fn upload_options(&self) -> UploadOptions {
        UploadOptions {
            condition: self.options.condition,
            metadata: self.options.metadata.clone(),
            purpose: self.options.purpose.clone(),
            ..UploadOptions::default()
        }
    }

    pub(super) async fn open(&self, router: &Arc<Router>) -> Result<(Arc<OpenedUpload>, UploadOutcome), Error> {
        self.open_with(router, &self.upload_options()).await
    }

    /// Like [`Header::open`], but finds the last session of an upload that has moved to other clusters.
    pub(super) async fn find(&self, router: &Arc<Router>) -> Result<(Arc<OpenedUpload>, UploadOutcome), Error> {
        self.open_with(router, &UploadOptions { key: Some(self.key), ..self.upload_options() }).await
    }

    async fn open_with(
        &self,
        router: &Arc<Router>,
        options: &UploadOptions,
    ) -> Result<(Arc<OpenedUpload>, UploadOutcome), Error> {
        let ChunkedOptions { size, chunk_bytes_max, .. } = self.options;
        let expected = UploadHints { size, chunk_bytes_max: Some(chunk_bytes_max), ..UploadHints::default() };
        let path = self.path.parse().map_err(|_| unreadable_state_error())?;
        match session::open(router, self.key, &path, expected, options).await {
            Ok(OpenOutcome::InCluster(session, outcome)) => Ok((session, outcome)),
            Ok(OpenOutcome::Inline(_)) => Err(unreadable_state_error()),
            Err(error) if error.error_code() == ErrorCode::KeyExpired => {
                Err(Error::NotResumable("it is too old".to_owned()))
            }
            Err(error) => Err(error),
        }
    }
}

#[derive(Message)]
struct SavedChunk {
    #[prost(message, optional, tag = "1")]
    receipt: Option<ChunkReceipt>,
    /// See [`ChunkEnd::single`].
    #[prost(bytes = "vec", tag = "2")]
    single: Vec<u8>,
}

pub(super) fn encode_chunk(chunk: &AckedChunk) -> Bytes {
    let single = chunk.end.single.map(|digest| digest.bytes().to_vec()).unwrap_or_default();
    SavedChunk { receipt: Some((&chunk.receipt).into()), single }.encode_to_vec().into()
}

pub(super) fn decode_chunk(bytes: &[u8]) -> Result<AckedChunk, Error> {
    let saved = SavedChunk::decode(bytes).map_err(|_| unreadable_state_error())?;
    let receipt = Receipt::try_from(&saved.receipt.unwrap_or_default()).map_err(|_| unreadable_state_error())?;
    let single = Digest::try_from(saved.single.as_slice()).ok();
    let end = ChunkEnd { length: receipt.statement.length, digest: receipt.statement.digest, single };
    Ok(AckedChunk { receipt, end, is_sent: false })
}

fn unreadable_state_error() -> Error {
    Error::NotResumable("its saved state is unreadable".to_owned())
}
