//! The fuzz target of a backup's manifest. The databases have their targets in `consensus` and `kv`.

use std::fs;
use std::path::Path;

use common::encryption::{DataKey, MasterKeys};
use dbfs_tests::fuzz::{Target, run};

use super::stored::{self, Backup, GroupCopy, MANIFEST, Manifest, MissingStore, StoreCopy};

const DATABASE: &[u8] = b"a database";

fn master_keys() -> MasterKeys {
    MasterKeys::read(b"AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=".as_slice()).unwrap()
}

fn seal(manifest: Manifest) -> Vec<u8> {
    serde_json::to_vec(&Manifest { blake3: manifest.digest(), ..manifest }).unwrap()
}

/// Writes the databases of a backup into `directory`, and returns a manifest of the first and of the last format.
fn examples(directory: &Path) -> [Vec<u8>; 2] {
    let copy = |name: &str| {
        fs::write(stored::database_path(directory, name).unwrap(), DATABASE).unwrap();
        let (bytes, blake3) = (DATABASE.len() as u64, blake3::hash(DATABASE).to_string());
        GroupCopy { name: name.to_owned(), id: "07".repeat(16), bytes, blake3 }
    };
    let first = Manifest {
        format: stored::FORMAT_WITHOUT_STORES,
        created_wall_millis: 1_800_000_000_000,
        scheduled: true,
        groups: vec![copy("supernodes")],
        stores: Vec::new(),
        missing_stores: Vec::new(),
        data_key: None,
        author: None,
        blake3: String::new(),
    };
    let last = Manifest {
        format: stored::FORMAT,
        stores: vec![StoreCopy { name: "a".to_owned(), shards: vec![copy("kv.a.0")] }],
        missing_stores: vec![MissingStore { name: "b".to_owned(), reason: "no leader".to_owned() }],
        data_key: Some(DataKey::from_bytes([7; 32]).wrap(&master_keys())),
        ..first.clone()
    };
    [first, last].map(seal)
}

/// Opens the backup and each of its databases, as a restore does. Returns the manifest in its compact form.
fn open(directory: &Path, manifest: &[u8]) -> Option<Vec<u8>> {
    let _ = fs::remove_file(directory.join(MANIFEST));
    fs::write(directory.join(MANIFEST), manifest).unwrap();
    let backup = Backup::open(directory).ok()?;
    backup.record("host");
    for group in backup.manifest.databases() {
        stored::parse_shard_group(&group.name);
        if let Ok(path) = stored::database_path(directory, &group.name) {
            assert_eq!(path.parent(), Some(directory), "a database is outside the backup");
        }
        let file = backup.verify(group).ok()?.unlock(Some(&master_keys())).ok()?;
        assert_eq!(fs::read(file.path).unwrap(), DATABASE);
        assert_eq!(file.sealed_with.is_some(), backup.manifest.data_key.is_some());
    }
    serde_json::to_vec(&backup.manifest).ok()
}

#[test]
fn mutated_manifests_decode_unchanged_or_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    run(&[Target::protected(
        "backup manifest",
        examples(directory.path()),
        Vec::clone,
        move |bytes| open(directory.path(), bytes),
        |bytes| serde_json::from_slice(bytes).map_or_else(|_| bytes.to_vec(), seal),
    )]);
}
