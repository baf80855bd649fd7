//! `valkey-cli`, redis-py and libraries on top of it work unmodified over TLS, also while nodes are killed.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use dbfs_tests::{Foreground, Installation, Ran, skip};

use crate::kv::setup::{
    create_key, has_redis_clients, leader_of, resp_addresses, start_with_store, wait_until_healthy,
};

#[test]
fn clients_and_libraries_work_across_failovers() {
    if !has_redis_clients() {
        return skip("install valkey-cli, and redis-py with `pip install redis`");
    }
    let mut installation = start_with_store(3, &[]);
    let (addresses, (id, secret)) = (resp_addresses(&installation, "data", 3), create_key(&installation, "data"));
    let ca = installation.data().join("ca/ca.pem");
    let valkey_cli = |address: &str, arguments: &str| {
        let mut command = Command::new("valkey-cli");
        command.args(["--no-auth-warning", "-u", &format!("rediss://{id}:{secret}@{address}"), "--cacert"]).arg(&ca);
        Ran::of(command.args(arguments.split(' ')))
    };
    assert_eq!(valkey_cli(&addresses[0], "mset cli:a 1 cli:b 2").ok().out, "OK\n");
    assert_eq!(valkey_cli(&addresses[1], "-3 -c incr cli:b").ok().out, "3\n");
    assert_eq!(valkey_cli(&addresses[2], "--scan --pattern cli:*").ok().out.lines().count(), 2);

    let leader = leader_of(&installation, "data", 0);
    let mut python = python(&installation, "redis_py.py");
    python.args([&id, &secret, &installation.process(&leader).pid.unwrap().to_string()]).args(&addresses);
    Ran::of(&mut python).ok();

    let replies = addresses.iter().map(|address| valkey_cli(address, "get cli:b").out);
    assert_eq!(replies.filter(|reply| reply == "3\n").count(), 2);

    installation.start_missing();
    installation.wait_until_healthy();
    installation.run(["kv", "create", "default"]).ok();
    wait_until_healthy(&installation, "default");
    let (id, secret) = create_key(&installation, "default");
    let urls = Vec::from_iter(addresses.iter().map(|address| format!("rediss://{id}:{secret}@{address}")));
    libraries_work(&installation, &urls[0]);
    a_lock_has_one_holder_while_nodes_are_killed(&mut installation, &urls);
}

/// The command that runs `script` with the CA file as its first argument.
fn python(installation: &Installation, script: &str) -> Command {
    let mut python = Command::new("python3");
    python.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/real/kv/redis").join(script));
    python.arg(installation.data().join("ca/ca.pem"));
    python
}

fn libraries_work(installation: &Installation, url: &str) {
    if !Command::new("python3").args(["-c", "import django, limits"]).output().unwrap().status.success() {
        return skip("install Django and limits with `pip install django limits`");
    }
    Ran::of(python(installation, "libraries.py").arg(format!("{url}?socket_timeout=60"))).ok();
}

fn a_lock_has_one_holder_while_nodes_are_killed(installation: &mut Installation, urls: &[String]) {
    let mut command = python(installation, "contention.py");
    let mut clients = Foreground(command.args(urls).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    let (mut input, mut output) =
        (clients.0.stdin.take().unwrap(), BufReader::new(clients.0.stdout.take().unwrap()).lines());
    let mut wait_for_handovers = || {
        let answer = writeln!(input).ok().and_then(|()| output.next()?.ok());
        assert_eq!(answer.as_deref(), Some("progress"), "the clients have failed");
    };
    wait_for_handovers();
    for _ in 0..2 {
        let leader = leader_of(installation, "default", 0);
        installation.process(&leader).kill();
        wait_for_handovers();
        installation.start_missing();
        wait_until_healthy(installation, "default");
    }
    installation.kill("alpha");
    installation.start_missing();
    wait_for_handovers();
}
