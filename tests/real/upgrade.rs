//! This build opens what each release has written: `tests/fixtures/` holds a small installation of every one, with a
//! supernode, a chunkserver and some files.
//!
//! An upgrade of a running installation is a restart of each process in turn (`restart.rs`).

use std::path::{Path, PathBuf};
use std::process::Command;

use dbfs_tests::{Installation, Ran, Shape, digest_of, until, write_generated};

use crate::restart::move_to_own_ports;

const SHAPE: Shape = Shape { supernodes: 1, clusters: 1, nodes: 1 };
/// Stands in the archive for the directory of the installation.
const PLACE: &str = "/installation-of-the-fixture";
/// The length of each file: without a chunk, and with a record of each layout (`docs/internals/formats.md`).
const LENGTHS: [u64; 3] = [0, 100, 70_000];

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("tests/fixtures")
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

/// Run it once for each release, and commit what it writes:
/// `cargo test -p dbfs --test real write_the_data_of_this_release -- --ignored`
#[test]
#[ignore = "writes the fixture of a new release"]
fn write_the_data_of_this_release() {
    let installation = Installation::start(SHAPE);
    let source = installation.scratch().join("source");
    for length in LENGTHS {
        write_generated(&source, length, length);
        installation.run(["upload", source.to_str().unwrap(), &format!("/admin/kept/{length}")]).ok();
    }
    let data = installation.data();
    let place = data.to_str().unwrap();
    installation.run(["down", "--data", place]).ok();
    until("all processes to end", || installation.processes.iter().all(|process| !process.is_running()).then_some(()));
    replace(&data, place, PLACE);
    std::fs::create_dir_all(fixtures()).unwrap();
    let archive = fixtures().join(format!("{}.tar.gz", env!("CARGO_PKG_VERSION")));
    tar(&["-C", place, "--exclude=ballast", "--exclude=logs", "-czf", archive.to_str().unwrap(), "."]);
}

#[test]
fn data_of_every_release_is_read() {
    let archives: Vec<PathBuf> = std::fs::read_dir(fixtures()).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!archives.is_empty());
    for archive in archives {
        let mut installation = Installation::nothing_yet(&[]);
        let data = installation.data();
        let place = data.to_str().unwrap();
        std::fs::create_dir(&data).unwrap();
        tar(&["-C", place, "-xzf", archive.to_str().unwrap()]);
        replace(&data, PLACE, place);
        move_to_own_ports(&data);
        installation.run(["up", "--detach", "--data", place]).ok();
        installation.adopt();
        let (source, copy) = (installation.scratch().join("source"), installation.scratch().join("copy"));
        for length in LENGTHS {
            let digest = write_generated(&source, length, length);
            installation.run(["download", &format!("/admin/kept/{length}"), copy.to_str().unwrap()]).ok();
            assert_eq!(digest_of(&copy), digest, "{length} bytes of {}", archive.display());
        }
        installation.run(["upload", source.to_str().unwrap(), "/admin/new"]).ok();
    }
}
