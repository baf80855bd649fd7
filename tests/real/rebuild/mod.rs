//! Groups that are rebuilt from one survivor or from a backup.

pub(crate) mod backups;
mod delegations;
mod divergence;
mod evidence;
mod losses;
mod rivals;
mod survivor;
pub(crate) mod trial;

use std::path::{Path, PathBuf};

use dbfs_tests::{Installation, digest_of, until, write_generated};
use serde_json::Value;

use crate::fail_points::RECLAIM_SOON;

/// A file of this size has one chunk, with two replicas.
const CHUNKED: u64 = 100_000;

fn settings() -> Vec<(&'static str, &'static str)> {
    [
        RECLAIM_SOON,
        &[
            ("DBFS__CHUNKSERVER__TIMINGS__INVENTORY_PERIOD", "1s"),
            ("DBFS__CHUNKSERVER__TIMINGS__INVENTORY_DELAY", "200ms"),
        ],
    ]
    .concat()
}

/// Uploads `/admin/NAME` and returns its version.
fn put(installation: &Installation, name: &str, bytes: u64) -> u64 {
    let (source, path) = (installation.scratch().join(name), format!("/admin/{name}"));
    write_generated(&source, bytes, name.bytes().map(u64::from).sum());
    until("an upload", || installation.try_run(["upload", source.to_str().unwrap(), &path]));
    installation.run(["stat", "--json", &path]).ok().json()["version"].as_u64().unwrap()
}

/// Changes the local file `name`, and stores the change at `/admin/REMOTE`. Returns the new version.
fn update(installation: &Installation, name: &str, remote: &str, change: impl FnOnce(&mut Vec<u8>)) -> Value {
    let source = installation.scratch().join(name);
    let mut content = std::fs::read(&source).unwrap();
    change(&mut content);
    std::fs::write(&source, content).unwrap();
    let path = format!("/admin/{remote}");
    installation.run(["update", source.to_str().unwrap(), &path]).ok();
    installation.run(["stat", "--json", &path]).ok().json()["version"].take()
}

fn assert_intact(installation: &Installation, name: &str) {
    assert_intact_at(installation, &format!("/admin/{name}"), name);
}

fn assert_intact_at(installation: &Installation, path: &str, name: &str) {
    installation.wait_for_download(path, &digest_of(&installation.scratch().join(name)));
}

fn purge(installation: &Installation, name: &str) {
    installation.run(["delete", "--permanent", "--yes", &format!("/admin/{name}")]).ok();
}

fn replicas(installation: &Installation) -> f64 {
    installation.names("alpha").iter().map(|name| installation.metric(name, "dbfs_disk_chunks")).sum()
}

fn wait_for_replicas(installation: &Installation, count: u32) {
    until(&format!("{count} replicas"), || {
        let found = replicas(installation);
        dbfs_tests::transient(if found == f64::from(count) { Ok(()) } else { Err(found) })
    });
}

/// The findings about files.
pub(crate) fn report(installation: &Installation) -> Value {
    let mut found = until("the report", || installation.try_run(["backup", "report", "--json"])).json();
    found.as_object_mut().unwrap().retain(|key, _| !key.ends_with("_stores"));
    found
}

/// Waits until the unconfirmed recovery and the content that it lost are the only problems.
fn wait_until_recovered(installation: &Installation) {
    let is_expected = |text: &str| text.ends_with("is not confirmed") || text.contains(" is lost: ");
    installation.wait_for_status("the recovery to be the only problem", |status| {
        status["problems"].as_array().is_some_and(|all| all.iter().all(|text| is_expected(text.as_str().unwrap())))
    });
}

pub(crate) fn confirm(installation: &Installation) {
    confirm_with(installation, &[]);
}

fn confirm_with(installation: &Installation, flags: &[&str]) {
    until("all disks to report", || {
        let ran = installation.run([&["backup", "confirm", "--yes"], flags].concat());
        (!ran.err.contains("E_DISK_ABSENT")).then_some(ran)
    })
    .ok();
    until("the confirmation", || installation.status()?["backup"]["unconfirmed"].as_array()?.is_empty().then_some(()));
}

fn metadata_dir(installation: &Installation, name: &str) -> PathBuf {
    installation.data().join(name).join(if name.starts_with("supernode") { "data" } else { "data/group" })
}

fn entries(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let all = std::fs::read_dir(directory).into_iter().flatten().map(Result::unwrap);
    all.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix)).map(|entry| entry.path()).collect()
}
