//! Corrupts the files of a node or a supernode: one kind of file at a time, all files at once, or by rolling a disk
//! back. No corrupt data is served, and replicated data is restored. If a damaged file has no copy elsewhere, the log
//! must name that file.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use common::random::Random;
use common::time::Clock;
use dbfs_tests::{Installation, Ran, Role, Shape, digest_of, is_ready, until, write_generated};
use serde_json::Value;
use walkdir::WalkDir;

use crate::repair::holders;
use crate::settings::{DROP_SOON, Overrides, SCRUB_SOON, SMALL_SEGMENTS};

const PAGE: u64 = 4096;

/// An installation with files, one of whose nodes is damaged.
struct DamageFixture {
    installation: Installation,
    victim: &'static str,
    /// The path and the digest of each file.
    files: Vec<(String, String)>,
}

impl DamageFixture {
    fn start(files: u64, timers: Overrides) -> Self {
        let overrides = [SMALL_SEGMENTS, DROP_SOON, timers].concat();
        Self::with_installation(Installation::with_one_supernode(Shape::ONE_CLUSTER, &overrides), files)
    }

    fn with_installation(installation: Installation, files: u64) -> Self {
        let directory = tempfile::tempdir_in(installation.scratch()).unwrap();
        let source = |number: u64| directory.path().join(number.to_string());
        let generate = |number: u64| {
            let digest = write_generated(&source(number), 1 + ((number * 7_919) << (number % 6)), number);
            (format!("/admin/{number}"), digest)
        };
        let mut upload = installation.command();
        upload.args(["upload", "--jobs", "1"]).args((0..files).map(source)).arg("/admin/");
        let files = (0..files).map(generate).collect();
        Ran::of(&mut upload).ok();
        let leader = installation.leader_of("alpha");
        let victim = ["alpha-1", "alpha-2", "alpha-3"].into_iter().find(|name| *name != leader).unwrap();
        Self { installation, victim, files }
    }

    /// Uploads files until the node has a replica of one. Repair may have moved all its earlier replicas away.
    fn give_replica(&mut self) {
        until("a new replica on the damaged node", || {
            let number = self.files.len() as u64;
            let path = format!("/admin/{number}");
            self.files.push((path.clone(), self.installation.upload(&path, 3 << 20, number)));
            holders(&self.installation, &path).is_some_and(|all| all.concat().iter().any(|node| node == self.victim))
        });
    }

    fn directory(&self) -> PathBuf {
        self.installation.data().join(self.victim)
    }

    fn kill(&mut self) {
        self.installation.process(self.victim).kill();
    }

    /// Starts the node. Returns `None` once the installation is healthy. Returns the node's log if the node exits or
    /// takes its disk offline.
    fn start_again(&mut self) -> Option<String> {
        let log = self.installation.process(self.victim).log.clone();
        let known = std::fs::metadata(&log).unwrap().len() as usize;
        self.installation.restart(self.victim, &[]);
        let (victim, mut has_failed) = (self.victim, false);
        until(&format!("{victim} to recover or to report the damage"), || {
            let said = String::from_utf8_lossy(&std::fs::read(&log).unwrap()[known..]).into_owned();
            let process = self.installation.process(victim);
            let is_running = !process.has_exited();
            // A member exits when it finds damage at run time. When restarted by its supervisor, the member checks
            // every page.
            let marks =
                ["data/failed", "data/group/failed"].map(|mark| self.installation.data().join(victim).join(mark));
            if !is_running && marks.iter().any(|mark| mark.exists()) && !std::mem::replace(&mut has_failed, true) {
                self.installation.restart(victim, &[]);
                return None;
            }
            let process = self.installation.process(victim);
            if !is_running || said.contains("the disk is offline") {
                return Some(Some(said));
            }
            let has_started = match process.role {
                Role::Chunkserver => said.contains("disk recovered"),
                Role::Supernode | Role::Gateway => is_ready(&process.metrics),
            };
            let is_well = has_started && is_fully_healthy(&self.installation.status()?);
            is_well.then_some(None)
        })
    }

    fn check_files(&self) {
        let back = tempfile::tempdir_in(self.installation.scratch()).unwrap();
        self.installation.run(["download", "-r", "/admin", &format!("{}/", back.path().display())]).ok();
        for (path, digest) in &self.files {
            assert_eq!(&digest_of(&back.path().join(path.trim_start_matches('/'))), digest, "{path}");
        }
    }

    /// How many damaged copies the node has found since its start.
    fn damaged_copies_found(&self) -> f64 {
        self.installation.metric(self.victim, "dbfs_damaged_copies_total")
    }

    /// Waits until the scrubber has verified every record again and repair has finished. Returns
    /// [`Self::damaged_copies_found`].
    fn await_scrub(&self) -> f64 {
        let clock = Clock::real();
        let begun = clock.now();
        until("a pass of the scrubber", || {
            // Add a margin, because the reported status lags.
            let oldest = 2.0 + self.installation.metric(self.victim, "dbfs_disk_unverified_seconds");
            let is_over = Duration::from_secs_f64(oldest) < clock.now().since(begun);
            (is_over && is_fully_healthy(&self.installation.status()?)).then(|| self.damaged_copies_found())
        })
    }

    /// Stops one other node at a time and reads all files, so that every copy on the damaged node is read.
    fn check_copies(&mut self) {
        for other in ["alpha-1", "alpha-2", "alpha-3"].into_iter().filter(|name| *name != self.victim) {
            self.installation.process(other).kill();
            self.check_files();
            self.installation.restart(other, &[]);
            self.installation.wait_until_healthy();
        }
    }
}

fn is_fully_healthy(status: &Value) -> bool {
    status["health"] == "healthy" && status["clusters"][0]["under_replicated_chunks"] == 0
}

/// Groups the node's files by kind. For example, all segments form one kind.
fn files_by_kind(directory: &Path) -> BTreeMap<String, Vec<PathBuf>> {
    let mut kinds = BTreeMap::<String, Vec<PathBuf>>::new();
    let paths = WalkDir::new(directory).into_iter().map(|entry| entry.unwrap().into_path());
    for path in paths.filter(|path| !path.is_dir()) {
        let name = path.strip_prefix(directory).unwrap().to_str().unwrap().to_owned();
        // Skip files that are rebuilt: SQLite's WAL index and a supernode's search index.
        if path.metadata().unwrap().len() > 0 && !name.ends_with("-shm") && !name.starts_with("search.db") {
            let kind = name.split_once("-0").map_or(name.as_str(), |(kind, _)| kind);
            kinds.entry(kind.to_owned()).or_default().push(path);
        }
    }
    kinds
}

/// Damages a file: flips a bit, zeroes a page, swaps two pages, or truncates it.
fn damage(path: &Path, way: usize, random: &Random) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let length = file.metadata().unwrap().len();
    let at = random.below(length);
    let page = PAGE.min(length / 2).max(1);
    match way % 4 {
        0 => {
            let mut byte = [0];
            file.read_exact_at(&mut byte, at).unwrap();
            file.write_all_at(&[byte[0] ^ (1 << random.below(8))], at).unwrap();
        }
        1 => file.write_all_at(&vec![0; page as usize], at / page * page).unwrap(),
        2 => {
            let (mut one, mut other) = (vec![0; page as usize], vec![0; page as usize]);
            let (first, second) = (0, (length / page - 1) * page);
            file.read_exact_at(&mut one, first).unwrap();
            file.read_exact_at(&mut other, second).unwrap();
            file.write_all_at(&other, first).unwrap();
            file.write_all_at(&one, second).unwrap();
        }
        _ => file.set_len(at).unwrap(),
    }
}

#[test]
#[ignore = "soak"]
fn damage_to_any_file_of_a_node_is_detected() {
    damage_each_kind(DamageFixture::start(12, &[]));
}

#[test]
#[ignore = "soak"]
fn damage_to_any_file_of_a_supernode_is_detected() {
    let installation = Installation::start_with(Shape::ONE_CLUSTER, &[SMALL_SEGMENTS, DROP_SOON].concat());
    let damaged = DamageFixture::with_installation(installation, 3);
    let leader = damaged.installation.leader_of("names");
    let victim = ["supernode-1", "supernode-2"].into_iter().find(|name| *name != leader).unwrap();
    damage_each_kind(DamageFixture { victim, ..damaged });
}

/// Damages each kind of file in one way, or in all four if `DBFS_EVERY_DAMAGE` is set.
fn damage_each_kind(mut damaged: DamageFixture) {
    let ways = if std::env::var_os("DBFS_EVERY_DAMAGE").is_some() { 4 } else { 1 };
    let random = Random::seeded(dbfs_tests::seed(7));
    let kinds: Vec<String> = files_by_kind(&damaged.directory().join("data")).into_keys().collect();
    for (number, kind) in kinds.iter().enumerate() {
        for way in number..number + ways {
            damaged.kill();
            let Some(path) =
                files_by_kind(&damaged.directory().join("data")).remove(kind).and_then(|mut all| all.pop())
            else {
                continue;
            };
            let intact = std::fs::read(&path).unwrap();
            damage(&path, way, &random);
            let told = damaged.start_again();
            eprintln!("{kind}, {}: {}", way % 4, told.as_deref().unwrap_or("all is well"));
            damaged.check_files();
            if let Some(told) = told {
                // Recovery may fail only if the damaged file has no copy elsewhere.
                assert!(kind.ends_with("identity") || kind.ends_with("key.pem"), "{kind}: {told}");
                let name = path.file_name().unwrap().to_str().unwrap();
                assert!(told.contains(name.trim_end_matches(".pem")), "{kind}: {told}");
                damaged.kill();
                std::fs::write(&path, intact).unwrap();
                assert_eq!(damaged.start_again(), None);
            }
        }
    }
}

/// Flips random bits in all replicated files of a node. One scrub pass finds all damage. `DBFS_CORRUPTIONS` sets the
/// number of flips.
#[test]
fn all_damage_of_a_node_heals_in_one_pass() {
    let corruptions = std::env::var("DBFS_CORRUPTIONS").map_or(500, |text| text.parse::<u64>().unwrap());
    let mut damaged = DamageFixture::start(40, SCRUB_SOON);
    damaged.kill();
    let random = Random::seeded(dbfs_tests::seed(11));
    let mut kinds = files_by_kind(&damaged.directory().join("data"));
    kinds.retain(|kind, _| !kind.ends_with("identity") && !kind.ends_with("key.pem"));
    let kinds: Vec<Vec<PathBuf>> = kinds.into_values().collect();
    for number in 0..corruptions {
        let files = &kinds[number as usize % kinds.len()];
        damage(&files[random.below(files.len() as u64) as usize], 0, &random);
    }
    assert_eq!(damaged.start_again(), None);
    damaged.check_files();
    let at_start = damaged.await_scrub();

    // The node reads much of its disk at startup, and may have found the earlier damage that way. Add more damage now.
    // Only the scrubber can find the new damage, because no client reads the files.
    damaged.give_replica();
    let segments = files_by_kind(&damaged.directory().join("data")).remove("chunks/segment").unwrap();
    for number in 0..corruptions {
        damage(&segments[number as usize % segments.len()], 0, &random);
    }
    let found = damaged.await_scrub();
    eprintln!("{corruptions} corruptions per round: {at_start} damaged copies, then {} more", found - at_start);
    assert!(at_start > 0.0 && found > at_start);
    damaged.check_copies();
    assert_eq!(damaged.damaged_copies_found(), found, "a reader found damage that the scrubber missed");
}

/// The bytes that these nodes have copied from other nodes since they started.
fn copied_bytes(installation: &Installation, nodes: &[&str]) -> f64 {
    nodes.iter().map(|node| installation.metric(node, "dbfs_data_copied_bytes_total")).sum()
}

/// Rolls back the chunk disk but not the node's log. The disk lacks chunks that the log assigns to that disk, and holds
/// chunks that were deleted.
#[test]
#[ignore = "soak"]
fn rolled_back_disk_is_brought_up_to_date() {
    const LATE_BYTES: u64 = 200_000;
    let mut damaged = DamageFixture::start(12, &[]);
    let disk = damaged.directory().join("data/chunks");
    let aside = damaged.installation.scratch().join("aside");
    damaged.kill();
    let copy =
        |from: &Path, to: &Path| Ran::of(Command::new("cp").args(["-a", "--sparse=always"]).args([from, to])).ok();
    copy(&disk, &aside);
    assert_eq!(damaged.start_again(), None);

    for (path, _) in damaged.files.drain(..6) {
        damaged.installation.run(["delete", "--yes", &path]).ok();
    }
    damaged.installation.run(["trash", "empty", "--yes"]).ok();
    for number in 0..12 {
        let path = format!("/admin/late/{number}");
        let digest = damaged.installation.upload(&path, LATE_BYTES, 100 + number);
        damaged.files.push((path, digest));
    }
    let is_held = |path: &str| {
        let placement = damaged.installation.run(["placement", "--json", path]).ok().json();
        let copies = placement["chunks"][0]["copies"].as_array().unwrap().clone();
        copies.iter().any(|copy| copy["name"] == damaged.victim)
    };
    let late = damaged.files.iter().filter(|(path, _)| path.contains("/late/") && is_held(path)).count();
    damaged.kill();
    std::fs::remove_dir_all(&disk).unwrap();
    copy(&aside, &disk);
    let nodes = ["alpha-1", "alpha-2", "alpha-3"];
    let others: Vec<&str> = nodes.into_iter().filter(|node| *node != damaged.victim).collect();
    let before = copied_bytes(&damaged.installation, &others);
    assert_eq!(damaged.start_again(), None);
    until("the disk's missing chunks to be copied again", || {
        let copied = copied_bytes(&damaged.installation, &nodes) - before;
        copied >= (late as u64 * LATE_BYTES) as f64
    });
    damaged.installation.wait_until_healthy();
    damaged.check_copies();
}
