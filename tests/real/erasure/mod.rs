//! Erasure coding, with real processes.

mod crashes;
mod damage;
mod features;
mod holes;
mod lifecycle;
mod nodes;
mod reads;
mod restores;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::random::Random;
use dbfs_tests::{Installation, Ran, Shape, until, within};
use proto::erasure::Code;
use serde_json::Value;

use crate::placement::set_capacity;
use crate::settings::{DROP_SOON, Overrides, SMALL_CHUNKS, SMALL_SEGMENTS};

const MIB: usize = 1 << 20;
const FILE: &str = "/admin/file";
/// A full chunk, which has two rows if K is 2, and a short chunk.
const LENGTH: usize = 4 * MIB + 70_001;

/// On a busy machine, a conversion may have to wait for several lost leases to expire.
const PATIENCE: Duration = Duration::from_secs(180);

const DEFAULTS: Overrides = &[
    ("DBFS__CHUNKSERVER__DURABILITY", "full"),
    // Every read must use the fragments.
    ("DBFS__CHUNKSERVER__CACHE__BYTES_MAX", "0"),
    ("DBFS__CHUNKSERVER__TIER__PERIOD", "500ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "500ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__RECLAIM_PERIOD", "500ms"),
    ("DBFS__SUPERNODE__TIMINGS__TIDY_PERIOD", "500ms"),
];

/// One cluster and one supernode, which stores no file inline.
const fn shape(nodes: u32) -> Shape {
    Shape { supernodes: 1, clusters: 1, nodes }
}

struct ErasureFixture {
    installation: Installation,
    /// The content of each file, by the arguments that name it in `download` and `placement`.
    files: BTreeMap<String, Vec<u8>>,
    random: Random,
}

/// The live nodes that hold the intact records among `records`, which are the replicas or fragments of a chunk.
fn holders(records: &Value) -> Vec<String> {
    let all = records.as_array().into_iter().flatten();
    let good = all.filter(|record| record["state"] == "stored" && record["node_state"] == "live");
    good.map(|record| record["name"].as_str().unwrap().to_owned()).collect()
}

impl ErasureFixture {
    fn start(nodes: u32, overrides: &[(&str, &str)]) -> Self {
        Self::start_with(shape(nodes), 0, overrides)
    }

    fn start_with(shape: Shape, gateways: u32, overrides: &[(&str, &str)]) -> Self {
        let environment = [DEFAULTS, SMALL_CHUNKS, SMALL_SEGMENTS, DROP_SOON, overrides].concat();
        let installation = Installation::start_with_gateways(shape, gateways, &environment);
        Self { installation, files: BTreeMap::new(), random: Random::seeded(1) }
    }

    /// Runs a command with little output. The test fails if the command hangs.
    fn run(&self, line: &str) -> Ran {
        let mut child = self.installation.command().args(line.split_whitespace()).spawn().unwrap();
        within(PATIENCE, line, || child.try_wait().unwrap());
        Ran::from(child.wait_with_output().unwrap())
    }

    /// Repeats a command until it succeeds.
    fn retry(&self, line: &str) -> Ran {
        until(line, || self.installation.try_run(line.split_whitespace()))
    }

    fn upload(&mut self, path: &str, length: usize) -> Value {
        // `write_generated` repeats itself every MiB, which would hide a read from the wrong cell.
        let mut content = vec![0; length];
        self.random.fill(&mut content);
        self.send("upload", path, content)
    }

    /// Returns the receipt.
    fn send(&mut self, command: &str, path: &str, content: Vec<u8>) -> Value {
        std::fs::write(self.installation.source(), &content).unwrap();
        self.files.insert(path.to_owned(), content);
        self.run(&format!("{command} --json {} {path}", self.installation.source())).ok().json()
    }

    fn download(&self, arguments: &str) -> Result<Vec<u8>, Ran> {
        self.installation.download(arguments.split_whitespace())
    }

    #[track_caller]
    fn assert_readable(&self) {
        for (path, content) in &self.files {
            assert!(self.download(path).unwrap() == *content, "{path}");
        }
    }

    /// Sets the code of the bucket `admin`, or `off`.
    fn set_policy(&self, code: &str) {
        let age = if code == "off" { "" } else { "--erasure-after 0s" };
        self.retry(&format!("bucket set admin --erasure {code} {age}"));
    }

    /// Converts all files, and returns the first cluster's status.
    #[track_caller]
    fn convert(&self, code: &str) -> Value {
        self.set_policy(code);
        let mut status = self.run("erasure status --wait --json").ok().json();
        self.check_placement(code).unwrap();
        self.wait_until_stored_as(code);
        status["clusters"][0].take()
    }

    fn wait_for_status(&self, what: &str, holds: impl Fn(&Value) -> bool) {
        until(what, || {
            let status = self.retry("erasure status --json").json();
            if holds(&status["clusters"][0]) { Ok(()) } else { Err(status.to_string()) }
        });
    }

    fn chunks(&self, path: &str) -> Vec<Value> {
        self.retry(&format!("placement --json {path}")).json()["chunks"].as_array().unwrap().clone()
    }

    /// The nodes with the fragments of the first chunk of `path`, by fragment number.
    fn stripe(&self, path: &str) -> Vec<String> {
        holders(&self.chunks(path)[0]["fragments"])
    }

    /// Checks that every chunk has all records of `code` on distinct nodes, and returns their total number.
    fn check_placement(&self, code: &str) -> Result<usize, String> {
        let (field, width) = code.parse::<Code>().map_or(("copies", 2), |code| ("fragments", code.width() as usize));
        let mut digests = BTreeSet::new();
        for chunk in self.files.keys().flat_map(|path| self.chunks(path)) {
            let nodes = BTreeSet::from_iter(holders(&chunk[field]));
            if chunk["erasure"].as_str().unwrap_or("off") != code || nodes.len() != width {
                return Err(chunk.to_string());
            }
            digests.insert(chunk["digest"].to_string());
        }
        Ok(digests.len() * width)
    }

    /// Waits until the running nodes hold all records of `code`, and no others.
    #[track_caller]
    fn wait_until_stored_as(&self, code: &str) {
        until(&format!("exactly the records of the code {code}"), || self.check_records(self.check_placement(code)?));
    }

    fn check_records(&self, expected: usize) -> Result<(), String> {
        let found = self.metric_sum("dbfs_disk_chunks");
        if found == expected { Ok(()) } else { Err(format!("{found} records instead of {expected}")) }
    }

    /// The sum of `metric` over the running nodes.
    fn metric_sum(&self, metric: &str) -> usize {
        self.installation.metric_sum(metric) as usize
    }

    /// Restarts a node with a capacity of `mib` MiB, and waits until that is reported.
    fn shrink_disk(&mut self, node: &str, mib: usize) {
        set_capacity(&mut self.installation, node, &format!("{mib}MiB"));
        until("the smaller disk to be reported", || {
            self.retry(&format!("node info --json {node}")).json()["disks"][0]["capacity_bytes"] == mib * MIB
        });
    }

    fn start_missing(&mut self) {
        self.installation.start_missing();
        self.installation.wait_until_healthy();
    }

    /// Deletes all files, and waits until the disks hold no record.
    fn delete_all(&mut self) {
        for path in std::mem::take(&mut self.files).keys() {
            self.run(&format!("delete --permanent --yes {path}")).ok();
        }
        until("the disks to be empty", || self.check_records(0));
        self.wait_for_status("the totals to reach 0", |status| {
            ["coded_chunks", "fragment_bytes", "waiting_chunks", "reverting_chunks"].iter().all(|it| status[it] == 0)
        });
    }
}
