//! Another program that opens the servers' databases with SQLite does no harm.

use std::path::{Path, PathBuf};
use std::time::Duration;

use dbfs_tests::{Installation, Shape, until};
use rusqlite::{Connection, ErrorCode};
use walkdir::WalkDir;

fn databases(installation: &Installation) -> Vec<PathBuf> {
    let paths = WalkDir::new(installation.data()).into_iter().flatten().map(walkdir::DirEntry::into_path);
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "db")).collect()
}

fn count_tables(database: &Path) -> rusqlite::Result<u32> {
    let connection = Connection::open(database)?;
    connection.busy_timeout(Duration::ZERO)?;
    connection.query_row("SELECT count(*) FROM sqlite_master", [], |row| row.get(0))
}

/// Returns the path and the digest of the file.
fn upload(installation: &Installation, seed: u64) -> (String, String) {
    let path = format!("/admin/{seed}");
    let digest = installation.upload(&path, 20_000, seed);
    (path, digest)
}

#[test]
fn reader_is_refused_beside_a_server_and_harmless_after_a_crash() {
    let mut installation = Installation::start(Shape::SMALLEST);
    let mut files = vec![upload(&installation, 1)];
    until("the search index", || databases(&installation).iter().any(|it| it.ends_with("search.db")));
    files.push(upload(&installation, 2));
    let all = databases(&installation);
    assert!(all.len() >= 5, "{all:?}");
    for database in &all {
        let refusal = count_tables(database).map_err(|error| error.sqlite_error_code());
        assert_eq!(refusal, Err(Some(ErrorCode::DatabaseBusy)), "{database:?}");
    }

    files.push(upload(&installation, 3));
    installation.kill_all();
    for database in &all {
        assert!(count_tables(database).is_ok(), "{database:?}");
    }
    installation.restart("supernode-1", &[]);
    installation.restart("alpha-1", &[]);
    for (path, digest) in files {
        installation.wait_for_download(&path, &digest);
    }
}
