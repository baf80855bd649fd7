//! Collects the [stray chunks](crate::cluster::core::strays) from the nodes, and rebuilds their manifests for the
//! supernodes.

use std::sync::Arc;

use common::ids::{Digest, NodeId, ReplicaId, VersionId};
use prost::Message;
use proto::backup::v1::{ClusterReply, Origin, RebuildManifests, StoredVersion};
use proto::cluster_log::v1::{self as log, command::Command as C, reply::Reply};
use proto::erasure::Fragment;
use proto::error::RpcError;
use proto::nodes::v1::{InventoryRequest, RecordQuery};
use proto::{ASKED_CHUNK_BYTES_MIN, CHUNKS_PER_VERSION_MAX};
use raft_server::recovery;
use rusqlite::Connection;
use server::admission::busy;

use super::examination;
use crate::cluster::core::strays::{self, Assembly, Description, Piece};
use crate::cluster::store::recovery::refused_after;
use crate::cluster::store::{manifest, origin, version};
use crate::cluster::{Cluster, Leadership};

pub(super) const VERSIONS_MAX: usize = 100;
/// How many versions with a manifest, and how many without, are tried as the base of a file that was renamed.
const GUESSED_BASES_MAX: usize = 32;

/// Records the descriptions in `request`, and returns the next queries for its node.
pub(super) fn exchange(leadership: &Leadership, request: &InventoryRequest) -> Vec<RecordQuery> {
    if !request.complete && request.described.is_empty() {
        return Vec::new();
    }
    let (node, mut strays) = (NodeId::new(request.node_id), leadership.strays.lock());
    for record in &request.described {
        let Ok(replica) = ReplicaId::try_from(record.replica.as_ref()) else { continue };
        let [digest, file_digest] = [&record.digest, &record.file_digest].map(|it| Digest::try_from(it.as_ref()).ok());
        let path_hint = record.path_hint.clone();
        strays.describe(node, replica, digest.map(|digest| Description { digest, file_digest, path_hint }));
    }
    let query = |(replica, with_file_digest): (ReplicaId, bool)| RecordQuery {
        replica: replica.to_bytes().to_vec().into(),
        with_file_digest,
    };
    strays.queries(node).into_iter().map(query).collect()
}

pub(super) async fn list(cluster: &Cluster, leadership: Arc<Leadership>, after: u64) -> Result<ClusterReply, RpcError> {
    let topology = cluster.topology.view().await?;
    let mut live = topology.nodes.values().filter(|row| row.state.may_be_chosen());
    if live.any(|row| leadership.strays.lock().waits_for(row.node)) {
        return Err(busy("the cluster is still reading the chunks that were written after the backup"));
    }
    let examined = examination::examined_disks(&leadership, &topology);
    let absent = examination::describe_absent(&topology, &examined);
    if after == 0 {
        leadership.strays.lock().listed_disks = examined;
    }
    let list = move |tables: &Connection| -> rusqlite::Result<ClusterReply> {
        if !recovery::is_unconfirmed(tables)? {
            return Ok(ClusterReply::default());
        }
        let versions = page(tables, &leadership, VersionId::new(after))?;
        let unexamined = !absent.is_empty() || leadership.strays.lock().is_truncated();
        Ok(ClusterReply { versions, unexamined, absent, ..ClusterReply::default() })
    };
    cluster.scan_local(list).await
}

/// The next versions whose chunks a confirmation deletes unless they are rebuilt.
fn page(tables: &Connection, leadership: &Leadership, mut after: VersionId) -> rusqlite::Result<Vec<StoredVersion>> {
    let refused = refused_after(tables, after, VERSIONS_MAX as u32)?;
    let mut versions = Vec::new();
    while versions.len() < VERSIONS_MAX {
        let Some((id, size)) = leadership.strays.lock().after(after).next() else { break };
        let (path, pieces) = leadership.strays.lock().of(id);
        // Strays within a manifest are failed attempts. Those beyond its end were absent when it was rebuilt.
        if version::find(tables, id)?.is_none_or(|row| pieces.iter().any(|piece| piece.index >= row.chunk_count)) {
            let origin = Origin { path, ..Origin::default() }.encode_to_vec().into();
            versions.push(StoredVersion { id: id.get(), size, origin, ..StoredVersion::default() });
        }
        after = id;
    }
    versions.extend(refused.into_iter().map(|(id, size)| StoredVersion { id: id.get(), size, ..Default::default() }));
    versions.sort_by_key(|version| version.id);
    versions.truncate(VERSIONS_MAX);
    Ok(versions)
}

/// Returns the versions that were rebuilt, or that would be in a dry run.
pub(super) async fn rebuild(
    cluster: &Cluster,
    leadership: Arc<Leadership>,
    request: RebuildManifests,
) -> Result<Vec<StoredVersion>, RpcError> {
    let mut rebuilt = Vec::new();
    for wanted in request.versions {
        let (shared, now) = (Arc::clone(&leadership), cluster.clock.wall().as_millis());
        let base = request.bases.iter().find(|it| it.version == wanted.id).map(|it| VersionId::new(it.base));
        let Some(command) = cluster.scan_local(move |tables| plan(tables, &shared, &wanted, base, now)).await? else {
            continue;
        };
        let (id, size, digest, origin) =
            (command.version, command.size, command.digest.clone(), command.origin.clone());
        if request.dry_run || cluster.commit(leadership.epoch, C::RebuildVersion(command)).await? == Reply::Rows(1) {
            rebuilt.push(StoredVersion { id, size, digest, origin, published: true, ..StoredVersion::default() });
        }
    }
    leadership.repairs.request_survey();
    Ok(rebuilt)
}

fn plan(
    tables: &Connection,
    leadership: &Leadership,
    wanted: &StoredVersion,
    base: Option<VersionId>,
    wall_millis: u64,
) -> rusqlite::Result<Option<log::RebuildVersion>> {
    let (id, digest) = (VersionId::new(wanted.id), Digest::try_from(wanted.digest.as_ref()).ok());
    if let Some(row) = version::find(tables, id)? {
        return Ok(row.is_refused_but_whole().then(|| log::RebuildVersion {
            version: wanted.id,
            size: row.size,
            digest: row.digest.bytes().to_vec().into(),
            copies: row.copies,
            ..log::RebuildVersion::default()
        }));
    }
    let (path, own) = leadership.strays.lock().of(id);
    let mut found = match digest {
        Some(digest) => strays::assemble_named(&[&own], wanted.size, digest),
        None => strays::assemble_unnamed(&own),
    };
    let is_whole = found.as_ref().is_some_and(|found| digest.is_some() || !found.may_be_partial());
    // The file may be an update, which has kept chunks of earlier versions at its path.
    if !is_whole {
        let earlier = leadership.strays.lock().before(id, &path);
        let update = Update { id, path: &path, size: wanted.size, digest, base, own: &own, earlier: &earlier };
        if !path.is_empty() {
            found = update.assemble(tables)?.or(found);
        }
        if found.is_none() && digest.is_some() {
            found = update.guess_base(tables, leadership)?;
        }
    }
    Ok(found.map(|found| {
        let maybe_partial = digest.is_none() && !is_whole;
        let origin = Origin { version: wanted.id, path, maybe_partial, ..Origin::default() };
        log::RebuildVersion {
            version: wanted.id,
            modified_wall_millis: if digest.is_some() { wanted.modified_wall_millis } else { wall_millis },
            copies: wanted.copies,
            origin: origin.encode_to_vec().into(),
            ..to_command(&found)
        }
    }))
}

/// A version that may have kept chunks of earlier versions at its path.
struct Update<'a> {
    id: VersionId,
    path: &'a str,
    size: u64,
    /// `None` if no name refers to the version.
    digest: Option<Digest>,
    /// The version that it has replaced, if the supernodes know that.
    base: Option<VersionId>,
    own: &'a [Piece],
    /// The stray chunks of earlier versions at the path.
    earlier: &'a [Piece],
}

impl Update<'_> {
    /// Scans the origins for a base only if the cheaper sources of chunks do not suffice.
    fn assemble(&self, tables: &Connection) -> rusqlite::Result<Option<Assembly>> {
        let from_strays = self.assemble_with(&[]);
        // Only a digest proves that the strays are the whole file. Without one, a base may add further chunks.
        if from_strays.is_some() && self.digest.is_some() {
            return Ok(from_strays);
        }
        if let Some(base) = self.base
            && let Some(found) = self.assemble_with(&pieces_of(tables, base)?)
        {
            return Ok(Some(found));
        }
        for base in origin::latest_at(tables, self.path, self.id)? {
            if let Some(found) = self.assemble_with(&pieces_of(tables, base)?) {
                return Ok(Some(found));
            }
        }
        Ok(from_strays)
    }

    /// Tries the earlier versions of the most similar sizes, each with the later chunks at its own path. The base has
    /// another path if the file was renamed, and the supernodes forget a base soon after a fold. The digest proves a
    /// guess.
    fn guess_base(&self, tables: &Connection, leadership: &Leadership) -> rusqlite::Result<Option<Assembly>> {
        let mut bases = version::nearest_in_size(tables, self.id, self.size, GUESSED_BASES_MAX)?;
        bases.extend(leadership.strays.lock().nearest_in_size(self.id, self.size, GUESSED_BASES_MAX));
        for base in bases {
            let (path, kept) = match version::find(tables, base)? {
                Some(_) => (origin::path_of(tables, base)?, pieces_of(tables, base)?),
                None => leadership.strays.lock().of(base),
            };
            let later = leadership.strays.lock().before(self.id, &path);
            let assemble = |sources: &[&[Piece]]| strays::assemble_named(sources, self.size, self.digest?);
            let found = assemble(&[self.own, self.earlier, &later, &kept]).or_else(|| assemble(&[self.own, &kept]));
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    fn assemble_with(&self, kept: &[Piece]) -> Option<Assembly> {
        match self.digest {
            Some(digest) => strays::assemble_named(&[self.own, self.earlier, kept], self.size, digest),
            None => strays::assemble_update(self.own, &[self.earlier, kept]),
        }
    }
}

fn pieces_of(tables: &Connection, version: VersionId) -> rusqlite::Result<Vec<Piece>> {
    let chunks = manifest::placed_chunks(tables, version, 0, CHUNKS_PER_VERSION_MAX)?.into_iter().map(|it| it.chunk);
    let pieces = chunks.filter(|chunk| chunk.state.may_be_named()).map(|chunk| Piece {
        attempt: chunk.attempt,
        version: chunk.version,
        index: chunk.index,
        length: chunk.length,
        digest: Some(chunk.digest),
        file_digest: None,
        replicas: Default::default(),
        in_tier: None,
    });
    Ok(pieces.collect())
}

/// Fills in the fields that describe the content.
fn to_command(found: &Assembly) -> log::RebuildVersion {
    let chunk = |piece: &Piece| log::RebuiltChunk {
        attempt: piece.attempt.to_bytes().to_vec().into(),
        length: piece.length,
        digest: piece.digest.map(|digest| digest.bytes().to_vec()).unwrap_or_default().into(),
        version: piece.version.get(),
        tier_object: piece.in_tier.map_or(0, |record| record.object),
        tier_position: piece.in_tier.map_or(0, |record| record.position),
        replicas: Vec::from_iter(piece.replicas.iter().map(|((node, replica), disk)| log::RebuiltReplica {
            node_id: node.get(),
            disk_id: disk.bytes().to_vec().into(),
            generation: replica.generation().get(),
            fragment: Fragment::from_id(replica.attempt()).into_iter().flat_map(|it| it.id().to_bytes()).collect(),
        })),
    };
    let chunk_bytes = match found.pieces.as_slice() {
        [first, _, ..] => first.length,
        _ => found.size.next_power_of_two().max(ASKED_CHUNK_BYTES_MIN),
    };
    log::RebuildVersion {
        size: found.size,
        digest: found.digest.bytes().to_vec().into(),
        chunk_bytes,
        chunks: found.pieces.iter().map(chunk).collect(),
        ..log::RebuildVersion::default()
    }
}

#[cfg(test)]
mod tests {
    use common::ids::{AttemptId, Epoch};

    use super::*;

    #[test]
    fn origins_are_scanned_unless_a_digest_confirms_the_strays() {
        let piece = |version, index| Piece {
            attempt: AttemptId::new(Epoch::new(1), version),
            version: VersionId::new(version),
            index,
            length: 1 << 20,
            digest: Some(Digest::new([7; 32])),
            file_digest: None,
            replicas: Default::default(),
            in_tier: None,
        };
        let whole = strays::assemble_unnamed(&[piece(1, 0), piece(2, 1)]).unwrap();
        let named = Update {
            id: VersionId::new(2),
            path: "/bucket/file",
            size: whole.size,
            digest: Some(whole.digest),
            base: None,
            own: &[piece(2, 1)],
            earlier: &[piece(1, 0)],
        };
        // This database has no tables, so a scan fails.
        let tables = Connection::open_in_memory().unwrap();
        assert_eq!(named.assemble(&tables).unwrap(), Some(whole));
        let error = Update { digest: None, ..named }.assemble(&tables).unwrap_err();
        assert!(error.to_string().contains("origins"), "{error}");
    }
}
