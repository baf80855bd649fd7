//! The contract of `dbfs kv` with scripts: exact bytes, exit codes, dry runs, and stores in `dbfs status`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use client::kv::VALUE_BYTES_MAX;
use dbfs_tests::{Installation, Ran, until};
use serde_json::json;

use super::setup;

#[test]
fn commands_preserve_bytes_and_report_exit_codes_and_status() {
    let mut installation = setup::start(3, &[]);
    create_is_repeatable(&installation);
    conditions_and_numbers(&installation);
    binary_keys_and_values(&installation);
    status_follows_the_nodes(&mut installation);

    assert_fails(&installation, "kv drop cache", 2, "E_USAGE");
    assert!(run(&installation, "kv drop cache -n").starts_with("would delete store cache"));
    run(&installation, "kv drop cache --yes");
    assert_fails(&installation, "kv get cache n", 3, "E_KV_STORE_NOT_FOUND");
}

#[track_caller]
fn run(installation: &Installation, line: &str) -> String {
    installation.run(line.split(' ')).ok().out
}

#[track_caller]
fn assert_fails(installation: &Installation, line: &str, exit: i32, code: &str) {
    let ran = installation.run(line.split(' '));
    assert!(ran.code == exit && ran.err.contains(code) && ran.out.is_empty(), "{line}: {} {}", ran.code, ran.err);
}

fn create_is_repeatable(installation: &Installation) {
    run(installation, "kv create cache -n");
    assert_eq!(run(installation, "kv list"), "");
    let created = installation.run(["kv", "create", "cache", "--json"]).ok().json();
    assert!(created["state"] == "healthy" && created["replicas"] == 3 && created["resp"][0].is_string(), "{created}");
    let shards = setup::rows(&created["shards"]);
    assert!(shards.len() == 1 && shards.iter().all(|shard| shard["leader"].is_string()), "{created}");
    run(installation, "kv create cache");
    assert_fails(installation, "kv create cache --shards 2", 6, "already exists with --shards 1");
    run(installation, "kv create wide --shards 4");
    assert!(run(installation, "kv create wide").contains("4 shards"));
    run(installation, "kv drop wide --yes");
    assert_fails(installation, "kv create admin", 6, "E_BUCKET_EXISTS");
    assert_fails(installation, "key create --kv admin", 3, "E_KV_STORE_NOT_FOUND");
    assert_eq!(installation.run(["key", "create", "--kv", "cache", "--json"]).ok().json()["path"], "/cache");
}

fn conditions_and_numbers(installation: &Installation) {
    run(installation, "kv put cache n 1 -n");
    for line in ["kv get cache n", "kv delete cache n", "kv expire cache n 1h"] {
        assert_fails(installation, line, 3, "E_KV_KEY_NOT_FOUND");
    }
    run(installation, "kv put cache n -5 --if-absent");
    assert_fails(installation, "kv put cache n 1 --if-absent", 6, "E_KV_CONDITION");
    assert_fails(installation, "kv put cache n 1 --if-value 5", 6, "E_KV_CONDITION");
    run(installation, "kv put cache n -7 --if-value -5 --ttl 1h");
    assert_eq!(run(installation, "kv increment cache n -3"), "-10\n");
    assert_fails(installation, "kv increment cache n -9223372036854775808", 2, "E_KV_OVERFLOW");
    let get = || installation.run(["kv", "get", "cache", "n", "--json"]).ok().json();
    assert!(get()["ttl_millis"].is_u64());
    run(installation, "kv expire cache n none");
    assert_eq!(
        get(),
        json!({"key": "n", "key_base64": null, "value": "-10", "value_base64": null, "ttl_millis": null})
    );
}

fn binary_keys_and_values(installation: &Installation) {
    let (key, input) = (OsStr::from_bytes(b"b\xff"), installation.scratch().join("value"));
    let put = |value: &[u8]| {
        std::fs::write(&input, value).unwrap();
        let mut command = installation.command();
        command.args(["kv", "put", "cache"]).arg(key).arg("-").stdin(std::fs::File::open(&input).unwrap());
        Ran::of(&mut command)
    };
    let refused = put(&vec![0; VALUE_BYTES_MAX + 1]);
    assert!(refused.code == 2 && refused.err.contains("E_TOO_LARGE"), "{}", refused.err);
    for value in [&vec![0xfe; VALUE_BYTES_MAX][..], b"", b"\0\xfe\n"] {
        put(value).ok();
        let got = installation.command().args(["kv", "get", "cache"]).arg(key).output().unwrap();
        assert!(got.status.success() && got.stdout == value);
    }
    assert_eq!(run(installation, "kv scan cache"), "b\\xff\t\\u{0}\\xfe\\n\nn\t-10\n");
    let entry = installation.run(["kv", "scan", "cache", "b", "--json"]).ok().json();
    assert!(entry["key_base64"] == "Yv8=" && entry["value_base64"] == "AP4K" && entry["key"].is_null(), "{entry}");

    run(installation, "kv set cache --quota 4");
    let mut value = String::new();
    let full = until("the quota to apply", || {
        value.push('x');
        Some(installation.run(["kv", "put", "cache", "q", &value])).filter(|ran| ran.code != 0)
    });
    assert_eq!(full.code, 7, "{}", full.err);
    run(installation, "kv set cache --quota none");
}

fn status_follows_the_nodes(installation: &mut Installation) {
    assert!(run(installation, "status").contains("\nkey-value stores\n  cache  "));
    installation.process("alpha-1").kill();
    let problem = json!("store cache lacks a replica in 1 of 1 shard");
    installation.wait_for_status("the status to show the degraded store", |status| {
        setup::rows(&status["problems"]).contains(&problem) && status["stores"][0]["state"] == "degraded"
    });
    installation.process("alpha-2").kill();
    assert_eq!(run(installation, "kv get cache n --stale"), "-10");
}
