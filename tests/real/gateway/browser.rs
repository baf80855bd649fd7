//! Runs the console's tests, which are in `gateway/console/tests`, in Chromium against a real installation.

use std::path::{Path, PathBuf};
use std::process::Command;

use dbfs_tests::{Installation, Ran, Shape, skip};
use serde_json::json;

use crate::settings::SMALL_SEGMENTS;

#[test]
fn console_works_in_a_browser() {
    let console = Path::new(env!("CARGO_MANIFEST_DIR")).join("../gateway/console");
    let (Some(node), Some(chromium)) = (find_program("node"), find_program("chromium")) else {
        return skip("the browser tests need `node` and `chromium` on PATH");
    };
    if !console.join("node_modules/playwright-core").exists() {
        return skip("the browser tests need their packages: run `npm ci` in gateway/console");
    }
    let _browser_load = dbfs_tests::reserve(10);
    let shape = Shape { supernodes: 1, clusters: 1, nodes: 3 };
    let mut installation = Installation::start_with_gateways(shape, 1, SMALL_SEGMENTS);
    installation.run(["kv", "create", "cache", "--shards", "1", "--quota", "1MiB"]).ok();
    installation.run(["kv", "put", "cache", "key", "value"]).ok();
    let status = installation.run(["status", "--json"]).ok().json();
    let victim = status["clusters"][0]["nodes"][2]["name"].as_str().unwrap();
    let site = json!({
        "chromium": chromium,
        "url": installation.gateway_url(0),
        "password": std::fs::read_to_string(installation.data().join("admin.password")).unwrap().trim(),
        "scratch": installation.scratch().join("browser"),
        "victim": {"name": victim, "pid": installation.process(victim).pid.unwrap()},
    });

    let mut tests = Command::new(node);
    tests.args(["--test-reporter=spec", "tests/main.js"]).current_dir(console);
    Ran::from(tests.env("CONSOLE_TEST_SITE", site.to_string()).output().unwrap()).ok();

    assert!(!installation.process(victim).is_running(), "the last browser test did not run");
}

fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|directory| directory.join(name)).find(|file| file.is_file())
}
