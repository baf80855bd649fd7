//! The directories of a node's replicas: `STORE_ID-SHARD-REPLICA_ID`. Each has a file that describes its replica, so
//! that a cluster finds the replica again after a rollback of its placements.

use std::io;
use std::path::{Path, PathBuf};

use prost::Message;
use proto::kv::SHARDS_MAX;
use proto::kv::v1::StoreDefinition;
use proto::kv_log::v1::RemovedReplica;
use proto::nodes::v1::KvStoredReplica;
use raft_server::row::NUMBER_MAX;

const DESCRIPTION: &str = "replica";

pub(crate) fn name_of(replica: &KvStoredReplica) -> String {
    let store_id = replica.definition.as_ref().map_or(0, |store| store.id);
    format!("{store_id}-{}-{}", replica.shard, replica.replica_id)
}

/// Stores the description of `replica` in its directory, which must exist.
pub(crate) fn describe(directory: &Path, replica: &KvStoredReplica) -> io::Result<()> {
    let (path, content) = (directory.join(DESCRIPTION), replica.encode_to_vec());
    let content = [content.as_slice(), &checksum_of(&content)].concat();
    if std::fs::read(&path).is_ok_and(|stored| stored == content) {
        return Ok(());
    }
    common::disk::write_durably(&path, &content, 0o600)
}

/// The replicas in `parent` that have an intact description.
pub(crate) fn find_all(parent: &Path) -> Vec<KvStoredReplica> {
    let read = |entry: std::fs::DirEntry| {
        let replica = decode(&std::fs::read(entry.path().join(DESCRIPTION)).ok()?)?;
        (entry.file_name() == name_of(&replica).as_str()).then_some(replica)
    };
    std::fs::read_dir(parent).into_iter().flatten().flatten().filter_map(read).collect()
}

fn decode(bytes: &[u8]) -> Option<KvStoredReplica> {
    let (content, checksum) = bytes.split_last_chunk()?;
    let replica = KvStoredReplica::decode(content).ok().filter(|_| *checksum == checksum_of(content))?;
    let store = replica.definition.as_ref()?;
    (store.id <= NUMBER_MAX && replica.shard < store.shards && store.shards <= SHARDS_MAX).then_some(replica)
}

fn checksum_of(content: &[u8]) -> [u8; 32] {
    *blake3::hash(content).as_bytes()
}

/// Deletes the directories of `replicas`, or transfers them to the stores that keep them.
pub(crate) fn remove(parent: &Path, replicas: &[RemovedReplica]) -> io::Result<()> {
    if !parent.try_exists()? {
        return Ok(());
    }
    let paths: io::Result<Vec<PathBuf>> = std::fs::read_dir(parent)?.map(|entry| Ok(entry?.path())).collect();
    for path in paths? {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let id = name.rsplit_once('-').and_then(|(_, id)| id.parse().ok());
        let Some(removed) = replicas.iter().find(|replica| Some(replica.id) == id) else { continue };
        if let Some(store) = &removed.keep_in {
            transfer(&path, removed.id, store)?;
        } else if consensus::copied::has_diverged(&path) {
            common::disk::rename_durably(&path, &path.with_extension("diverged"))?;
            tracing::warn!(directory = %path.display(), "kept a removed key-value replica, because it has diverged");
        } else {
            std::fs::remove_dir_all(&path)?;
            tracing::info!(directory = %path.display(), "deleted a removed key-value replica");
        }
    }
    common::disk::sync_directory(parent)
}

/// Makes the replica `id` a replica of `store`. It gets a new id, so that no record of its removal applies to it.
fn transfer(directory: &Path, id: u64, store: &StoreDefinition) -> io::Result<()> {
    let stored = match std::fs::read(directory.join(DESCRIPTION)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        content => decode(&content?),
    };
    let Some(stored) = stored else {
        tracing::warn!(directory = %directory.display(), "a replaced key-value replica has no description; keeping it");
        return Ok(());
    };
    let replica = KvStoredReplica { definition: Some(store.clone()), replica_id: id.wrapping_add(store.id), ..stored };
    describe(directory, &replica)?;
    common::disk::rename_durably(directory, &directory.with_file_name(name_of(&replica)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_intact_description_in_its_own_directory_is_found() {
        let parent = tempfile::tempdir().unwrap();
        let store = StoreDefinition { id: 7, name: "db".into(), shards: 2, replicas: 3, ..Default::default() };
        let replica = KvStoredReplica { definition: Some(store), shard: 1, replica_id: 5, founder: 4 };
        for name in ["7-1-5", "7-1-5.copy"] {
            std::fs::create_dir(parent.path().join(name)).unwrap();
            describe(&parent.path().join(name), &replica).unwrap();
        }
        assert_eq!(find_all(parent.path()), [replica]);
        let intact = std::fs::read(parent.path().join("7-1-5").join(DESCRIPTION)).unwrap();
        for at in 0..intact.len() {
            let mut damaged = intact.clone();
            damaged[at] ^= 1;
            assert_eq!((decode(&damaged), decode(&intact[..at])), (None, None));
        }
    }
}
