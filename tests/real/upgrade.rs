//! This build opens the data of every release: `tests/fixtures/` holds one small installation per release.
//!
//! `rolling_upgrade.rs` tests the upgrade of a running installation.

mod killed;
mod members;

use std::path::{Path, PathBuf};
use std::process::Command;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use dbfs_tests::{Caller, Installation, Ran, Shape, dbfs_binary, digest_of, signal, until, write_generated};

use crate::edits_fixture;
use crate::gateway::web::Web;
use crate::history_fixture;
use crate::replication::wait_for_copies;
use crate::restart::move_to_own_ports;
use crate::settings::DROP_SOON;
use crate::sharing::actor::Actor;
use crate::sharing::upgraded::{check_private_access, check_sharing};
use crate::snapshots::leave_to_snapshots;
use crate::team_fixture;
use crate::tier::fixture as tier_fixture;

/// The fixtures need full redundancy, because only then are small files stored inline and later moved to a cluster.
const SHAPE: Shape = Shape::FULL;
/// In an archive, this placeholder stands for the installation's directory.
const PLACE: &str = "/installation-of-the-fixture";
/// The lengths of the test files: one empty file, and one file for each record layout (`docs/internals/formats.md`).
pub(crate) const LENGTHS: [u64; 3] = [0, 100, 70_000];

/// With this limit, the oldest of the [`SMALL_FILES`] move to the cluster, and the others stay inline.
const INLINE_LIMIT: (&str, &str) = ("DBFS__SUPERNODE__LIMITS__INLINE_TOTAL_BYTES_MAX", "10000");
pub(crate) const SMALL_FILES: u64 = 10;
pub(crate) const SMALL_BYTES: u64 = 980;
/// The fixture that has only the files of [`LENGTHS`].
pub(crate) const MINIMAL: &str = "0.1.0.tar.gz";
/// A file in the fixtures from 2e651d6 on. It holds an access key of a user whose group has read access.
const KEY_FILE: &str = "key.env";
/// A file in the fixtures from 2e651d6 on. It holds the URL of a share link.
const LINK_FILE: &str = "link.txt";
/// A file in the fixtures from 2e651d6 on. It holds an access key that may read the key-value store `table`.
const STORE_KEY_FILE: &str = "store.env";
/// The content of the store `table`, in both of its shards. The key `expiring` has a time to live.
const STORE_ENTRIES: [(&str, &str); 4] = [("bar", "first"), ("counter", "42"), ("expiring", "later"), ("foo", "last")];
/// A file that is in a read cache. Fixtures have it from 2e651d6 on.
pub(crate) const CACHED: &str = "/far/cached";
pub(crate) const CACHED_BYTES: u64 = 70_000;
/// An empty file in the fixtures from 0.2.0 on. They have [`PUBLIC`], and a key with the id [`CHOSEN_ID`].
const PUBLIC_FILE: &str = "has-public-path";
/// The bucket of [`CACHED`], which everyone may read.
const PUBLIC: &str = "/far";
const CHOSEN_ID: &str = "chosen-id";
/// A file in the fixtures from 0.2.0 on. It holds the URL of a link to [`CACHED`] that needs [`PASSWORD`].
const PROTECTED_LINK_FILE: &str = "protected-link.txt";
/// A file in the fixtures from 2e651d6 on. It holds the digest of [`UPDATED`].
pub(crate) const UPDATED_DIGEST_FILE: &str = "updated.b3";
/// A file whose first chunk was written for an earlier version.
pub(crate) const UPDATED: &str = "/far/updated";
/// A file in the fixtures from 0.2.0 on. It holds the digest of [`HELD`].
pub(crate) const HELD_DIGEST_FILE: &str = "held.b3";
/// A chunked file that only a locked snapshot has. Its bucket has a schedule.
pub(crate) const HELD: &str = "/frozen@locked/dir/held";
/// A file in the fixtures from 0.2.0 on. It holds the digest of [`CODED`].
pub(crate) const CODED_DIGEST_FILE: &str = "coded.b3";
/// A file that is stored only as the fragments of a 2+1 code.
pub(crate) const CODED: &str = "/coded/file";
/// Settings that prevent eviction from a fixture's read cache because of age or low disk space.
const KEEP_CACHE: [(&str, &str); 2] =
    [("DBFS__CHUNKSERVER__CACHE__UNUSED_MAX", "36500d"), ("DBFS__CHUNKSERVER__CACHE__FREE_PERCENT_MIN", "0")];
pub(crate) const PASSWORD: &str = "password of the fixture";

/// The fixture that only `dbfs salvage` reads.
pub(crate) const PRE_RELEASE: &str = "3a557ae.tar.gz";

pub(crate) fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("tests/fixtures")
}

/// The fixtures of the releases that servers open, without those of killed servers.
pub(crate) fn released_fixtures() -> Vec<PathBuf> {
    let all = std::fs::read_dir(fixtures()).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> = all.filter(|archive| archive.is_file() && !archive.ends_with(PRE_RELEASE)).collect();
    found.retain(|archive| !archive.to_str().unwrap().ends_with(killed::SUFFIX));
    assert!(!found.is_empty());
    found
}

/// Unpacks a fixture into the new directory `data`.
pub(crate) fn unpack(archive: &Path, data: &Path) {
    let place = data.to_str().unwrap();
    std::fs::create_dir(data).unwrap();
    tar(&["-C", place, "-xzf", archive.to_str().unwrap()]);
    replace(data, PLACE, place);
}

fn tar(arguments: &[&str]) {
    Ran::from(Command::new("tar").args(arguments).output().unwrap()).ok();
}

/// Replaces `from` by `to` in all configurations of the installation in `data`.
fn replace(data: &Path, from: &str, to: &str) {
    for entry in std::fs::read_dir(data).unwrap() {
        let config = entry.unwrap().path().join("config.yaml");
        if let Ok(text) = std::fs::read_to_string(&config) {
            std::fs::write(&config, text.replace(from, to)).unwrap();
        }
    }
}

/// Writes `tests/fixtures/$DBFS_FIXTURE.tar.gz`, with the binary in `DBFS_PREVIOUS` or else with this build.
#[test]
#[ignore = "writes the fixture of a new release"]
fn write_the_data_of_this_release() {
    let name = std::env::var("DBFS_FIXTURE").expect("DBFS_FIXTURE names the fixture");
    let archive = fixtures().join(format!("{name}.tar.gz"));
    assert!(!archive.exists(), "a fixture is never replaced");
    let program = std::env::var_os("DBFS_PREVIOUS").map_or_else(dbfs_binary, PathBuf::from);
    let mut installation = Installation::nothing_yet(&[&[INLINE_LIMIT, KEEP_CACHE[1]], DROP_SOON].concat());
    Ran::from(installation.up(&program, SHAPE).arg("--detach").output().unwrap()).ok();
    installation.adopt();
    let caller = installation.caller().with_program(&program);
    let source = installation.scratch().join("source");
    let upload = |path: &str, length, seed| {
        write_generated(&source, length, seed);
        caller.run(["upload", source.to_str().unwrap(), path]).ok();
    };
    for length in LENGTHS {
        upload(&format!("/admin/kept/{length}"), length, length);
    }
    for number in 0..SMALL_FILES {
        upload(&format!("/admin/small/{number}"), SMALL_BYTES, number);
    }
    let is_in_cluster = |path: &str| caller.run(["stat", "--json", path]).json()["clusters"][0].is_string();
    until("the oldest small file to move", || is_in_cluster("/admin/small/0"));
    assert!(!is_in_cluster(&format!("/admin/small/{}", SMALL_FILES - 1)));
    let password = installation.scratch().join("password");
    std::fs::write(&password, PASSWORD).unwrap();
    for user in ["ann", "reader"] {
        let mut add = caller.command();
        add.args(["user", "add", user, "--password-stdin"]).stdin(std::fs::File::open(&password).unwrap());
        Ran::from(add.output().unwrap()).ok();
    }
    let data = installation.data();
    // Earlier releases have no groups.
    if caller.run(["group", "create", "readers"]).code == 0 {
        caller.run(["group", "add", "readers", "reader"]).ok();
        caller.run(["grant", "add", "/admin/kept", "--group", "readers", "--rights", "read"]).ok();
        std::fs::write(data.join(KEY_FILE), caller.run(["key", "create", "--user", "reader"]).out).unwrap();
    }
    // Earlier releases keep each file in one cluster.
    if caller.run(["bucket", "set", "admin", "--clusters", "2"]).code == 0 {
        wait_for_copies(&installation);
    }
    // Earlier releases have no share links or restrictions.
    let link = caller.run(["share", "/admin/kept", "--expires", "36500d", "--gateway", "http://localhost"]);
    if link.code == 0 {
        std::fs::write(data.join(LINK_FILE), link.out).unwrap();
        caller.run(["bucket", "set", "reader", "--max-file-size", "1KiB", "--allowed-extensions", "pdf"]).ok();
    }
    // Earlier releases have no key-value stores.
    if caller.run(["kv", "create", "table", "--shards", "2", "--replicas", "3", "--quota", "1MiB"]).code == 0 {
        write_store(&caller, &data);
    }
    // Earlier releases have no cluster links or read caches.
    if caller.run(["cluster", "link", "alpha", "beta"]).code == 0 {
        write_cache(&installation, &caller);
    }
    // Earlier releases have no tiers.
    if caller.run(["tier", "list"]).code == 0 {
        tier_fixture::write(&installation, &caller);
    }
    // Earlier releases have no version history, copied files or multipart uploads.
    if caller.run(["versions", "--help"]).code == 0 {
        history_fixture::write(&installation);
    }
    // Earlier releases send the whole file in an update.
    if caller.run(["sync", "--help"]).code == 0 {
        write_updated(&installation, &caller);
    }
    // Earlier releases have no public paths or chosen keys.
    if caller.run(["grant", "add", PUBLIC, "--everyone", "--rights", "read"]).code == 0 {
        caller.run(["bucket", "set", "reader", "--public", "off"]).ok();
        let mut create = caller.command();
        create.args(["key", "create", "--user", "ann", "--name", "chosen", "--id", CHOSEN_ID, "--secret-stdin"]);
        Ran::from(create.stdin(std::fs::File::open(&password).unwrap()).output().unwrap()).ok();
        std::fs::write(data.join(PUBLIC_FILE), "").unwrap();
    }
    // Earlier releases have no link passwords or grants on files.
    let mut share = caller.command();
    share.args(["share", CACHED, "--expires", "36500d", "--gateway", "http://localhost", "--password-stdin"]);
    let link = Ran::from(share.stdin(std::fs::File::open(&password).unwrap()).output().unwrap());
    if link.code == 0 {
        caller.run(["grant", "add", UPDATED, "--user", "ann", "--rights", "write"]).ok();
        std::fs::write(data.join(PROTECTED_LINK_FILE), link.out).unwrap();
    }
    // Earlier releases have no snapshots.
    if caller.run(["snapshot", "--help"]).code == 0 {
        write_snapshots(&installation, &caller);
    }
    write_coded(&installation, &caller);
    // Earlier releases have no shared settings, ACLs or large appends.
    if caller.run(["config", "set", "--help"]).code == 0 {
        team_fixture::write(&installation);
    }
    // Earlier releases have no patches, change feeds or imports.
    if caller.run(["import", "--help"]).code == 0 {
        edits_fixture::write(&installation);
    }
    stop(&installation);
    pack(&data, &archive);
}

fn stop(installation: &Installation) {
    installation.run(["down", "--data", installation.data().to_str().unwrap()]).ok();
    until("all processes to exit", || installation.processes.iter().all(|process| !process.is_running()).then_some(()));
}

fn pack(data: &Path, archive: &Path) {
    let place = data.to_str().unwrap();
    replace(data, place, PLACE);
    tar(&["-C", place, "--exclude=ballast", "--exclude=logs", "-czf", archive.to_str().unwrap(), "."]);
}

/// The arguments of `command` for a client whose home is the cluster of `node`.
fn home_arguments<'a>(installation: &'a Installation, node: &str, command: &[&'a str]) -> Vec<&'a str> {
    let node = installation.processes.iter().find(|process| process.name == node).unwrap();
    [&["--endpoints", node.control.as_str()], command].concat()
}

/// Stores [`CACHED`] only in beta, and caches it in alpha.
fn write_cache(installation: &Installation, caller: &Caller) {
    let source = installation.scratch().join("source");
    write_generated(&source, CACHED_BYTES, 1);
    caller.run(["bucket", "create", "far"]).ok();
    caller.run(home_arguments(installation, "beta-1", &["upload", source.to_str().unwrap(), CACHED])).ok();
    caller.run(home_arguments(installation, "alpha-1", &["download", CACHED, source.to_str().unwrap()])).ok();
    let locate = home_arguments(installation, "alpha-1", &["locate", "--json", CACHED]);
    until("the file to be cached", || caller.run(&locate).json()["cached"] == true);
}

fn write_updated(installation: &Installation, caller: &Caller) {
    let source = installation.scratch().join("source");
    for (command, tail, chunks_sent) in [("upload", 1, 2), ("update", 2, 1)] {
        std::fs::write(&source, vec![7; (1 << 20) + tail]).unwrap();
        let receipt = caller.run([command, "--json", source.to_str().unwrap(), UPDATED]).ok().json();
        assert_eq!(receipt["chunks_sent"], chunks_sent);
    }
    std::fs::write(installation.data().join(UPDATED_DIGEST_FILE), digest_of(&source)).unwrap();
}

fn check_updated(installation: &Installation) {
    if let Ok(digest) = std::fs::read_to_string(installation.data().join(UPDATED_DIGEST_FILE)) {
        let copy = installation.scratch().join("copy");
        installation.run(["download", UPDATED, copy.to_str().unwrap()]).ok();
        assert_eq!(digest_of(&copy), digest);
    }
}

fn write_snapshots(installation: &Installation, caller: &Caller) {
    let source = installation.scratch().join("source");
    std::fs::write(installation.data().join(HELD_DIGEST_FILE), write_generated(&source, 70_000, 3)).unwrap();
    caller.run(["bucket", "create", "frozen"]).ok();
    caller.run(["upload", source.to_str().unwrap(), "/frozen/dir/held"]).ok();
    caller.run(["snapshot", "create", "frozen", "locked", "--lock-until", "36000d"]).ok();
    leave_to_snapshots(installation, "/frozen/dir", 70_000);
    caller.run(["bucket", "set", "frozen", "--snapshots", "monthly=2"]).ok();
    until("a scheduled snapshot", || installation.status().is_some_and(|status| status["snapshots"]["count"] == 2));
}

fn check_snapshots(installation: &Installation) {
    let Ok(digest) = std::fs::read_to_string(installation.data().join(HELD_DIGEST_FILE)) else { return };
    assert!(installation.run(["snapshot", "delete", "--yes", "frozen", "locked"]).err.contains("E_LOCKED"));
    assert!(installation.run(["bucket", "list", "--json"]).ok().out.contains("monthly=2"));
    installation.run(["snapshot", "restore", "--yes", "/frozen@locked"]).ok();
    let copy = installation.scratch().join("copy");
    for path in [HELD, "/frozen/dir/held"] {
        installation.run(["download", path, copy.to_str().unwrap()]).ok();
        assert_eq!(digest_of(&copy), digest, "{path}");
    }
}

fn write_coded(installation: &Installation, caller: &Caller) {
    // Earlier releases have no erasure coding.
    if caller.run(["erasure", "--help"]).code != 0 {
        return;
    }
    let source = installation.scratch().join("source");
    std::fs::write(installation.data().join(CODED_DIGEST_FILE), write_generated(&source, 70_001, 4)).unwrap();
    caller.run(["bucket", "create", "coded"]).ok();
    caller.run(["upload", source.to_str().unwrap(), CODED]).ok();
    caller.run(["bucket", "set", "coded", "--erasure", "2+1", "--erasure-after", "0s"]).ok();
    caller.run(["erasure", "status", "--wait"]).ok();
}

/// Reads [`CODED`] without its first fragment, so that the stored parity is decoded.
fn check_coded(installation: &mut Installation) {
    let Ok(digest) = std::fs::read_to_string(installation.data().join(CODED_DIGEST_FILE)) else { return };
    let chunk = installation.run(["placement", "--json", CODED]).ok().json()["chunks"][0].take();
    assert_eq!(chunk["erasure"], "2+1");
    let node = chunk["fragments"][0]["name"].as_str().unwrap();
    installation.process(node).kill();
    let copy = installation.scratch().join("copy");
    // The installation has just started, so the other fragments may not have been reported yet.
    until("the other fragments to be read", || installation.try_run(["download", CODED, copy.to_str().unwrap()]));
    assert_eq!(digest_of(&copy), digest);
    installation.restart(node, &KEEP_CACHE);
    until("the node to be ready", || dbfs_tests::is_ready(&installation.process(node).metrics));
}

fn check_small_files(installation: &Installation, archive: &Path) {
    let [source, copy] = ["source", "small"].map(|name| installation.scratch().join(name));
    installation.run(["download", "-r", "/admin/small", copy.to_str().unwrap()]).ok();
    for number in 0..SMALL_FILES {
        let digest = write_generated(&source, SMALL_BYTES, number);
        assert_eq!(digest_of(&copy.join(number.to_string())), digest, "small file {number} of {}", archive.display());
    }
}

fn check_protected_link(installation: &Installation, target: &str) {
    let web = Web::new(&installation.gateway_url(0));
    until("the link to ask for its password", || (web.get(target).status == 401).then_some(()));
    let recipient = web.with("authorization", format!("Basic {}", BASE64_STANDARD.encode(format!(":{PASSWORD}"))));
    assert_eq!(recipient.get(&format!("{target}?info=true")).expect(200).json()["size"], CACHED_BYTES);
    assert!(installation.run(["grant", "list", UPDATED]).ok().out.contains("ann"));
}

fn has_cache(data: &Path) -> bool {
    (1..=3).any(|number| data.join(format!("alpha-{number}/data/cache")).exists())
}

fn check_cache(installation: &Installation) {
    let locate = home_arguments(installation, "alpha-1", &["locate", "--json", CACHED]);
    until("the file to be cached", || installation.try_run(&locate).filter(|ran| ran.json()["cached"] == true));
    let copy = installation.scratch().join("copy");
    let digest = write_generated(&installation.scratch().join("source"), CACHED_BYTES, 1);
    installation.run(home_arguments(installation, "alpha-1", &["download", CACHED, copy.to_str().unwrap()])).ok();
    assert_eq!(digest_of(&copy), digest);
    assert_eq!(installation.run(["cluster", "links", "--json"]).ok().json()["links"][0]["second"], "beta");
}

fn write_store(caller: &Caller, data: &Path) {
    for (key, value) in STORE_ENTRIES.into_iter().chain([("deleted", "gone")]) {
        match key {
            "counter" => caller.run(["kv", "increment", "table", key, value]).ok(),
            "expiring" => caller.run(["kv", "put", "table", key, value, "--ttl", "36500d"]).ok(),
            _ => caller.run(["kv", "put", "table", key, value]).ok(),
        };
    }
    caller.run(["kv", "delete", "table", "deleted"]).ok();
    let key = caller.run(["key", "create", "--kv", "table", "--rights", "read"]).ok();
    std::fs::write(data.join(STORE_KEY_FILE), key.out).unwrap();
}

fn check_store(installation: &Installation, access_key: &str) {
    until("the store", || installation.try_run(["kv", "put", "table", "new", "value"]));
    let get = |key| {
        let mut get = installation.caller().command();
        get.envs(access_key.lines().filter_map(|line| line.split_once('='))).args(["kv", "get", "table", key]);
        Ran::from(get.output().unwrap())
    };
    for (key, value) in STORE_ENTRIES {
        assert_eq!(until(key, || Some(get(key)).filter(|ran| ran.code == 0)).out.trim_end(), value);
    }
    assert!(get("deleted").err.contains("E_KV_KEY_NOT_FOUND"));
}

/// [`read_fixture`] skips the check of any content that a fixture lacks.
#[test]
fn fixture_of_the_latest_release_has_the_content_for_every_check() {
    let scratch = tempfile::tempdir().unwrap();
    let data = scratch.path().join("data");
    unpack(&fixtures().join(concat!(env!("CARGO_PKG_VERSION"), ".tar.gz")), &data);
    for name in [
        KEY_FILE,
        LINK_FILE,
        STORE_KEY_FILE,
        PUBLIC_FILE,
        PROTECTED_LINK_FILE,
        UPDATED_DIGEST_FILE,
        HELD_DIGEST_FILE,
        CODED_DIGEST_FILE,
        tier_fixture::OBJECTS,
        history_fixture::IDS_FILE,
        edits_fixture::CURSOR_FILE,
        team_fixture::MARKER_FILE,
        "beta-1",
    ] {
        assert!(data.join(name).exists(), "{name}");
    }
    assert!(has_cache(&data));
}

#[test]
fn data_of_every_release_is_read() {
    // Read the fixtures in parallel, because these tests start last and the machine would otherwise be idle. Each
    // thread still respects the process limit.
    std::thread::scope(|scope| {
        for archive in released_fixtures() {
            scope.spawn(move || read_fixture(&archive));
        }
    });
}

fn read_fixture(archive: &Path) {
    let mut installation = Installation::nothing_yet(&[]);
    let data = installation.data();
    let place = data.to_str().unwrap();
    unpack(archive, &data);
    let has_cache = has_cache(&data);
    move_to_own_ports(&data);
    members::serve_without_one_voter(&mut installation);
    let mut up = installation.command();
    up.args(["up", "--detach", "--data", place]).envs(KEEP_CACHE);
    if data.join(PROTECTED_LINK_FILE).exists() {
        up.args(["--gateways", "1"]);
    }
    Ran::from(up.output().unwrap()).ok();
    installation.adopt();
    check_coded(&mut installation);
    edits_fixture::check(&installation);
    team_fixture::check(&installation);
    // The dropped store has been restored, so all shards run.
    members::replay_logs(&mut installation);
    let (source, copy) = (installation.scratch().join("source"), installation.scratch().join("copy"));
    let check = |path: &str, length, seed| {
        let digest = write_generated(&source, length, seed);
        installation.run(["download", path, copy.to_str().unwrap()]).ok();
        assert_eq!(digest_of(&copy), digest, "{path} of {}", archive.display());
    };
    for length in LENGTHS {
        check(&format!("/admin/kept/{length}"), length, length);
    }
    if archive.ends_with(MINIMAL) {
        // A gateway is added to an installation that predates gateways.
        let url = installation.gateway_url(0);
        until("the gateway", || installation.status().filter(|status| status["gateways"][0]["url"] == url));
    }
    if let Ok(key) = std::fs::read_to_string(data.join(KEY_FILE)) {
        for (path, code) in [("/admin/kept/100", 0), ("/admin/small/0", 3)] {
            let mut stat = installation.caller().command();
            stat.envs(key.lines().filter_map(|line| line.split_once('='))).args(["stat", path]);
            assert_eq!(Ran::from(stat.output().unwrap()).code, code, "{path}");
        }
        assert!(installation.run(["audit", "--action", "grant.add"]).out.contains("group:readers"));
    }
    if let Ok(url) = std::fs::read_to_string(data.join(LINK_FILE)) {
        installation.run(["share", "revoke", url.trim()]).ok();
        assert!(
            installation.run(["upload", source.to_str().unwrap(), "/reader/a.pdf"]).err.contains("E_FILE_TOO_LARGE")
        );
    }
    if let Ok(key) = std::fs::read_to_string(data.join(STORE_KEY_FILE)) {
        check_store(&installation, &key);
    }
    if data.join(PUBLIC_FILE).exists() {
        let mut stat = installation.caller().command();
        stat.envs([("DBFS_ACCESS_KEY_ID", CHOSEN_ID), ("DBFS_SECRET_ACCESS_KEY", PASSWORD)]).args(["stat", CACHED]);
        Ran::from(stat.output().unwrap()).ok();
        assert!(
            installation.run(["grant", "add", "/reader", "--everyone", "--rights", "read"]).err.contains("E_DENIED")
        );
    }
    if let Ok(url) = std::fs::read_to_string(data.join(PROTECTED_LINK_FILE)) {
        check_protected_link(&installation, url.trim().trim_start_matches("http://localhost"));
    }
    if has_cache {
        check_cache(&installation);
    }
    tier_fixture::check(&installation);
    history_fixture::check(&installation);
    check_updated(&installation);
    check_snapshots(&installation);
    if !archive.ends_with(MINIMAL) {
        check_small_files(&installation, archive);
        let admin = Actor::admin(&installation);
        let ann = admin.log_in(&installation, "ann", PASSWORD);
        until("the supernodes to support sharing", || installation.try_run(["group", "list"]));
        check_private_access(&ann);
        check_sharing(&admin, &ann);
    }
    installation.run(["upload", source.to_str().unwrap(), "/admin/new"]).ok();
    until("the supernodes to learn that the cluster is at the latest feature level", || {
        let reported =
            installation.metric_with(&installation.leader_of("names"), "dbfs_cluster_feature_level", "alpha");
        reported > 1.0 && reported == installation.metric("alpha-1", "dbfs_raft_feature_level_known")
    });
    if data.join("beta-1").exists() {
        let entry = installation.run(["stat", "--json", "/admin/kept/70000"]).ok().json();
        let original = installation.processes.iter().filter(|process| entry["clusters"][0] == process.cluster);
        original.for_each(|process| signal(process.pid.unwrap(), "KILL"));
        check("/admin/kept/70000", 70_000, 70_000);
        check("/admin/small/0", SMALL_BYTES, 0);
    }
}
