//! Files are read back as they were stored: awkward sizes and names, trees, streams, ranges.

use std::fs;
use std::process::Stdio;

use common::random::Random;
use dbfs_tests::{Installation, Ran, Shape, digest_of, started_by, write_generated};

use crate::settings::CHUNK;
use crate::tenant::Tenant;

const BLOCK: u64 = 64 << 10;

#[test]
fn files_of_every_size_round_trip() {
    let user = Tenant::new("sizes");
    let source = user.scratch().join("source");
    let copy = user.scratch().join("copy");
    let sizes = [0, 1, 8191, 8192, 8193, BLOCK - 1, BLOCK, BLOCK + 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK + 12_345];
    for (seed, size) in sizes.into_iter().enumerate() {
        let digest = write_generated(&source, size, seed as u64);
        let path = format!("/sizes/size-{size}");
        let receipt = user.run(["upload", "--json", source.to_str().unwrap(), &path]).ok().json();
        assert_eq!((receipt["size"].as_u64(), receipt["digest"].as_str()), (Some(size), Some(digest.as_str())));
        let copies = if size == 0 { 0 } else { 2 };
        assert!(receipt["durability"]["copies"].as_u64() >= Some(copies), "{receipt}");
        assert_eq!(receipt["durability"]["reduced"], false);
        let entry = user.run(["stat", "--json", &path]).ok().json();
        assert_eq!(entry["digest"].as_str(), Some(digest.as_str()));
        user.run(["download", &path, copy.to_str().unwrap()]).ok();
        assert_eq!(digest_of(&copy), digest, "size {size}");
        fs::remove_file(&copy).unwrap();
    }
    check_ranges(&user);
    check_streams(&user);
    streams_of_the_wrong_length_store_nothing(&user);
    empty_stream_replaces_no_content(&user);
    check_unusual_names(&user);
    check_partial_restore(&user);
    check_low_open_file_limit(&user);
}

/// A tree is transferred completely under a hard limit of 40 open files.
fn check_low_open_file_limit(user: &Tenant) {
    const FILES: u64 = 48;
    let (tree, back) = (user.scratch().join("limited"), user.scratch().join("limited-back"));
    fs::create_dir(&tree).unwrap();
    for number in 0..FILES {
        write_generated(&tree.join(number.to_string()), BLOCK, number);
    }
    let (from, to) = (tree.to_str().unwrap(), back.to_str().unwrap());
    for arguments in [["upload", "-r", from, "/sizes/limited"], ["download", "-r", "/sizes/limited", to]] {
        let ran = Ran::of(&mut started_by("ulimit -n 40 && exec", user.command().args(arguments))).ok();
        assert!(ran.out.starts_with(&format!("{FILES} files")), "{}", ran.out);
    }
}

#[test]
fn files_keep_their_chunk_size_when_the_setting_changes() {
    const DEFAULT_CHUNK: u64 = 1 << 20;
    let mut installation = Installation::start(Shape { supernodes: 1, clusters: 1, nodes: 3 });
    let mut files = Vec::new();
    for (chunk_bytes, setting) in [(DEFAULT_CHUNK, None), (BLOCK, Some("64KiB"))] {
        if let Some(setting) = setting {
            installation.restart("supernode-1", &[("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES", setting)]);
            installation.leader_of("alpha");
        }
        let path = format!("/admin/{chunk_bytes}");
        let digest = installation.upload(&path, chunk_bytes + 1, 1);
        files.push((path, digest, chunk_bytes));
    }
    for (path, digest, chunk_bytes) in files {
        let placement = installation.run(["placement", "--json", &path]).ok().json();
        assert_eq!(placement["chunk_bytes"], chunk_bytes);
        assert_eq!(placement["chunks"].as_array().unwrap().len(), 2);
        installation.assert_download(&path, &digest);
    }
}

fn check_ranges(user: &Tenant) {
    let source = user.scratch().join("ranged");
    write_generated(&source, 3 * BLOCK + 100, 77);
    user.run(["upload", source.to_str().unwrap(), "/sizes/ranged"]).ok();
    let whole = fs::read(&source).unwrap();
    for (first, last) in [(0, 0), (1, 70_000), (65_535, 65_536), (100_000, 3 * 65_536 + 99)] {
        let range = format!("{first}-{last}");
        let output = user.command().args(["get", "--range", &range, "/sizes/ranged", "-"]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert!(output.stdout == whole[first..=last], "range {range}");
    }
}

fn check_streams(user: &Tenant) {
    let source = user.scratch().join("streamed");
    let digest = write_generated(&source, CHUNK + 777, 5);
    let mut upload = user.command();
    upload.args(["upload", "--json", "-", "/sizes/streamed"]).stdin(Stdio::from(fs::File::open(&source).unwrap()));
    Ran::of(&mut upload).ok();
    let output = user.command().args(["download", "/sizes/streamed", "-"]).output().unwrap();
    assert_eq!(blake3::hash(&output.stdout).to_string(), digest);
}

fn streams_of_the_wrong_length_store_nothing(user: &Tenant) {
    const PATH: &str = "/sizes/dump";
    let source = user.scratch().join("dump");
    let run = |command: &str, options: &[&str], length: u64| {
        write_generated(&source, length, 8);
        let mut process = user.command();
        process.args([command, "-", PATH]).args(options).stdin(fs::File::open(&source).unwrap());
        Ran::of(&mut process)
    };
    let version = || user.run(["stat", "--json", PATH]).ok().json()["version"].clone();
    let (chunk, more) = (CHUNK.to_string(), (CHUNK + 1).to_string());
    for (command, options, length) in [
        ("upload", ["--size", chunk.as_str()], CHUNK + 1),
        ("update", ["--size", more.as_str()], CHUNK),
        ("upload", ["--size", "10"], 9),
        ("update", ["--no-empty", "-q"], 0),
    ] {
        run("upload", &["--size", "10", "--no-empty"], 10).ok();
        let before = version();
        let refused = run(command, &options, length);
        assert!(refused.code == 2 && refused.err.contains(options[0]), "{options:?}: {}", refused.err);
        assert_eq!(version(), before, "{options:?}");
    }
}

fn empty_stream_replaces_no_content(user: &Tenant) {
    const PATH: &str = "/sizes/last";
    let key = user.run(["key", "create", "--json", "--rights", "write"]).ok().json();
    let write_only = [("DBFS_ACCESS_KEY_ID", "access_key_id"), ("DBFS_SECRET_ACCESS_KEY", "secret_access_key")]
        .map(|(variable, field)| (variable, key[field].as_str().unwrap()));
    let run = |line: &str, variables: &[(&str, &str)]| {
        let mut process = user.command();
        process.args(line.split(' ')).arg(PATH).envs(variables.iter().copied()).stdin(Stdio::null());
        Ran::of(&mut process)
    };
    let size = || user.run(["stat", "--json", PATH]).ok().json()["size"].as_u64();
    let source = user.scratch().join("last");
    fs::write(&source, "good").unwrap();
    run("upload -", &write_only).ok();
    run("upload -", &[]).ok();
    run("update -", &[]).ok();
    for (command, variables) in [("upload", &[][..]), ("update", &[][..]), ("upload", &write_only[..])] {
        user.run(["upload", source.to_str().unwrap(), PATH]).ok();
        let refused = run(&format!("{command} -"), variables);
        assert!(refused.code == 6 && refused.err.contains("--size 0"), "{command}: {}", refused.err);
        assert_eq!(size(), Some(4), "{command}");
        run(&format!("{command} --size 0 -"), variables).ok();
        assert_eq!(size(), Some(0), "{command}");
    }
}

fn check_partial_restore(user: &Tenant) {
    let source = user.scratch().join("tree");
    for name in ["a.txt", "b.log", "sub/c.txt", "sub/d[1]", "sub/e.log", "secret/f"] {
        fs::create_dir_all(source.join(name).parent().unwrap()).unwrap();
        fs::write(source.join(name), name).unwrap();
    }
    user.run(["upload", "-r", source.to_str().unwrap(), "/sizes/tree"]).ok();
    user.run(["delete", "-r", "--yes", "/sizes/tree"]).ok();
    let files = || user.run(["list", "-r", "/sizes/tree"]).ok().out.replace("/sizes/tree/", "");
    let content = user.run(["trash", "list", "-r", "/sizes/tree/sub"]).ok().out;
    assert!(content.contains("/sizes/tree/sub/c.txt  (inside /sizes/tree)"), "{content}");
    assert_eq!(content.lines().count(), 4, "{content}");

    user.run(["trash", "restore", "/sizes/tree/sub/d[1]", "/sizes/tree/**/*.txt"]).ok();
    assert_eq!(files(), "a.txt\nsub/c.txt\nsub/d[1]\n");
    assert_eq!(user.run(["cat", "/sizes/tree/sub/c.txt"]).ok().out, "sub/c.txt");
    user.run(["delete", "--permanent", "--yes", "/sizes/tree/secret"]).ok();
    user.run(["trash", "empty", "--yes", "/sizes/tree/*.log"]).ok();
    for gone in ["/sizes/tree/secret/f", "/sizes/tree/b.log", "/sizes/tree/a.txt"] {
        assert_eq!(user.run(["trash", "restore", gone]).code, 3, "{gone}");
    }
    user.run(["trash", "restore", "-n", "/sizes/tree"]).ok();
    user.run(["trash", "restore", "/sizes/tree", "/sizes/tree/sub/e.log"]).ok();
    assert_eq!(files(), "a.txt\nsub/c.txt\nsub/d[1]\nsub/e.log\n");
}

fn check_unusual_names(user: &Tenant) {
    let source = user.scratch().join("named");
    let digest = write_generated(&source, 100, 6);
    let long = "n".repeat(255);
    let deep = vec!["a deep folder name of forty characters xx"; 23].join("/");
    for name in [
        "two words",
        "quote\"s and 'more'",
        "\u{1f980}\u{1f600} emoji",
        "-dash",
        "*?[x]",
        "\u{202e}gpj.exe",
        "ends in a blank ",
        &long,
        &deep,
    ] {
        let path = format!("/sizes/names/{name}");
        user.run(["upload", source.to_str().unwrap(), &path]).ok();
        let entry = user.run(["stat", "--json", &path]).ok().json();
        assert_eq!((entry["path"].as_str(), entry["digest"].as_str()), (Some(path.as_str()), Some(digest.as_str())));
    }
    let listed = user.run(["list", "-r", "/sizes/names"]).ok();
    assert_eq!(listed.out.lines().count(), 9, "{}", listed.out);
    // Names are written to a pipe unchanged, even those with control characters, which a terminal would interpret.
    let long = user.run(["list", "-l", "-r", "/sizes/names"]).ok();
    for name in ["\u{202e}gpj.exe", "ends in a blank "] {
        let line = format!("/sizes/names/{name}\n");
        assert!(listed.out.contains(&line) && long.out.contains(&line), "{}", long.out);
    }
    for bad in ["/sizes/../x", "/sizes//x", "/sizes/a\nb", &format!("/sizes/{}", "n".repeat(256)), "sizes/x"] {
        let ran = user.run(["upload", source.to_str().unwrap(), bad]);
        assert_eq!(ran.code, 2, "{bad:?}: {}", ran.err);
    }
}

#[test]
fn tree_of_a_thousand_files_round_trips() {
    let user = Tenant::new("trees");
    let tree = user.scratch().join("tree");
    let random = Random::seeded(1);
    for at in 0..1000_usize {
        let folder = tree.join(format!("folder {}", at % 20));
        fs::create_dir_all(&folder).unwrap();
        let mut content = vec![0; at * 7 % 5000];
        random.fill(&mut content);
        fs::write(folder.join(format!("file {at}")), content).unwrap();
    }
    let tree_path = tree.to_str().unwrap();
    user.run(["upload", "-q", "-r", tree_path, "/trees/"]).ok();
    let back = user.scratch().join("back");
    fs::create_dir(&back).unwrap();
    user.run(["download", "-q", "-r", "/trees/tree", &format!("{}/", back.display())]).ok();
    for at in 0..1000_u64 {
        let below = format!("tree/folder {}/file {at}", at % 20);
        assert!(fs::read(back.join(&below)).unwrap() == fs::read(user.scratch().join(&below)).unwrap(), "{below}");
    }
    let found = user.run(["search", "/trees/tree", "file 99*"]).ok();
    assert_eq!(found.out.lines().count(), 11, "{}", found.out);
    let substring = user.run(["search", "/trees/tree", "ile 234"]).ok();
    assert_eq!(substring.out.trim(), "/trees/tree/folder 14/file 234");
    let counted = || user.run(["du", "-s", "--json", "/trees"]).ok().json()["files"].as_u64();
    assert_eq!(counted(), Some(1000));
    user.run(["delete", "-r", "--yes", "/trees/tree"]).ok();
    assert_eq!(counted(), Some(0), "files must stop counting as soon as they are in the trash");
    assert_eq!(user.run(["stat", "/trees/tree/folder 1/file 1"]).code, 3);
    assert_eq!(user.run(["search", "/trees", "file 1*"]).ok().out, "");
}

#[test]
fn an_update_is_one_new_version_and_conditions_hold() {
    let user = Tenant::new("updater");
    let (old, new) = (user.scratch().join("old"), user.scratch().join("new"));
    write_generated(&old, 100_000, 1);
    let digest = write_generated(&new, 200_000, 2);
    let (old, new) = (old.to_str().unwrap(), new.to_str().unwrap());
    assert_eq!(user.run(["update", new, "/updater/f"]).code, 3, "nothing to update yet");
    let first = user.run(["upload", "--json", "--if-none-match", old, "/updater/f"]).ok().json();
    assert_eq!(user.run(["upload", "--if-none-match", old, "/updater/f"]).code, 6);
    let version = first["version"].as_u64().unwrap().to_string();
    let second = user.run(["update", "--json", "--if-match", &version, new, "/updater/f"]).ok().json();
    assert_ne!(second["version"], first["version"]);
    assert_eq!(user.run(["update", "--if-match", &version, old, "/updater/f"]).code, 6);
    let entry = user.run(["stat", "--json", "/updater/f"]).ok().json();
    assert_eq!(entry["digest"].as_str(), Some(digest.as_str()));
    user.run(["delete", "--yes", "/updater/f"]).ok();
    assert_eq!(user.run(["download", "/updater/f", "-"]).code, 3);
    assert_eq!(user.run(["delete", "--yes", "/updater/f"]).code, 3);
}
