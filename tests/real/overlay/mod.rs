//! The overlay, with real processes: home clusters, the search in the cluster graph, and the read cache.

mod cache;
mod entry;
mod graph;

use std::collections::BTreeMap;
use std::path::PathBuf;

use dbfs_tests::{Installation, Ran, Shape, until};
use serde_json::Value;

use crate::settings::{CHUNK, Overrides, SMALL_CHUNKS, SMALL_SEGMENTS};

/// Three chunks, the last of which ends within a block.
const LENGTH: u64 = 2 * CHUNK + 70_001;
/// Keeps the cache working on a machine whose disk is nearly full.
const NO_FREE_SPACE_RULE: Overrides = &[("DBFS__CHUNKSERVER__CACHE__FREE_PERCENT_MIN", "0")];

/// An installation with one supernode. A single supernode stores no files inline, so every file goes to a cluster.
struct Overlay {
    installation: Installation,
    /// The digest of each acknowledged file, by path.
    files: BTreeMap<String, String>,
    seed: u64,
}

impl Overlay {
    fn start(clusters: u32, nodes: u32, overrides: Overrides) -> Self {
        let shape = Shape { supernodes: 1, clusters, nodes };
        let overrides = [SMALL_CHUNKS, SMALL_SEGMENTS, NO_FREE_SPACE_RULE, overrides].concat();
        Self { installation: Installation::start_with(shape, &overrides), files: BTreeMap::new(), seed: 0 }
    }

    fn run(&self, line: &str) -> Ran {
        self.installation.run(line.split(' '))
    }

    /// The control address of the first node of `cluster`.
    fn address(&self, cluster: &str) -> &str {
        &self.installation.processes.iter().find(|process| process.cluster == cluster).unwrap().control
    }

    /// Runs a command whose only endpoint is a node of `home`.
    fn run_at(&self, home: &str, line: &str) -> Ran {
        self.run(&format!("--endpoints {} {line}", self.address(home)))
    }

    /// Uploads new content with `home` as the client's home cluster. Returns the cluster that received the file.
    fn upload(&mut self, home: &str, path: &str, length: u64) -> String {
        self.seed += 1;
        self.files.insert(path.to_owned(), self.installation.generate(length, self.seed));
        let ran = self.run_at(home, &format!("upload --json {} {path}", self.installation.source())).ok();
        ran.rows()[0]["cluster"].as_str().unwrap().to_owned()
    }

    /// Downloads a file with `home` as the client's home cluster, and checks its content.
    fn download(&self, home: &str, path: &str) {
        let content = self.installation.download(["--endpoints", self.address(home), path]).unwrap();
        assert_eq!(blake3::hash(&content).to_string(), self.files[path], "{path} from {home}");
    }

    /// Waits until `dbfs locate` gives the `expected` cluster, hops and kind of copy. On a busy machine, a search may
    /// briefly skip a slow cache.
    fn wait_for_location(&self, home: &str, path: &str, expected: (&str, Option<u64>, bool)) {
        until(&format!("{path} to be at {expected:?} from {home}"), || {
            let ran = self.run_at(home, &format!("locate --json {path}"));
            let it: Value = serde_json::from_str(&ran.out).unwrap_or_default();
            let found = (it["cluster"].as_str().unwrap_or_default(), it["hops"].as_u64(), it["cached"] == true);
            if found == expected { Ok(()) } else { Err(ran.out + &ran.err) }
        });
    }

    /// The bytes that `node` has fetched since it started.
    fn fetched_bytes(&self, node: &str) -> u64 {
        self.installation.metric(node, "dbfs_read_cache_fetched_bytes_total") as u64
    }

    fn cache_files(&self, node: &str) -> Vec<PathBuf> {
        let files = std::fs::read_dir(self.installation.data().join(node).join("data/cache"));
        files.into_iter().flatten().map(|file| file.unwrap().path()).collect()
    }
}
