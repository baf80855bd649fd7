//! An upgrade moves no file out of a full cluster, although an empty one has the same site in its configuration. The
//! moves begin when an administrator sets the site.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use dbfs_tests::{Installation, Shape, dbfs_binary, is_ready, until, within};
use serde_json::{Value, json};

use super::{previous_release, wait_for_new_levels};
use crate::placement::set_capacity;
use crate::replication::wait_for_copies;

const SUPERNODE: &str = "supernode-1";
const FILE_BYTES: u64 = 1 << 20;
/// With the reserve below, this leaves room for about 30 files.
const CAPACITY: &str = "112MiB";
const SETTINGS: [(&str, &str); 2] =
    [("DBFS__CHUNKSERVER__SITE", "paris"), ("DBFS__CHUNKSERVER__STORE__RESERVE_BYTES", "16MiB")];

#[test]
#[ignore = "soak"]
fn no_file_moves_until_an_administrator_sets_the_site() {
    let previous = previous_release();
    let mut installation = Installation::nothing_yet(&SETTINGS);
    installation.launch(&mut installation.up(&previous, Shape { supernodes: 1, clusters: 2, nodes: 1 }));
    let names = installation.names("");
    for name in &names {
        previous.clone_into(&mut installation.process(name).program);
    }
    let files = fill_alpha(&mut installation, &previous);

    for name in &names {
        installation.terminate(name);
        installation.process(name).program = dbfs_binary();
        installation.restart(name, &[]);
        until(&format!("{name} to be ready"), || is_ready(&installation.find(name).metrics));
    }
    wait_for_new_levels(&installation, &names);
    wait_for_beta(&installation, true);
    wait_for_copies(&installation);
    // The second of two further rounds has begun after all of the above.
    let count_rounds = || installation.metric_with(SUPERNODE, "dbfs_loop_steps_total", "loop=\"rebalance\"");
    let rounds = count_rounds();
    until("two rounds of rebalancing", || count_rounds() >= rounds + 2.0);

    let status = until("the status", || installation.status());
    for name in ["alpha", "beta"] {
        assert_eq!(cluster(&status, name)["site"], "paris", "{status}");
    }
    assert_eq!(status["replication"]["files_rebalancing"], 0, "{status}");
    assert_eq!(cluster(&status, "beta")["chunks"], 0, "{status}");
    assert_eq!(count_files_only_in(&installation, "alpha"), files.len());

    for name in ["alpha", "beta"] {
        installation.run(["cluster", "set", name, "--site", "paris"]).ok();
    }
    within(Duration::from_secs(120), "a file to move", || count_files_only_in(&installation, "beta") > 0);
    for (path, digest) in &files {
        installation.assert_download(path, digest);
    }
}

/// Fills `alpha` while `beta` is down. Returns the digest of each file by its path.
fn fill_alpha(installation: &mut Installation, previous: &Path) -> BTreeMap<String, String> {
    installation.kill("beta");
    set_capacity(installation, "alpha-1", CAPACITY);
    wait_for_beta(installation, false);
    let has_room = |status: &Value, bytes: u64| status["space"]["room_bytes"].as_u64().map(|room| room > bytes);
    installation.wait_for_status("the room of the small disk", |status| {
        has_room(status, 16 * FILE_BYTES) == Some(true) && has_room(status, 48 * FILE_BYTES) == Some(false)
    });
    let caller = installation.caller().with_program(previous);
    let mut files = BTreeMap::new();
    within(Duration::from_secs(180), "alpha to be full", || {
        let path = format!("/admin/{}", files.len());
        let digest = installation.generate(FILE_BYTES, files.len() as u64);
        let ran = caller.run(["upload", &installation.source(), &path]);
        if ran.code == 0 {
            files.insert(path, digest);
        }
        let is_full = ran.code == 7 && installation.status().and_then(|it| has_room(&it, FILE_BYTES)) == Some(false);
        if is_full { Ok(()) } else { Err(ran) }
    });
    installation.start_missing();
    wait_for_beta(installation, true);
    files
}

fn wait_for_beta(installation: &Installation, accepts_files: bool) {
    installation.wait_for_status("the state of beta", |it| cluster(it, "beta")["accepts_files"] == accepts_files);
}

fn cluster<'a>(status: &'a Value, name: &str) -> &'a Value {
    let mut clusters = status["clusters"].as_array().unwrap().iter();
    clusters.find(|cluster| cluster["name"] == name).unwrap_or(&Value::Null)
}

fn count_files_only_in(installation: &Installation, cluster: &str) -> usize {
    let files = installation.run(["list", "-r", "--json", "/admin"]).ok().rows();
    files.iter().filter(|file| file["clusters"] == json!([cluster])).count()
}
