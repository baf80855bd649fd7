//! redis-py and `valkey-cli` work unmodified over TLS, also while a shard's leader is killed.

use std::path::Path;
use std::process::Command;

use dbfs_tests::{Ran, skip};

use crate::kv::setup::{create_key, create_store, has_redis_clients, leader_of, resp_addresses, start};

#[test]
fn redis_py_and_valkey_cli_work_across_a_failover() {
    if !has_redis_clients() {
        return skip("install valkey-cli, and redis-py with `pip install redis`");
    }
    let mut installation = start(3, &[]);
    create_store(&installation, "data", 3, 3);
    let (addresses, (id, secret)) = (resp_addresses(&installation, "data", 3), create_key(&installation, "data"));
    let ca = installation.data().join("ca/ca.pem");
    let valkey_cli = |address: &str, arguments: &str| {
        let mut command = Command::new("valkey-cli");
        command.args(["--no-auth-warning", "-u", &format!("rediss://{id}:{secret}@{address}"), "--cacert"]).arg(&ca);
        Ran::from(command.args(arguments.split(' ')).output().unwrap())
    };
    assert_eq!(valkey_cli(&addresses[0], "mset cli:a 1 cli:b 2").ok().out, "OK\n");
    assert_eq!(valkey_cli(&addresses[1], "-3 -c incr cli:b").ok().out, "3\n");
    assert_eq!(valkey_cli(&addresses[2], "--scan --pattern cli:*").ok().out.lines().count(), 2);

    let leader = leader_of(&installation, "data", 0);
    let mut python = Command::new("python3");
    python.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/real/kv/redis/redis_py.py"));
    python.arg(&ca).args([&id, &secret, &installation.process(&leader).pid.unwrap().to_string()]).args(&addresses);
    Ran::from(python.output().unwrap()).ok();

    let replies = addresses.iter().map(|address| valkey_cli(address, "get cli:b").out);
    assert_eq!(replies.filter(|reply| reply == "3\n").count(), 2);
}
