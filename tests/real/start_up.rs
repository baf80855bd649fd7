//! A process that cannot start reports the reason in one line, exits with an error, and changes no file.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use dbfs_tests::{Installation, Ran, Shape, dbfs_binary};
use walkdir::WalkDir;

/// Starts a role with `config` in the foreground and waits until it fails.
fn start(role: &str, config: &Path) -> Ran {
    Ran::of(Command::new(dbfs_binary()).arg(role).arg("--config").arg(config))
}

fn assert_one_clear_error(ran: &Ran, mentions: &str) {
    assert_ne!(ran.code, 0);
    let errors: Vec<&str> = ran.err.lines().filter(|line| line.starts_with("error[")).collect();
    assert_eq!(errors.len(), 1, "{}", ran.err);
    assert!(ran.err.contains(mentions), "expected '{mentions}' in: {}", ran.err);
}

/// All files below `directory`, with their lengths.
fn listing(directory: &Path) -> BTreeMap<PathBuf, u64> {
    let files = WalkDir::new(directory).into_iter().map(Result::unwrap).filter(|entry| !entry.file_type().is_dir());
    files.map(|file| (file.path().to_owned(), file.metadata().unwrap().len())).collect()
}

#[test]
fn start_with_damaged_metadata_hints_at_the_remedy() {
    let mut installation = Installation::start(Shape::SMALLEST);
    for (role, name, group) in [("chunkserver", "alpha-1", "data/group"), ("supernode", "supernode-1", "data")] {
        // A clean shutdown leaves no pages in the write-ahead log.
        installation.terminate(name);
        let home = installation.data().join(name);
        let group = home.join(group);
        let assert_hint = |remedy: &str| {
            let ran = start(role, &home.join("config.yaml"));
            assert_one_clear_error(&ran, "E_DATA_DIR");
            let is_remedy = |line: &str| line.starts_with("hint: ") && line.contains(remedy);
            assert!(ran.err.lines().any(is_remedy), "expected the hint '{remedy}' in: {}", ran.err);
        };

        // The quick check of every start does not read this table.
        damage_table(&group.join("state-1.db"), "consensus_members");
        assert_hint("start the server again");
        assert_hint("list another member in `join`");

        for file in ["key.pem", "identity"] {
            std::fs::write(group.join(file), "damaged").unwrap();
            assert_hint("dbfs node reset --keep-chunks");
        }
        std::fs::remove_file(group.join("identity")).unwrap();
        assert_hint("dbfs node reset --keep-chunks");
    }
}

/// Overwrites the root page of `table`.
fn damage_table(database: &Path, table: &str) {
    let connection = rusqlite::Connection::open(database).unwrap();
    let query = "SELECT (rootpage - 1) * page_size FROM sqlite_schema, pragma_page_size WHERE name = ?";
    let offset: u32 = connection.query_row(query, [table], |row| row.get(0)).unwrap();
    connection.close().unwrap();
    let file = std::fs::File::options().write(true).open(database).unwrap();
    file.write_all_at(b"damage", offset.into()).unwrap();
}

#[test]
fn failed_start_reports_its_reason_and_changes_nothing() {
    let mut installation = Installation::start(Shape { supernodes: 1, clusters: 2, nodes: 1 });
    let config = |name: &str| installation.data().join(name).join("config.yaml");
    let (alpha, beta, supernode) = (config("alpha-1"), config("beta-1"), config("supernode-1"));

    let broken_path = installation.scratch().join("broken.yaml");
    let broken = |from: &Path, change: &dyn Fn(String) -> String| {
        std::fs::write(&broken_path, change(std::fs::read_to_string(from).unwrap())).unwrap();
        broken_path.clone()
    };

    // A second process on one data directory, while the first runs.
    for (role, name, config) in [("chunkserver", "alpha-1", &alpha), ("supernode", "supernode-1", &supernode)] {
        let elsewhere = broken(config, &|text| on_other_ports(&installation, name, text));
        let ran = start(role, &elsewhere);
        assert_one_clear_error(&ran, name);
        assert!(ran.err.contains("E_DATA_DIR_IN_USE"), "{}", ran.err);
    }

    installation.process("alpha-1").kill();
    let before = listing(&installation.data().join("alpha-1"));

    let unknown = broken(&alpha, &|text| format!("{text}\nlisten_adress: x\n"));
    assert_one_clear_error(&start("chunkserver", &unknown), "listen_adress");

    // The data directory of another cluster.
    let other = broken(&beta, &|text| text.replace("beta-1/data", "alpha-1/data"));
    installation.process("beta-1").kill();
    assert_one_clear_error(&start("chunkserver", &other), "alpha-1/data");

    // The port is taken by the supernode.
    let taken = installation.find("supernode-1").control.clone();
    let own = installation.find("alpha-1").control.clone();
    let port = broken(&alpha, &|text| text.replace(&own, &taken));
    assert_one_clear_error(&start("chunkserver", &port), &taken);

    let key = installation.data().join("alpha-1/identity/node.key");
    let kept = std::fs::read(&key).unwrap();
    std::fs::write(&key, "not a key").unwrap();
    assert_one_clear_error(&start("chunkserver", &alpha), "node.key");
    std::fs::write(&key, kept).unwrap();

    assert_eq!(listing(&installation.data().join("alpha-1")), before, "nothing was touched");
    installation.restart("alpha-1", &[]);
    installation.restart("beta-1", &[]);
    // Each cluster serves again. Neither is healthy, because a healthy cluster needs three nodes.
    for cluster in ["alpha", "beta"] {
        installation.leader_of(cluster);
    }
}

/// The configuration of the process `name`, with other, free ports.
pub(crate) fn on_other_ports(installation: &Installation, name: &str, mut text: String) -> String {
    let process = installation.find(name);
    // This also replaces addresses in lists of peers. The process fails before it would use them.
    for address in [&process.control, &process.data, &process.metrics].into_iter().filter(|it| !it.is_empty()) {
        text = text.replace(address.as_str(), "127.0.0.1:0");
    }
    text
}

#[test]
fn fewer_than_three_nodes_require_reduced_durability() {
    let directory = tempfile::tempdir().unwrap();
    let mut up = Command::new(dbfs_binary());
    up.args(["up", "--detach", "--nodes", "2", "--data"]).arg(directory.path().join("data"));
    up.env("XDG_CONFIG_HOME", directory.path());
    Ran::of(&mut up).fails(2, "--durability reduced");
    assert!(!directory.path().join("data").exists());
}
