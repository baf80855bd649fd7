//! Finds the S3 tiers of the source, and the chunks in them. Nothing is written to a tier.
//!
//! The supernodes' tables and every node's tables each have the locations and the keys, so any one of them is enough.
//! The nodes' tables also list the chunks. If they are lost or behind, the labels of the objects take their place.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cli::output::failure::Failure;
use common::encryption::DataKey;
use common::ids::{AttemptId, ClusterId, Digest, VersionId};
use common::time::Clock;
use consensus::copied::StateCopy;
use futures::{StreamExt, TryStreamExt, stream};
use proto::backup::v1::Origin;
use proto::tier::v1::{Definition, Location};
use raft_server::row::{self, Encoded, FromRow};
use rusqlite::Connection;
use s3_client::bucket::{Bucket, Buckets};
use s3_client::contents::{Contents, Labels};
use s3_client::object::{directory, object_number};
use s3_client::secret::{Secret, cluster_key};
use tokio::runtime::Handle;

use super::names::Names;
use super::report::Report;
use super::tier_reader::TierStore;

const TIMEOUT: Duration = Duration::from_secs(20);
/// Limit on the objects whose labels are read at once.
const READS_MAX: usize = 16;

raft_server::row! {
    struct TierRow in tiers {
        id: u64 = tier_id,
        name: String,
        location: Encoded<Location>,
        secret: Secret,
    }
}

raft_server::row! {
    /// The record of a chunk in an object.
    pub(super) struct TieredChunk in tier_chunks {
        pub(super) attempt: AttemptId,
        pub(super) version: VersionId,
        pub(super) index: u32 = idx,
        pub(super) length: u64,
        pub(super) digest: Digest,
        pub(super) object: u64,
        pub(super) position: u64,
        pub(super) encrypted: bool,
    }
}

/// Receives the index of a store, a chunk in that store, and the chunk's upload path.
type Visit<'a> = &'a dyn Fn(u32, TieredChunk, String) -> Result<(), Failure>;

/// How to reach the tiers.
pub(super) struct TierAccess {
    pub(super) is_enabled: bool,
    /// An access key id and its secret, to try if a bucket does not work with the stored ones.
    pub(super) credentials: Option<(String, String)>,
    pub(super) clock: Clock,
    pub(super) runtime: Handle,
}

pub(super) struct Tiers<'a> {
    access: &'a TierAccess,
    report: &'a Report,
    pub(super) stores: Vec<Arc<TierStore>>,
    /// The index in `stores`, by cluster and tier id.
    indices: BTreeMap<(ClusterId, u64), u32>,
    /// The working buckets of each tier.
    buckets: BTreeMap<u64, Vec<Bucket>>,
}

impl<'a> Tiers<'a> {
    /// Opens the tiers that the supernodes list.
    pub(super) fn open(access: &'a TierAccess, names: &Names, report: &'a Report) -> Self {
        let mut tiers = Self { access, report, stores: Vec::new(), indices: BTreeMap::new(), buckets: BTreeMap::new() };
        let clusters = names.readable_rows::<ClusterId>("SELECT cluster_id FROM clusters ORDER BY cluster", ()).0;
        let query = "SELECT tier_id, name, location, secret FROM tiers ORDER BY tier_id";
        for TierRow { id, name, location, secret } in names.readable_rows(query, ()).0 {
            let mut definition = Definition { id, name, location: Some(location.0), ..Definition::default() };
            for cluster in &clusters {
                definition.key = cluster_key(&secret, *cluster).to_vec().into();
                tiers.add(*cluster, &definition);
            }
        }
        tiers
    }

    /// Returns the index of the store; `None` if the definition has no valid key.
    fn add(&mut self, cluster: ClusterId, definition: &Definition) -> Option<u32> {
        if let Some(index) = self.indices.get(&(cluster, definition.id)) {
            return Some(*index);
        }
        let buckets = self.buckets.entry(definition.id).or_insert_with(|| self.access.connect(definition, self.report));
        let index = self.stores.len() as u32;
        self.stores.push(Arc::new(TierStore {
            name: definition.name.clone(),
            buckets: buckets.clone(),
            directory: directory(cluster),
            key: DataKey::from_bytes(definition.key.as_ref().try_into().ok()?),
            runtime: self.access.runtime.clone(),
        }));
        self.indices.insert((cluster, definition.id), index);
        Some(index)
    }

    /// Visits the chunks that a node's tables list. Ignores damage, because another node's tables may be intact.
    pub(super) fn read_tables(&mut self, state: &StateCopy, visit: Visit<'_>) -> Result<(), Failure> {
        let Ok(cluster) = ClusterId::try_from(state.position.cluster.as_ref()) else { return Ok(()) };
        let query = "SELECT attempt, version, idx, c.length, digest, object, position, encrypted
            FROM tier_chunks t JOIN chunks c USING (attempt) JOIN tier_objects USING (object) WHERE t.tier = ?1";
        let definitions = row::all::<Encoded<Definition>>(&state.tables, "SELECT definition FROM tiers", []);
        for Encoded(definition) in definitions.unwrap_or_default() {
            if let Some(store) = self.add(cluster, &definition)
                && let Ok(mut statement) = state.tables.prepare(query)
                && let Ok(rows) = statement.query_map([row::sql(definition.id)], TieredChunk::from_row)
            {
                for chunk in rows.map_while(Result::ok) {
                    let path = upload_path(&state.tables, chunk.version);
                    visit(store, chunk, path)?;
                }
            }
        }
        Ok(())
    }

    /// Visits the chunks in the labels of all objects, except those for which `is_known(store, object)` is true.
    pub(super) fn read_labels(&self, is_known: &dyn Fn(u32, u64) -> bool, visit: Visit<'_>) -> Result<(), Failure> {
        for (index, store) in (0..).zip(&self.stores) {
            self.report.set_stage(format!("scanning tier {}", store.name));
            let read = async |bucket: &Bucket, name: String, size| {
                let Some(object) = object_number(&name).filter(|it| !is_known(index, *it)) else { return Ok(None) };
                Ok(Some((object, Contents::read(bucket, &store.object_name(object), size, &store.key).await?)))
            };
            let mut objects = stream::iter(&store.buckets).flat_map(|bucket| {
                let read = &read;
                let reads = bucket.list(&store.directory, "").map_ok(move |(name, size)| read(bucket, name, size));
                reads.try_buffer_unordered(READS_MAX)
            });
            while let Some(found) = store.runtime.block_on(objects.next()) {
                self.report.check_interrupt()?;
                match found {
                    Ok(None) => {}
                    Ok(Some((object, contents))) => visit_labels(index, object, contents, visit)?,
                    Err(error) => self.report.console.warn(&format!("tier {}: {error}", store.name)),
                }
            }
        }
        Ok(())
    }
}

impl TierAccess {
    /// Returns the buckets that answer, and warns about the others.
    fn connect(&self, definition: &Definition, report: &Report) -> Vec<Bucket> {
        let Some(location) = definition.location.as_ref().filter(|_| self.is_enabled) else { return Vec::new() };
        let probe = |bucket| {
            let single = Location { primary: Some(bucket), replica: None, ..location.clone() };
            let opened = Buckets::open(&single, &self.clock, TIMEOUT)?.primary;
            self.runtime.block_on(opened.probe()).map(|()| opened)
        };
        let mut working = Vec::new();
        for stored in location.primary.iter().chain(&location.replica) {
            let retry = |error| {
                let mut bucket = stored.clone();
                (bucket.access_key_id, bucket.secret_access_key) = self.credentials.clone().ok_or(error)?;
                probe(bucket)
            };
            match probe(stored.clone()).or_else(retry) {
                Ok(bucket) => working.push(bucket),
                Err(error) => {
                    report.console.warn(&format!("tier {}, S3 bucket {}: {error}", definition.name, stored.name))
                }
            }
        }
        working
    }
}

fn visit_labels(store: u32, object: u64, contents: Contents, visit: Visit<'_>) -> Result<(), Failure> {
    let Contents { header, labels: Labels::Intact(labels) } = contents else { return Ok(()) };
    for (record, label) in header.records.iter().zip(labels) {
        let chunk = TieredChunk {
            attempt: record.attempt,
            version: label.version,
            index: label.index,
            length: record.length,
            digest: label.digest,
            object,
            position: record.position,
            encrypted: header.is_encrypted,
        };
        visit(store, chunk, label.path)?;
    }
    Ok(())
}

/// Empty if the path is unknown.
fn upload_path(tables: &Connection, version: VersionId) -> String {
    let query = "SELECT origin FROM origins WHERE version = ?1";
    row::one::<Encoded<Origin>>(tables, query, [row::sql(version)]).unwrap_or_default().0.path
}
