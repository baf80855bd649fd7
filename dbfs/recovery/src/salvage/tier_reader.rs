//! Reads the blocks of a chunk from S3 tiers.

use std::sync::Arc;

use common::encryption::DataKey;
use s3_client::Error;
use s3_client::body::Body;
use s3_client::bucket::Bucket;
use s3_client::object::{Record, RecordReader, file_name};
use tokio::runtime::Handle;

/// The objects of one cluster in one tier.
pub(super) struct TierStore {
    pub(super) name: String,
    /// The buckets that have answered a probe.
    pub(super) buckets: Vec<Bucket>,
    pub(super) directory: String,
    pub(super) key: DataKey,
    pub(super) runtime: Handle,
}

impl TierStore {
    pub(super) fn object_name(&self, number: u64) -> String {
        format!("{}/{}", self.directory, file_name(number))
    }
}

/// The copy of a chunk in a tier.
#[derive(Clone)]
pub(super) struct TierCopy {
    pub(super) store: Arc<TierStore>,
    pub(super) object: u64,
    pub(super) is_encrypted: bool,
    pub(super) record: Record,
}

/// A request for the rest of a chunk.
struct Download {
    runtime: Handle,
    reader: RecordReader,
    body: Body,
    /// The offset of the next block in the chunk.
    next: u64,
}

impl Download {
    fn begin(copy: &TierCopy, bucket: &Bucket, start: u64) -> Result<Self, Error> {
        let TierCopy { store, object, is_encrypted, record } = copy;
        let name = store.object_name(*object);
        let key = is_encrypted.then_some(&store.key);
        let open = RecordReader::open(bucket, &name, *record, key, start..record.length);
        let (reader, body) = store.runtime.block_on(open)?;
        Ok(Self { runtime: store.runtime.clone(), reader, body, next: start })
    }
}

/// Reads one chunk. Consecutive blocks share a request.
#[derive(Default)]
pub(super) struct TierReader(Option<Box<Download>>);

impl TierReader {
    /// Returns the block at `start` from any bucket and copy in which it is intact, or `None` if there is no copy. An
    /// error is the reason for the last failure.
    pub(super) fn read_block<'a>(
        &mut self,
        copies: impl Iterator<Item = &'a TierCopy>,
        start: u64,
    ) -> Result<Option<Vec<u8>>, String> {
        if let Some(download) = self.0.take().filter(|download| download.next == start)
            && let Ok(block) = self.advance(download)
        {
            return Ok(Some(block));
        }
        let mut failure = None;
        for copy in copies.filter(|copy| start < copy.record.length) {
            let name = &copy.store.name;
            failure.get_or_insert_with(|| format!("tier {name} is not available"));
            for bucket in &copy.store.buckets {
                match Download::begin(copy, bucket, start).and_then(|download| self.advance(Box::new(download))) {
                    Ok(block) => return Ok(Some(block)),
                    Err(error) => failure = Some(format!("tier {name}: {error}")),
                }
            }
        }
        failure.map_or(Ok(None), Err)
    }

    fn advance(&mut self, mut download: Box<Download>) -> Result<Vec<u8>, Error> {
        let mut block = Vec::new();
        download.runtime.block_on(download.reader.read_block(&mut download.body, &mut block))?;
        download.next += block.len() as u64;
        self.0 = Some(download);
        Ok(block)
    }
}
