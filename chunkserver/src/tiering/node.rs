//! [`Tiering`]: the S3 clients and connections that this node's tier reads and workers share.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::encryption::DataKey;
use common::error::Kind;
use common::ids::AttemptId;
use common::net::Network;
use common::time::Instant;
use common::tls::Reloadable;
use parking_lot::Mutex;
use proto::bulk::dial::Deadlines;
use proto::bulk::receipt::Statement;
use proto::error::{ErrorCode, RpcError};
use proto::tier::v1::Definition;
use rusqlite::Connection;
use rustls::ClientConfig;
use s3_client::bucket::{Bucket, Buckets};
use s3_client::contents::Contents;
use s3_client::object::file_name;

use crate::cache::ReadCache;
use crate::cache::read_through::CacheAccess;
use crate::cluster::Cluster;
use crate::cluster::store::{chunk, manifest, version};
use crate::peers::Peers;

/// Limit on cached S3 clients. It exceeds the number of tiers that can exist at once.
const CLIENTS_MAX: usize = 64;

pub(crate) struct Tiering {
    pub(super) cluster: Arc<Cluster>,
    pub(super) cache: CacheAccess,
    pub(super) peers: Peers,
    /// Guards the client of each tier.
    clients: Mutex<BTreeMap<u64, Arc<Tier>>>,
}

/// One tier, ready for requests.
pub(super) struct Tier {
    pub(super) definition: Definition,
    pub(super) buckets: Buckets,
    /// The directory of this cluster's objects.
    pub(super) directory: String,
    /// Guards the time until which reads start at the replica bucket, because the primary bucket was unavailable.
    pub(super) avoid_primary_until: Mutex<Instant>,
    key: DataKey,
}

impl Tiering {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        cache: Arc<ReadCache>,
        network: Network,
        data_tls: Reloadable<ClientConfig>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cache: CacheAccess::new(cache, cluster.metrics.cache_reads.clone(), cluster.cache_rule()),
            peers: Peers::new(&cluster, network, data_tls, Deadlines::default()),
            cluster,
            clients: Mutex::default(),
        })
    }

    /// Returns the client for `definition`. Creates a client if none is cached or the definition has changed.
    pub(super) fn open(&self, definition: &Definition) -> Result<Arc<Tier>, RpcError> {
        let mut clients = self.clients.lock();
        if let Some(tier) = clients.get(&definition.id).filter(|tier| tier.definition == *definition) {
            return Ok(Arc::clone(tier));
        }
        let (location, cluster) = (definition.location.clone().unwrap_or_default(), &self.cluster);
        let key = definition.key.as_ref().try_into().map_err(|_| retryable_error("the tier has no valid key"))?;
        let tier = Arc::new(Tier {
            definition: definition.clone(),
            buckets: Buckets::open(&location, &cluster.clock, cluster.config.tier.timeout.get())?,
            directory: s3_client::object::directory(cluster.cluster_id()),
            avoid_primary_until: Mutex::default(),
            key: DataKey::from_bytes(key),
        });
        if clients.len() >= CLIENTS_MAX {
            clients.clear();
        }
        clients.insert(definition.id, Arc::clone(&tier));
        Ok(tier)
    }
}

impl Tier {
    /// The encryption key of an object, or `None` if the object is not encrypted.
    pub(super) fn key(&self, is_encrypted: bool) -> Option<&DataKey> {
        is_encrypted.then_some(&self.key)
    }

    /// Reads the header and the labels of an object with `bytes` bytes. `None` if it has no intact header.
    pub(super) async fn contents(
        &self,
        bucket: &Bucket,
        number: u64,
        bytes: u64,
    ) -> Result<Option<Contents>, s3_client::Error> {
        match Box::pin(Contents::read(bucket, &self.object_name(number), bytes, &self.key)).await {
            Err(error) if error.is_loss() => Ok(None),
            found => found.map(Some),
        }
    }

    pub(super) fn object_name(&self, number: u64) -> String {
        format!("{}/{}", self.directory, file_name(number))
    }
}

/// Everything needed to read and verify one chunk.
#[derive(Clone, Copy)]
pub(crate) struct ChunkDescriptor {
    pub(crate) chunk: Statement,
    /// The file's chunk size. Only the last chunk may be shorter.
    pub(super) chunk_bytes: u64,
}

impl ChunkDescriptor {
    /// `None` if the chunk is doomed or deleted.
    pub(crate) fn find(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<Option<Self>> {
        let Some(row) = chunk::find(tables, attempt)?.filter(|row| row.state.may_be_named()) else { return Ok(None) };
        let chunk::ChunkRow { version, index, length, digest, .. } = row;
        Ok(version::find(tables, manifest::newest_holder(tables, &row)?)?.map(|file| Self {
            chunk: Statement { upload: file.number, version, index, attempt, length, digest },
            chunk_bytes: file.chunk_bytes,
        }))
    }

    pub(crate) fn hasher(&self) -> common::digest::ChunkHasher {
        common::digest::ChunkHasher::new(u64::from(self.chunk.index) * self.chunk_bytes)
    }
}

/// An error that can be retried.
pub(super) fn retryable_error(reason: impl Into<String>) -> RpcError {
    RpcError::new(Kind::Retry, ErrorCode::Tier, reason.into())
}
