//! Runs the console's tests, which are in `gateway/console/tests`, in Chromium against a real installation.

use std::path::{Path, PathBuf};
use std::process::Command;

use dbfs_tests::{Installation, Ran, Shape, skip};
use serde_json::json;

use crate::settings::SMALL_SEGMENTS;

#[test]
fn console_works_in_a_browser() {
    let console = Path::new(env!("CARGO_MANIFEST_DIR")).join("../gateway/console");
    // The full browser also renders its own interface for every page, which takes more CPU time than most tests.
    let chromium = find_program("chromium-headless-shell").or_else(|| find_program("chromium"));
    let (Some(node), Some(chromium)) = (find_program("node"), chromium) else {
        return skip("the browser tests need `node` and `chromium` on PATH");
    };
    if !console.join("node_modules/playwright-core").exists() {
        return skip("the browser tests need their packages: run `npm ci` in gateway/console");
    }
    let _browser_load = dbfs_tests::reserve(10);
    let shape = Shape { supernodes: 1, clusters: 1, nodes: 3 };
    // tests/provider.js serves the issuer. For a browser, `localhost` is another site than the gateway's 127.0.0.1.
    let issuer = format!("http://localhost:{}", dbfs_tests::own_ports(1));
    let sso = [
        ("DBFS__SUPERNODE__SSO__ISSUER", issuer.as_str()),
        ("DBFS__SUPERNODE__SSO__CLIENT_ID", "dbfs"),
        ("DBFS__SUPERNODE__SSO__CLIENT_SECRET", "a secret: 100%+"),
        ("DBFS__SUPERNODE__SSO__ADMIN_GROUP", "Operators"),
    ];
    let mut installation = Installation::start_with_gateways(shape, 1, &[SMALL_SEGMENTS, &sso[..]].concat());
    installation.run(["kv", "create", "cache", "--shards", "1", "--quota", "1MiB"]).ok();
    installation.run(["kv", "put", "cache", "key", "value"]).ok();
    let status = installation.run(["status", "--json"]).ok().json();
    let victim = status["clusters"][0]["nodes"][2]["name"].as_str().unwrap();
    let site = json!({
        "chromium": chromium,
        "url": installation.gateway_url(0),
        "password": installation.admin_password(),
        "scratch": installation.scratch().join("browser"),
        "issuer": issuer,
        "dbfs": dbfs_tests::dbfs_binary(),
        "supernode": installation.processes[0].control.clone(),
        "ca": installation.data().join("ca/ca.pem"),
        "victim": {"name": victim, "pid": installation.process(victim).pid.unwrap()},
    });

    let mut tests = Command::new(node);
    tests.args(["--test-reporter=spec", "tests/main.js"]).current_dir(console);
    let ran = Ran::of(tests.env("CONSOLE_TEST_SITE", site.to_string()));

    // CI shows only the first lines of a panic, so the list of passed tests is left out.
    let failures = ran.out.split_once("failing tests:").map_or(&*ran.out, |(_, failures)| failures.trim());
    assert!(ran.code == 0, "{failures}\n{}", ran.err);
    assert!(!installation.process(victim).is_running(), "the last browser test did not run");
}

fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|directory| directory.join(name)).find(|file| file.is_file())
}
