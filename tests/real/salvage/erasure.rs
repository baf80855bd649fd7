//! Salvage decodes the fragments of coded chunks.

use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use chunkstore::offline::{FoundRecord, SegmentFile, is_segment};
use common::encryption::Cipher;
use common::random::Random;
use dbfs_tests::{Installation, Shape, until};
use proto::erasure::Fragment;

use super::stopped::{Files, files_in};
use crate::settings::{DROP_SOON, SMALL_CHUNKS};

/// One cluster and one supernode, with one file in the bucket `admin`.
struct Coded {
    installation: Installation,
    content: Vec<u8>,
    digest: String,
}

impl Coded {
    fn start(nodes: u32, overrides: &[(&str, &str)]) -> Self {
        let settings = [DROP_SOON, SMALL_CHUNKS, &[("DBFS__CHUNKSERVER__TIER__PERIOD", "500ms")], overrides].concat();
        let installation = Installation::start_with(Shape { supernodes: 1, clusters: 1, nodes }, &settings);
        // A chunk of two rows, and one whose cells do not end with a block.
        let mut content = vec![0; (4 << 20) + 300_001];
        Random::seeded(1).fill(&mut content);
        let mut coded = Self { installation, content, digest: String::new() };
        coded.send("upload");
        coded
    }

    fn send(&mut self, command: &str) {
        std::fs::write(self.installation.source(), &self.content).unwrap();
        self.installation.run([command, &self.installation.source(), "/admin/file"]).ok();
        self.digest = blake3::hash(&self.content).to_string();
    }

    fn convert(&self, code: &str) {
        let run = |line: &str| self.installation.try_run(line.split(' '));
        until("the policy", || run(&format!("bucket set admin --erasure {code} --erasure-after 0s")));
        until("the conversion", || {
            let placement = run("placement --json /admin/file")?.json();
            placement["chunks"].as_array()?.iter().all(|chunk| chunk["erasure"] == code).then_some(())
        });
    }

    /// Overwrites bytes of each record, at the offsets in its payload that `place` returns.
    fn damage(&self, place: impl Fn(Option<Fragment>, &FoundRecord) -> Vec<u64>) {
        let files = walkdir::WalkDir::new(self.installation.data()).into_iter().map(|it| it.unwrap().into_path());
        for path in files.filter(|path| is_segment(path)) {
            let file = std::fs::File::options().read(true).write(true).open(&path).unwrap();
            for record in SegmentFile::open(&path, &Cipher::NONE).unwrap().scan() {
                for offset in place(Fragment::from_id(record.attempt), &record) {
                    file.write_all_at(b"damaged", record.payload_at + offset).unwrap();
                }
            }
        }
    }

    /// Kills the servers, and damages every block of the replicas, which stay on the disks until they are reclaimed.
    fn stop_without_replicas(&mut self) {
        self.installation.kill_all();
        self.damage(|fragment, record| (0..record.length).step_by(64 << 10).filter(|_| fragment.is_none()).collect());
    }

    /// Salvages the given directories of the installation.
    fn salvage(&self, directories: &[&str], flags: &[&str]) -> Files {
        let target = tempfile::tempdir_in(self.installation.scratch()).unwrap();
        let mut arguments: Vec<PathBuf> = vec!["salvage".into(), "--to".into(), target.path().into()];
        arguments.extend(directories.iter().map(|name| self.installation.data().join(name)));
        arguments.extend(flags.iter().map(PathBuf::from));
        let ran = self.installation.run(arguments);
        assert!([0, 9].contains(&ran.code), "{ran:?}");
        files_in(target.path())
    }

    fn file_at(&self, path: &str) -> Files {
        Files::from([(path.to_owned(), self.digest.clone())])
    }
}

#[test]
fn coded_file_is_salvaged_from_any_two_of_three_fragments() {
    let mut coded = Coded::start(3, &[]);
    coded.convert("2+1");
    coded.stop_without_replicas();
    let [a, b, c] = ["alpha-1/data/chunks", "alpha-2/data/chunks", "alpha-3/data/chunks"];
    for [first, second] in [[a, b], [a, c], [b, c]] {
        assert_eq!(coded.salvage(&["supernode-1", first, second], &[]), coded.file_at("admin/file"));
    }
    assert_eq!(coded.salvage(&["supernode-1", a], &[]), Files::new());
    for without_names in [["alpha-1", "alpha-2"], [b, c]] {
        assert_eq!(coded.salvage(&without_names, &[]), coded.file_at("lost+found/admin/file"));
    }

    coded.damage(|fragment, _| Vec::from_iter(fragment.map(|fragment| u64::from(fragment.number) << 16)));
    assert_eq!(coded.salvage(&["."], &[]), coded.file_at("admin/file"), "damage in different blocks");
    coded.damage(|_, _| vec![0]);
    assert_eq!(coded.salvage(&["."], &[]), Files::new(), "damage in the same block");
}

#[test]
#[ignore = "soak"]
fn updated_file_with_fragments_of_two_codes_is_salvaged() {
    let mut coded = Coded::start(4, &[]);
    coded.convert("2+1");
    coded.content.push(1);
    coded.send("update");
    coded.convert("3+1");
    coded.stop_without_replicas();
    coded.damage(|fragment, _| Vec::from_iter(fragment.filter(|it| it.code.data() == 2 || it.number == 0).map(|_| 0)));
    assert_eq!(coded.salvage(&["."], &[]), coded.file_at("admin/file"));
    let disks = [1, 2, 3, 4].map(|node| format!("alpha-{node}/data/chunks"));
    let without_manifests: Vec<&str> = disks.iter().map(String::as_str).chain(["supernode-1"]).collect();
    assert_eq!(coded.salvage(&without_manifests, &[]), coded.file_at("admin/file"));
}

/// Of the six pairs of four nodes, one has no replica of a given chunk.
#[test]
#[ignore = "soak"]
fn encrypted_fragments_are_salvaged() {
    let keys = Installation::nothing_yet(&[]);
    let key = keys.scratch().join("key").display().to_string();
    keys.run(["encryption", "create-key", &key]).ok();
    let mut coded = Coded::start(4, &[("DBFS__ENCRYPTION__KEY_FILE", &key)]);
    coded.convert("2+2");
    coded.installation.kill_all();
    for pair in [[1, 2], [1, 3], [1, 4], [2, 3], [2, 4], [3, 4]] {
        let [first, second] = pair.map(|node| format!("alpha-{node}"));
        assert_eq!(
            coded.salvage(&["supernode-1", &first, &second], &["--key-file", &key]),
            coded.file_at("admin/file")
        );
    }
}
