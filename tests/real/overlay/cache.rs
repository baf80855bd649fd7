//! The read cache of a home cluster.

use std::os::unix::fs::FileExt;
use std::process::Command;

use dbfs_tests::{Ran, digest_of, enter_namespaces, until};
use serde_json::Value;

use super::{LENGTH, Overlay};
use crate::encryption::{MARKER, files_with_markers};
use crate::settings::CHUNK;
use crate::voters::wait_for_live_nodes;

const FILE: &str = "/admin/file";

#[test]
fn cache_fetches_once_survives_restarts_and_never_serves_stale_or_damaged_data() {
    let mut overlay = Overlay::start(2, 1, &[]);
    overlay.upload("beta", FILE, LENGTH);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| overlay.download("alpha", FILE));
        }
    });
    assert_eq!(overlay.fetched_bytes("alpha-1"), LENGTH);
    overlay
        .installation
        .wait_for_status("the cache", |it| it["overlay"]["caches"][0]["used_bytes"].as_u64() > Some(LENGTH));

    overlay.upload("beta", FILE, LENGTH);
    overlay.wait_for_location("alpha", FILE, ("beta", Some(1), false));
    check_range(&overlay, CHUNK - 5, CHUNK + 70_000);
    overlay.download("alpha", FILE);
    assert_eq!(overlay.fetched_bytes("alpha-1"), 2 * LENGTH);

    for path in overlay.cache_files("alpha-1") {
        let file = std::fs::File::options().write(true).open(path).unwrap();
        file.write_all_at(b"damage", file.metadata().unwrap().len() - 9).unwrap();
    }
    overlay.download("alpha", FILE);
    overlay.wait_for_location("alpha", FILE, ("beta", Some(1), false));
    overlay.download("alpha", FILE);

    overlay.installation.kill("beta");
    overlay.installation.restart("alpha-1", &[]);
    overlay.wait_for_location("alpha", FILE, ("alpha", Some(0), true));
    overlay.download("alpha", FILE);
    check_range(&overlay, LENGTH - 3, LENGTH);
}

#[test]
fn cluster_outside_the_place_empties_its_cache_and_only_relays_the_bucket() {
    let mut overlay = Overlay::start(2, 1, &[]);
    let fill_cache = |overlay: &Overlay, path: &str| {
        until("the file to be cached", || {
            overlay.download("alpha", path);
            overlay.run_at("alpha", &format!("locate --json {path}")).ok().json()["cached"] == true
        });
    };
    let cached_chunks = |overlay: &Overlay| {
        let files = overlay.cache_files("alpha-1");
        files.iter().filter(|path| path.extension().is_some_and(|it| it == "cached")).count()
    };
    overlay.upload("beta", FILE, LENGTH);
    fill_cache(&overlay, FILE);
    overlay.run("bucket set admin --place beta").ok();
    until("the cache to be emptied", || cached_chunks(&overlay) == 0);

    overlay.run("bucket create other").ok();
    overlay.upload("beta", "/other/file", 70_000);
    fill_cache(&overlay, "/other/file");
    let fetched = overlay.fetched_bytes("alpha-1");
    overlay.download("alpha", FILE);
    assert!(overlay.fetched_bytes("alpha-1") > fetched, "the home cluster relays the file");
    assert_eq!(cached_chunks(&overlay), 1);
    assert_eq!(overlay.upload("alpha", "/admin/new", LENGTH), "beta");
}

#[test]
fn cache_holds_no_plaintext_once_its_node_has_a_master_key() {
    let mut overlay = Overlay::start(2, 1, &[]);
    let source = overlay.installation.source();
    std::fs::write(&source, MARKER.repeat(20_000)).unwrap();
    overlay.files.insert(FILE.to_owned(), digest_of(source.as_ref()));
    overlay.run_at("beta", &format!("upload {source} {FILE}")).ok();
    let directory = overlay.installation.data().join("alpha-1/data/cache");
    // A node that has just started relays chunks without caching them.
    let fill_cache = |overlay: &Overlay| {
        until("the file to be cached", || {
            overlay.run_at("alpha", &format!("download {FILE} {source}"));
            let located = overlay.run_at("alpha", &format!("locate --json {FILE}"));
            located.code == 0 && located.json()["cached"] == true
        });
    };
    fill_cache(&overlay);
    assert_ne!(files_with_markers(&directory), "");

    let key = overlay.installation.scratch().join("key");
    overlay.run(&format!("encryption create-key {}", key.display())).ok();
    overlay.installation.restart("alpha-1", &[("DBFS__ENCRYPTION__KEY_FILE", key.to_str().unwrap())]);
    fill_cache(&overlay);
    assert_eq!(overlay.cache_files("alpha-1").len(), 1);
    assert_eq!(files_with_markers(&directory), "");
    overlay.installation.kill("beta");
    overlay.download("alpha", FILE);
}

#[test]
fn copies_and_updates_hit_their_unchanged_chunks_but_unrelated_files_do_not() {
    let mut overlay = Overlay::start(2, 3, &[]);
    let fetched = |overlay: &Overlay| (1..=3).map(|node| overlay.fetched_bytes(&format!("alpha-{node}"))).sum::<u64>();
    wait_for_live_nodes(&overlay.installation, 6);
    let mut expected = 0;
    for (path, length) in [("/admin/small", 70_000), (FILE, LENGTH)] {
        let copy = format!("{path}-copy");
        assert_eq!(overlay.upload("beta", path, length), "beta");
        overlay.download("alpha", path);
        overlay.run(&format!("cp {path} {copy}")).ok();
        overlay.files.insert(copy.clone(), overlay.files[path].clone());
        overlay.download("alpha", &copy);
        expected += length;
        assert_eq!(fetched(&overlay), expected, "{copy}");
    }

    let source = overlay.installation.source();
    let mut content = std::fs::read(&source).unwrap();
    content[CHUNK as usize] ^= 1;
    std::fs::write(&source, content).unwrap();
    overlay.run_at("beta", &format!("update {source} {FILE}")).ok();
    overlay.files.insert(FILE.to_owned(), digest_of(source.as_ref()));
    overlay.download("alpha", FILE);
    assert_eq!(fetched(&overlay), expected + CHUNK);

    // A hit would reveal that another file has the same content (P9).
    overlay.run_at("beta", &format!("upload {source} /admin/same")).ok();
    overlay.files.insert("/admin/same".to_owned(), digest_of(source.as_ref()));
    overlay.download("alpha", "/admin/same");
    assert_eq!(fetched(&overlay), expected + CHUNK + LENGTH);

    overlay.installation.kill("beta");
    for path in overlay.files.keys() {
        overlay.wait_for_location("alpha", path, ("alpha", Some(0), true));
        overlay.download("alpha", path);
    }
}

/// Reads the bytes `start..end` of the last uploaded file, with alpha as the home cluster.
fn check_range(overlay: &Overlay, start: u64, end: u64) {
    let target = overlay.installation.scratch().join(format!("range-{start}"));
    overlay.run_at("alpha", &format!("download --range {start}-{} {FILE} {}", end - 1, target.display())).ok();
    let content = std::fs::read(overlay.installation.source()).unwrap();
    assert!(std::fs::read(target).unwrap() == content[start as usize..end as usize]);
}

#[test]
fn cache_keeps_its_budget_and_relays_chunks_that_do_not_fit() {
    let mut overlay = Overlay::start(2, 1, &[("DBFS__CHUNKSERVER__CACHE__BYTES_MAX", "3MiB")]);
    for name in ["/admin/old", "/admin/used", "/admin/new"] {
        overlay.upload("beta", name, 1_200_000);
    }
    for name in ["/admin/used", "/admin/old", "/admin/used", "/admin/new"] {
        overlay.download("alpha", name);
    }
    overlay.wait_for_location("alpha", "/admin/old", ("beta", Some(1), false));
    overlay.wait_for_location("alpha", "/admin/used", ("alpha", Some(0), true));

    overlay.upload("beta", FILE, LENGTH);
    overlay.download("alpha", FILE);
    check_range(&overlay, 70_000, CHUNK + 9);
    assert!(overlay.installation.metric_with("alpha-1", "dbfs_read_cache_gets_total", "relayed") >= 2.0);
    let sizes = overlay.cache_files("alpha-1").into_iter().map(|file| file.metadata().unwrap().len());
    assert!(sizes.sum::<u64>() <= 3 << 20);
}

#[test]
#[ignore = "soak"]
fn fifth_cache_node_takes_about_a_fifth_of_the_chunks() {
    const CHUNKS: u64 = 200;
    let mut overlay = Overlay::start(2, 5, &[("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES", "64KiB")]);
    let chunks_by_source = |overlay: &Overlay| {
        let sources = overlay.run_at("alpha", &format!("locate --json {FILE}")).ok().json()["sources"].clone();
        let count = |cached: bool| {
            let source = sources.as_array().unwrap().iter().find(|source| source["cached"] == cached);
            source.and_then(|source| source["chunks"].as_u64()).unwrap_or(0)
        };
        (count(true), count(false))
    };
    let is_live = |node: &Value| node["name"] == "alpha-5" && node["state"] == "live";
    let fifth_is_live = |overlay: &Overlay| {
        Some(overlay.installation.status()?["clusters"][0]["nodes"].as_array()?.iter().any(is_live))
    };
    overlay.upload("beta", FILE, CHUNKS << 16);
    // The first download may still be routed to the dead node. The affected chunks are then read through the second
    // node of their route.
    overlay.installation.process("alpha-5").kill();
    until("four nodes to cache the file", || {
        overlay.download("alpha", FILE);
        chunks_by_source(&overlay) == (CHUNKS, 0)
    });

    overlay.installation.start_missing();
    until("the fifth node to be live", || fifth_is_live(&overlay) == Some(true));
    let moved = until("the fifth node to take its share", || {
        let (_, moved) = chunks_by_source(&overlay);
        if (15..=70).contains(&moved) { Ok(moved) } else { Err(format!("{moved} of {CHUNKS} chunks have moved")) }
    });
    until("five nodes to cache the file", || {
        overlay.download("alpha", FILE);
        chunks_by_source(&overlay) == (CHUNKS, 0)
    });
    assert!(overlay.cache_files("alpha-5").len() as u64 >= moved.min(15));
}

#[test]
#[ignore = "soak"]
fn cache_releases_its_space_for_stored_data() {
    if !enter_namespaces("mount", 3, "mounting a small file system needs root") {
        return;
    }
    let script = "mkdir /run/small; mount -t tmpfs -o size=160M,mode=700 small /run/small";
    Ran::of(Command::new("sh").args(["-ec", script])).ok();
    let mut overlay = Overlay::start(2, 1, &[]);
    let small = [
        ("DBFS__CHUNKSERVER__CACHE__DIRECTORY", "/run/small/cache"),
        ("DBFS__CHUNKSERVER__CACHE__FREE_PERCENT_MIN", "15"),
        ("DBFS__CHUNKSERVER__STORE__DIRECTORIES", r#"[{"path": "/run/small/chunks"}]"#),
        ("DBFS__CHUNKSERVER__STORE__RESERVE_BYTES", "1MiB"),
        ("DBFS__CHUNKSERVER__LIMITS__DISK_RESERVE_BYTES", "1MiB"),
    ];
    overlay.installation.restart("alpha-1", &small);
    overlay.upload("beta", FILE, 100 << 20);
    until("the file to be cached", || {
        overlay.download("alpha", FILE);
        overlay.installation.metric("alpha-1", "dbfs_read_cache_bytes") > f64::from(100 << 20)
    });
    for number in 0..8 {
        until("the cache to free space and the status to report it", || {
            let alpha = overlay.installation.status()?["clusters"][0].clone();
            let available = common::disk::space_at("/run/small".as_ref()).unwrap().available.get();
            let is_idle = alpha["load"]["in_flight_bytes"] == 0 && alpha["chunks"] == 2 * number;
            (available > 20 << 20 && is_idle && alpha["accepts_files"] == true).then_some(())
        });
        assert_eq!(overlay.upload("alpha", &format!("/admin/{number}"), 2 * CHUNK), "alpha");
    }
    overlay.download("alpha", FILE);
    assert_eq!(overlay.upload("alpha", "/admin/too-large", 48 << 20), "beta");
}
