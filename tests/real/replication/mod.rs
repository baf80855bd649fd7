//! Copies across clusters, with real processes.
mod crashes;
mod disasters;
mod failover;
mod moves;
mod pulls;
mod upkeep;
mod verification;

use std::collections::BTreeMap;

use dbfs_tests::{Installation, Ran, Shape, digest_of, until};
use serde_json::Value;

use crate::settings::{CHUNK, Overrides, SMALL_CHUNKS, SMALL_SEGMENTS};

/// File lengths that cover each way of copying: no chunk, a pipelined chunk, a streamed chunk, and several chunks.
const LENGTHS: [u64; 4] = [0, 70_000, (1 << 20) + 1, 2 * CHUNK + 5];

/// An installation with one supernode. A single supernode stores no files inline, so every file goes to a cluster.
struct Sites {
    installation: Installation,
    /// The digest of each acknowledged file, by path.
    files: BTreeMap<String, String>,
    seed: u64,
}

impl Sites {
    fn start(clusters: u32, nodes: u32, overrides: Overrides) -> Self {
        let shape = Shape { supernodes: 1, clusters, nodes };
        let installation = Installation::start_with(shape, &[SMALL_CHUNKS, SMALL_SEGMENTS, overrides].concat());
        Self { installation, files: BTreeMap::new(), seed: 0 }
    }

    fn run(&self, line: &str) -> Ran {
        self.installation.run(line.split(' '))
    }

    /// Writes new content to the source file, and returns its digest.
    fn generate(&mut self, length: u64) -> String {
        self.seed += 1;
        self.installation.generate(length, self.seed)
    }

    /// Returns the receipt.
    fn upload(&mut self, path: &str, length: u64) -> Value {
        let digest = self.generate(length);
        let ran = self.installation.run(["upload", "--json", &self.installation.source(), path]).ok();
        self.files.insert(path.to_owned(), digest);
        ran.rows().remove(0)
    }

    /// Uploads a file of each length, and returns the cluster that received the last.
    fn upload_each_length(&mut self) -> String {
        let [.., last] = LENGTHS.map(|length| self.upload(&format!("/admin/{length}"), length));
        last["cluster"].as_str().unwrap().to_owned()
    }

    /// Returns the exit code. A successful download must have the acknowledged content.
    fn download(&self, path: &str) -> i32 {
        let back = tempfile::tempdir_in(self.installation.scratch()).unwrap();
        let ran = self.installation.run(["download", path, back.path().join("file").to_str().unwrap()]);
        assert!(ran.code != 0 || digest_of(&back.path().join("file")) == self.files[path], "{path}");
        eprint!("{}", ran.err);
        ran.code
    }

    fn check_files(&self) {
        self.files.keys().for_each(|path| assert_eq!(self.download(path), 0, "{path}"));
    }

    fn clusters_of(&self, path: &str) -> Vec<String> {
        serde_json::from_value(self.run(&format!("stat --json {path}")).ok().json()["clusters"].clone()).unwrap()
    }

    fn stored_chunks(&self, cluster: &str) -> Option<u64> {
        self.installation.status()?["clusters"].as_array()?.iter().find(|it| it["name"] == cluster)?["chunks"].as_u64()
    }
}

pub(crate) fn wait_for_copies(installation: &Installation) {
    until("all copies across clusters", || {
        let status =
            installation.try_run(["replication", "status", "--json"]).map(|ran| ran.json()).unwrap_or_default();
        if status["files_behind"] == 0 && status["scanning"] == false { Ok(()) } else { Err(status.to_string()) }
    });
}

/// Kills the cluster and deletes its disks.
fn destroy_cluster(installation: &mut Installation, cluster: &str) {
    installation.kill(cluster);
    installation.names(cluster).iter().for_each(|name| installation.wipe(name));
}

fn other_cluster(cluster: &str) -> &'static str {
    if cluster == "alpha" { "beta" } else { "alpha" }
}
