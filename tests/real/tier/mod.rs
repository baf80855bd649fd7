//! S3 tiers, with real processes and a real S3 server.

mod crashes;
mod faults;
pub(crate) mod fixture;
mod lifecycle;
mod objects;
mod providers;
mod proxy;
mod recovery;
mod salvage;

use std::collections::BTreeMap;

use dbfs_tests::{Installation, Ran, S3Server, Shape, reserve, until};
use serde_json::Value;

use crate::repair::holders;
use crate::settings::{Overrides, SMALL_SEGMENTS};
use objects::Objects;
use proxy::Proxy;

const FILE: &str = "/admin/file";
const CHUNK: u64 = 2 << 20;
/// A file of this length has two full chunks, which get one object each, and a short chunk, which is packed.
const LENGTH: u64 = 2 * CHUNK + 70_001;

const ONE_NODE: Shape = Shape::SMALLEST;
/// The servers of [`ONE_NODE`].
const SERVERS: [&str; 2] = ["supernode-1", "alpha-1"];
const KEY_FILE: &str = "DBFS__ENCRYPTION__KEY_FILE";
const THREE_NODES: Shape = Shape { nodes: 3, ..ONE_NODE };

/// The cache is off, so that every read of a moved chunk goes to S3.
const DEFAULTS: Overrides = &[
    ("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES", "2MiB"),
    ("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES_MIN", "2MiB"),
    ("DBFS__CHUNKSERVER__TIER__PERIOD", "200ms"),
    ("DBFS__CHUNKSERVER__CACHE__BYTES_MAX", "0"),
];
const WITH_CACHE: Overrides =
    &[("DBFS__CHUNKSERVER__CACHE__BYTES_MAX", "1GiB"), ("DBFS__CHUNKSERVER__CACHE__FREE_PERCENT_MIN", "0")];
/// For tests that wait until replicas are dropped or deleted files are reclaimed.
const RECLAIM_SOON: Overrides = &[
    ("DBFS__SUPERNODE__TIMINGS__TIDY_PERIOD", "200ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "5s"),
    ("DBFS__CHUNKSERVER__TIMINGS__DROP_DELAY", "5s"),
    ("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "500ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__RECLAIM_PERIOD", "200ms"),
];

/// An installation with the tier `cold`, which it reaches through `proxy`. No bucket uses the tier yet.
struct TierFixture {
    installation: Installation,
    server: S3Server,
    proxy: Proxy,
    objects: Objects,
    /// The content of each acknowledged file, by path.
    files: BTreeMap<String, Vec<u8>>,
    seed: u64,
}

impl TierFixture {
    /// Returns `None` if the test is skipped.
    fn start(shape: Shape, overrides: &[&[(&str, &str)]]) -> Option<Self> {
        let tiered = Self::start_without_tier(shape, overrides)?;
        tiered.add_tier("").ok();
        Some(tiered)
    }

    /// Like [`TierFixture::start`], with [`FILE`] of `length` bytes in a bucket that has the tier mode `mode`.
    fn with_file(shape: Shape, overrides: &[&[(&str, &str)]], length: u64, mode: &str) -> Option<Self> {
        let mut tiered = Self::start(shape, overrides)?;
        tiered.upload(FILE, length);
        tiered.set_mode(mode);
        Some(tiered)
    }

    fn start_without_tier(shape: Shape, overrides: &[&[(&str, &str)]]) -> Option<Self> {
        let _admitted = reserve(shape.processes() + 1);
        let server = S3Server::start()?;
        let start = if shape.nodes < 3 { Installation::start_with } else { Installation::with_one_supernode };
        let installation = start(shape, &[DEFAULTS, SMALL_SEGMENTS, &overrides.concat()].concat());
        let (proxy, objects) = (Proxy::start("127.0.0.1", &server), Objects::open(&server, S3Server::BUCKET));
        Some(Self { installation, server, proxy, objects, files: BTreeMap::new(), seed: 0 })
    }

    fn run(&self, line: &str) -> Ran {
        self.installation.run(line.split_whitespace())
    }

    fn add_tier(&self, flags: &str) -> Ran {
        let (endpoint, file) = (self.proxy.endpoint(), self.server.credentials_file());
        self.run(&format!("tier add cold --endpoint {endpoint} --bucket archive --credentials-file {file} {flags}"))
    }

    /// Restarts all servers with a new master key, and returns the path of its file.
    fn encrypt(&mut self) -> String {
        let key = self.installation.scratch().join("key").display().to_string();
        self.run(&format!("encryption create-key {key}")).ok();
        self.installation.kill_all();
        SERVERS.iter().for_each(|name| self.installation.restart(name, &[(KEY_FILE, &key)]));
        self.installation
            .wait_for_status("the cluster to accept files", |it| it["clusters"][0]["accepts_files"] == true);
        key
    }

    /// Makes the bucket `admin` use the tier, and waits until its files follow the new policy.
    fn set_mode(&self, mode: &str) -> Value {
        self.run(&format!("bucket set admin --tier cold --tier-mode {mode}")).ok();
        self.wait_until_idle()
    }

    /// Runs a command that waits for the servers. The test fails if the command hangs.
    fn run_with_timeout(&self, line: &str) -> Ran {
        let mut child = self.installation.command().args(line.split_whitespace()).spawn().unwrap();
        until(line, || child.try_wait().unwrap());
        Ran::from(child.wait_with_output().unwrap())
    }

    /// Waits until the tier has no work, and returns its status.
    fn wait_until_idle(&self) -> Value {
        self.run_with_timeout("tier status cold --wait --json").ok().json()
    }

    fn wait_for_status(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        until(what, || {
            let status = self.status();
            if !status.is_null() && holds(&status) { Ok(status) } else { Err(status.to_string()) }
        })
    }

    /// Null if the supernode does not answer.
    fn status(&self) -> Value {
        self.installation.try_run(["tier", "status", "cold", "--json"]).map(|ran| ran.json()).unwrap_or_default()
    }

    fn upload(&mut self, path: &str, length: u64) {
        self.seed += 1;
        self.installation.upload(path, length, self.seed);
        self.files.insert(path.to_owned(), std::fs::read(self.installation.source()).unwrap());
    }

    fn delete(&mut self, path: &str) {
        self.run(&format!("delete --permanent --yes {path}")).ok();
        self.files.remove(path);
    }

    /// Returns the bytes that `dbfs download ARGUMENTS` saves.
    fn download(&self, arguments: &str) -> Result<Vec<u8>, Ran> {
        self.installation.download(arguments.split_whitespace())
    }

    #[track_caller]
    fn assert_readable(&self) {
        for (path, content) in &self.files {
            assert!(self.download(path).unwrap() == *content, "{path}");
        }
    }

    /// Whether every chunk of `path` has `count` stored replicas.
    fn has_replicas(&self, path: &str, count: usize) -> bool {
        holders(&self.installation, path).is_some_and(|chunks| chunks.iter().all(|nodes| nodes.len() == count))
    }

    /// Waits until no file has a replica in any state.
    fn wait_until_dropped(&self) {
        for path in self.files.keys() {
            until(&format!("the replicas of {path} to be dropped"), || {
                let placement = self.installation.try_run(["placement", "--json", path])?.json();
                placement["chunks"].as_array()?.iter().all(|chunk| chunk["copies"][0].is_null()).then_some(())
            });
        }
    }

    /// The sum of `metric` over all processes.
    fn metric_sum(&self, metric: &str) -> u64 {
        self.installation.processes.iter().map(|process| self.installation.metric(&process.name, metric) as u64).sum()
    }
}
