//! Tests salvage of copied files, multipart uploads, aliases and earlier versions.

use std::path::Path;

use dbfs_tests::{Installation, Shape};
use serde_json::Value;

use super::stopped::{Files, StoppedInstallation, files_in};
use crate::history_fixture::{self, BUCKET, IDS_FILE};
use crate::settings::SMALL_SEGMENTS;

const SHAPE: Shape = Shape { supernodes: 1, clusters: 1, nodes: 2 };

pub(super) fn current_files() -> Files {
    history_fixture::current().into_iter().map(|(path, digest)| (path[1..].to_owned(), digest)).collect()
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn shared_content_and_earlier_versions_are_salvaged() {
    let mut source = Installation::start_with(SHAPE, SMALL_SEGMENTS);
    history_fixture::write(&source);
    history_fixture::check(&source);
    source.run(["down", "--data", source.data().to_str().unwrap()]).ok();
    source.kill_all();
    let copy = StoppedInstallation::copy_of(&source.data());
    drop(source);
    let earlier = history_fixture::earlier(&std::fs::read_to_string(copy.path("data").join(IDS_FILE)).unwrap());

    let ran = copy.run("salvage data --to out").ok();
    assert!(ran.err.contains("earlier versions are not written"), "{}", ran.err);
    assert_eq!(files_in(&copy.path("out")), current_files());
    let lines = json_lines(&copy.run("salvage data --trash --json --to out").ok().out);
    assert_eq!(lines.last().unwrap()["totals"]["present"], current_files().len());
    let mut expected = current_files();
    for (id, (path, digest)) in &earlier {
        assert!(lines.iter().any(|line| line["version"] == *id && line["path"] == *path), "{lines:?}");
        expected.insert(format!(".history/{id}{path}"), digest.clone());
    }
    assert_eq!(files_in(&copy.path("out")), expected);

    check_migration(&copy.path("data"), earlier.iter().map(|(_, (path, _))| path.as_str()).collect());
    check_damaged_table(&copy);

    // Only the files that contain the damaged part are lost.
    copy.damage("last", [10, 10]);
    let (files, ran) = copy.salvage(9);
    let mut expected = current_files();
    for path in ["multipart", "multipart-copy"].map(|name| format!("{BUCKET}/{name}")) {
        assert!(ran.out.contains(&format!("not salvaged: /{path}: ")), "{}", ran.out);
        expected.remove(&path);
    }
    assert_eq!(files, expected);
}

/// A second salvage recognizes the files and earlier versions that the first salvage copied.
fn check_migration(data: &Path, mut earlier: Vec<&str>) {
    let target = Installation::start_with(SHAPE, SMALL_SEGMENTS);
    for _ in 0..2 {
        let ran = target.run(["salvage", data.to_str().unwrap(), "--to", "/"]).ok();
        assert!(ran.err.contains("earlier versions go to the trash") && ran.err.contains(BUCKET), "{}", ran.err);
    }
    let (bucket, download) = (format!("/{BUCKET}"), target.scratch().join("download"));
    target.run(["download", "-r", &bucket, &format!("{}/", download.display())]).ok();
    assert_eq!(files_in(&download), current_files());
    let trash = json_lines(&target.run(["trash", "list", &bucket, "--json"]).ok().out);
    let mut trashed: Vec<&str> = trash.iter().map(|item| item["path"].as_str().unwrap()).collect();
    trashed.sort_unstable();
    earlier.sort_unstable();
    assert_eq!(trashed, earlier);
}

/// If any table is damaged, salvage searches for versions that have no name. That search must skip the parts of
/// multipart uploads and the sources of copied files.
fn check_damaged_table(intact: &StoppedInstallation) {
    let stopped = StoppedInstallation::copy_of(&intact.path("data"));
    stopped.remove(&["supernode-", "log.db"]);
    let state = stopped.find(&["supernode-", "state-"]).into_iter().find(|path| path.extension().unwrap() == "db");
    let tables = rusqlite::Connection::open(state.as_ref().unwrap()).unwrap();
    let query = "SELECT (rootpage - 1) * page_size FROM sqlite_schema, pragma_page_size WHERE name = 'name_changes'";
    let offset: u32 = tables.query_row(query, [], |row| row.get(0)).unwrap();
    drop(tables);
    let mut bytes = std::fs::read(state.as_ref().unwrap()).unwrap();
    bytes[offset as usize] ^= 0xff;
    std::fs::write(state.unwrap(), bytes).unwrap();

    let ran = stopped.run("salvage data --trash --to out");
    assert!(ran.err.contains("tables of a supernode are damaged"), "{}{}", ran.out, ran.err);
    assert_eq!(files_in(&stopped.path("out")), files_in(&intact.path("out")), "{}", ran.out);
}
