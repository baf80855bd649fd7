//! Encryption at rest on real processes: conversion, unusable keys, and the commands that read stored data.

mod added_nodes;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use dbfs_tests::{Installation, Ran, Shape, is_ready, until};
use proto::objects::v1::GetBucketSettingsRequest;

use crate::clients::connect_with_profile;
use crate::full_disk::SmallDisk;
use crate::kv::setup::create_store;
use crate::restart::move_to_own_ports;
use crate::upgrade::unpack;

/// Every marker contains this text. A marker is known plaintext that the tests store and then search for on disk.
pub(crate) const MARKER: &str = "xmarkerx";
const KEY_FILE: &str = "DBFS__ENCRYPTION__KEY_FILE";
/// With three supernodes, these lengths give an inline file, a packed record and a bulk record.
const LENGTHS: [usize; 3] = [100, 30_000, 200_000];

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn content(length: usize) -> String {
    format!("{MARKER}-content ").repeat(length / 17)
}

/// Stores markers in file contents, names, metadata, and the keys and values of the store `table`.
fn store_markers(installation: &Installation, round: &str) {
    let source = installation.scratch().join("source");
    for length in LENGTHS {
        std::fs::write(&source, content(length)).unwrap();
        let (meta, path) =
            (format!("{MARKER}-key={MARKER}-value"), format!("/admin/{MARKER}-{round}/{MARKER}-{length}"));
        until("an upload", || installation.try_run(["upload", "--meta", &meta, text(&source), &path]));
    }
    until("a put", || installation.try_run(["kv", "put", "table", &format!("{MARKER}-{round}"), MARKER]));
}

fn assert_readable(installation: &Installation, round: &str) {
    for length in LENGTHS {
        let path = format!("/admin/{MARKER}-{round}/{MARKER}-{length}");
        assert!(until(&path, || installation.try_run(["cat", &path])).out == content(length), "{path}");
    }
    let value = until("a get", || installation.try_run(["kv", "get", "table", &format!("{MARKER}-{round}")]));
    assert_eq!(value.out.trim_end(), MARKER);
}

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let all = walkdir::WalkDir::new(directory).into_iter().flatten().filter(|entry| entry.file_name() != "ballast");
    all.filter_map(|entry| Some((entry.path().to_owned(), std::fs::read(entry.path()).ok()?))).collect()
}

/// The files below `directory` that contain a marker, one per line.
pub(crate) fn files_with_markers(directory: &Path) -> String {
    Ran::of(std::process::Command::new("grep").args(["-rlF", "--exclude=ballast", MARKER]).arg(directory)).out
}

fn create_key(installation: &Installation, name: &str) -> PathBuf {
    let file = installation.scratch().join(name);
    installation.run(["encryption", "create-key", text(&file)]).ok();
    file
}

/// Runs a server that is expected to exit at once.
fn run_server(installation: &Installation, name: &str, environment: &[(&str, &str)]) -> Ran {
    let role = if name.starts_with("supernode") { "supernode" } else { "chunkserver" };
    let mut server = installation.command();
    server.args([role, "--config"]).arg(installation.data().join(name).join("config.yaml"));
    let mut child = server.envs(environment.iter().copied()).spawn().unwrap();
    let address = &installation.find(name).metrics;
    until("the server to exit", || child.try_wait().unwrap().is_some() || is_ready(address));
    child.kill().unwrap();
    Ran::from(child.wait_with_output().unwrap())
}

/// Asks the supernodes whether all servers encrypt, as a gateway does when a client requests server-side encryption.
fn all_servers_encrypt(installation: &Installation) -> bool {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let client = runtime.block_on(connect_with_profile(installation.scratch()));
    let request = GetBucketSettingsRequest { bucket: "admin".to_owned(), with_encryption: true, ..Default::default() };
    let ask = || runtime.block_on(client.objects().bucket_settings(request.clone())).ok();
    until("the bucket's settings", ask).encrypted
}

#[test]
fn servers_convert_one_at_a_time_and_then_store_no_markers() {
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, &[("DBFS__SUPERNODE__BACKUP__DIRECTORY", "")]);
    create_store(&installation, "table", 1, 3);
    store_markers(&installation, "old");
    let (data, key) = (installation.data(), create_key(&installation, "key"));
    until("the markers to be in every kind of file", || {
        let found = files_with_markers(&data);
        ["segment-", "log.db", "state-", "search.db", "/kv/"].iter().all(|kind| found.contains(kind))
    });
    let backups = data.join("backups");
    let encrypted = [
        (KEY_FILE, text(&key)),
        ("DBFS__SUPERNODE__BACKUP__DIRECTORY", text(&backups)),
        ("DBFS__SUPERNODE__BACKUP__INTERVAL", "5s"),
    ];
    for (name, address) in Vec::from_iter(installation.processes.iter().map(|it| (it.name.clone(), it.metrics.clone())))
    {
        installation.process(&name).kill();
        let point = if name == "alpha-2" { "encryption.copied" } else { "encryption.converted" };
        let crashed = run_server(&installation, &name, &[encrypted[0], ("DBFS_FAIL_POINTS", point)]);
        assert!(crashed.err.contains("fail point"), "{crashed:?}");
        installation.restart(&name, &encrypted);
        until("the converted server", || is_ready(&address));
        installation.wait_until_healthy();
        if name == "alpha-1" {
            assert!(installation.run(["status"]).ok().out.contains("not encrypted (2 servers)"));
            assert!(!all_servers_encrypt(&installation));
            store_markers(&installation, "mixed");
        }
    }
    until("all servers to report their keys", || all_servers_encrypt(&installation));
    store_markers(&installation, "new");
    ["old", "mixed", "new"].iter().for_each(|round| assert_readable(&installation, round));
    until("a scheduled backup", || installation.status()?["backup"]["age_millis"].as_u64());
    assert_eq!(installation.metric("alpha-1", "dbfs_encrypted"), 1.0);
    let refused = installation.run(["backup", "create", text(&backups)]);
    assert!(refused.err.contains("E_MASTER_KEY"), "{refused:?}");
    installation.kill_all();
    assert_eq!(files_with_markers(&data), "");
    for log in files(&data.join("logs")).into_values().map(|log| String::from_utf8(log).unwrap()) {
        assert!(!log.contains("is lost") && !log.contains("damaged"), "a conversion caused a repair: {log}");
    }

    let wrong = create_key(&installation, "wrong");
    for name in ["supernode-1", "alpha-1"] {
        let before = files(&data.join(name));
        for (environment, reason) in [
            (vec![], "no key was given"),
            (vec![(KEY_FILE, text(&wrong))], "the given keys are"),
            (vec![("DBFS__ENCRYPTION__KEY_COMMAND", r#"["false"]"#)], "it failed"),
        ] {
            let ran = run_server(&installation, name, &environment);
            assert!(ran.code == 2 && ran.err.contains("E_MASTER_KEY") && ran.err.contains(reason), "{ran:?}");
        }
        assert!(files(&data.join(name)) == before, "{name} changed its files");
    }
}

#[test]
fn new_master_key_gets_a_backup_at_once_and_is_reported_without_one() {
    let mut installation = Installation::start(Shape::SMALLEST);
    let (key, backups) = (create_key(&installation, "key"), installation.scratch().join("backups"));
    let restart = |installation: &mut Installation, directory: &str| {
        installation
            .restart("supernode-1", &[(KEY_FILE, text(&key)), ("DBFS__SUPERNODE__BACKUP__DIRECTORY", directory)]);
    };
    let wait_for_backup = |installation: &Installation, key_id: &serde_json::Value| {
        until("a backup with the key", || {
            let listed = installation.try_run(["backup", "list", "--json"])?;
            (listed.json()["backups"].as_array()?.last()?["key_id"] == *key_id && listed.err.is_empty()).then_some(())
        });
    };
    let current = |installation: &Installation, verb| {
        installation.run(["encryption", verb, "--json", text(&key)]).ok().json()["key_ids"][0].clone()
    };
    restart(&mut installation, text(&backups));
    wait_for_backup(&installation, &current(&installation, "create-key"));

    let rotated = current(&installation, "rotate");
    restart(&mut installation, "");
    installation.wait_for_status("the warning", |it| it["backup"]["key_without_backup"] == rotated);
    let is_raised = |line: &str| line.starts_with("dbfs_backup_key_missing") && line.ends_with(" 1");
    until("the metric", || installation.metrics("supernode-1").lines().any(is_raised));
    for command in [&["status"][..], &["doctor"], &["backup", "list"], &["encryption", "status"]] {
        let ran = installation.run(command);
        assert!((ran.out + &ran.err).contains("no complete backup has the current master key"), "{command:?}");
    }
    restart(&mut installation, text(&backups));
    wait_for_backup(&installation, &rotated);
}

#[test]
fn node_without_room_to_convert_still_starts_without_a_key() {
    let mut installation = Installation::start(Shape::SMALLEST);
    let (key, chunks) = (create_key(&installation, "key"), installation.scratch().join("chunks"));
    std::fs::create_dir(&chunks).unwrap();
    let Some(_disk) = SmallDisk::mount(chunks.clone(), "4m") else { return };
    std::fs::write(chunks.join("segment-1"), vec![1; 3 << 20]).unwrap();
    let disks = serde_json::json!([{ "path": chunks }]).to_string();
    installation.process("alpha-1").kill();
    let environment = [(KEY_FILE, text(&key)), ("DBFS__CHUNKSERVER__STORE__DIRECTORIES", &disks)];
    let refused = run_server(&installation, "alpha-1", &environment);
    assert!(refused.err.contains("needs 4 MiB of free space"), "{refused:?}");
    installation.restart("alpha-1", &[]);
    until("the unconverted node", || is_ready(&installation.process("alpha-1").metrics));
}

/// The fixture is a stopped installation of one supernode and one node. It has the markers of round `old`, and a
/// backup that contains them.
#[test]
fn stored_format_opens_for_salvage_recovery_and_restore() {
    let mut installation = Installation::nothing_yet(&[]);
    let (data, rescued) = (installation.data(), installation.scratch().join("rescued"));
    unpack(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/real/encryption/encrypted.tar.gz"), &data);
    move_to_own_ports(&data);
    let (key, backups, node) = (data.join("master.key"), data.join("backups"), data.join("alpha-1"));
    let salvage = ["salvage", text(&node), "--to", text(&rescued)];
    assert!(installation.run(salvage).err.contains("E_MASTER_KEY"));
    let ran = installation.run(["salvage", text(&data), "--to", text(&rescued)]);
    assert!(ran.code == 9 && ran.out.contains("not salvaged: key-value store table"), "{ran:?}");
    assert_eq!(ran.out.matches("not salvaged: ").count(), 1, "{ran:?}");
    assert_eq!(
        Vec::from_iter(files(&rescued).values().map(Vec::len)),
        [100, 200_000, 30_000].map(|it| content(it).len())
    );

    installation.run(["encryption", "rotate", text(&key)]).ok();
    installation.run(["node", "recover", "--yes", "--config", text(&node.join("config.yaml"))]).ok();
    std::fs::remove_dir_all(data.join("supernode-1/data")).unwrap();
    let (restore, wrong) = (["backup", "restore", text(&backups), "--yes"], create_key(&installation, "wrong"));
    let supernodes = [&restore[..], &["--data", text(&data), "--group", "supernodes"]].concat();
    assert!(installation.run([&supernodes[..], &["--key-file", text(&wrong)]].concat()).err.contains("E_MASTER_KEY"));
    let without_key = ["--key-file", text(&key), "--set", "encryption.key_file="];
    let refused = installation.run([&supernodes[..], &without_key].concat());
    assert!(refused.err.contains("--unencrypted"), "{refused:?}");
    let reset = ["up", "--detach", "--reset", "--yes", "--data", text(&data), "--encrypt", "--key-file", text(&key)];
    assert!(installation.run(reset).err.contains("--reset would delete"));
    installation.run(supernodes).ok();
    assert_eq!(files_with_markers(&data), "");

    // The recovered node has other ports than in the fixture.
    let mut up = installation.command();
    up.args(["up", "--data", text(&data)]).env("DBFS__SUPERNODE__TIMINGS__NEW_IDENTITY_WAIT", "1s");
    installation.launch(&mut up);
    assert_readable(&installation, "old");
    installation.run(["kv", "delete", "table", &format!("{MARKER}-old")]).ok();
    installation.run([&restore[..], &["--kv", "table"]].concat()).ok();

    // After a rotation and a restart, the servers need only the new key. They now get that key from `key_command`.
    installation.kill_all();
    let command = serde_json::json!(["head", "-n", "1", key]).to_string();
    for name in ["supernode-1", "alpha-1"] {
        installation.restart(name, &[(KEY_FILE, ""), ("DBFS__ENCRYPTION__KEY_COMMAND", &command)]);
    }
    assert_readable(&installation, "old");
    assert_eq!(files_with_markers(&data), "");
}
