//! Pipelines share log entries and keep their order, contended scripts lose no update, and deadlines pass in an outage.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use client::kv::VALUE_BYTES_MAX;
use common::time::Clock;
use dbfs_tests::{Installation, until};

use super::raw::RawConnection;
use crate::kv::setup::{committed_writes, create_key, leader_of, resp_addresses, start_with_store};
use crate::restart::StopOnDrop;

const SCRIPTS_PER_CLIENT: usize = 8;
/// Increments a key without `INCR`, so that a missed conflict loses an update.
const INCREMENT: &str = "EVAL redis.call('set',KEYS[1],redis.call('get',KEYS[1])+1);return(1) 1 sum";

#[test]
fn pipelines_scripts_and_deadlines_work_through_every_node() {
    let environment = [("DBFS__CHUNKSERVER__KV__TLS", "false"), ("DBFS__CHUNKSERVER__KV__LOG_REQUESTS", "true")];
    let mut installation = start_with_store(1, &environment);
    let (addresses, key) = (resp_addresses(&installation, "data", 3), create_key(&installation, "data"));
    let connect = |number: usize| RawConnection::log_in(&addresses[number % 3], &key);
    // A script waits until the new shard has reached its feature level.
    connect(0).check(&[("EVAL return(1) 0", ":1")]);
    for node in 0..3 {
        a_pipeline_shares_log_entries(&installation, &mut connect(node));
        large_commands_reach_the_leader(&mut connect(node));
    }
    large_values_keep_the_order(&mut connect(0));
    contended_scripts_all_finish(&connect);
    the_log_has_keys_but_no_values(&installation, &mut connect(1));

    let deadline = Clock::real().wall().as_millis() / 1000 + 6;
    let set_at = format!("SET at v EXAT {deadline}");
    connect(2).check(&[(&set_at, "+OK"), ("SET for v EX 5", "+OK"), ("SET kept v EX 5000", "+OK")]);
    let expired = Clock::real().wall().as_millis() + 6000;
    installation.kill("alpha");
    until("the deadlines to pass", || Clock::real().wall().as_millis() > expired);
    installation.start_missing();
    let mut raw = until("a login", || RawConnection::try_log_in(&addresses[0], &key));
    let first = until("a leader", || Some(raw.call("MGET at for kept")).filter(|reply| !reply.starts_with('-')));
    assert_eq!(first, "*3 $-1 $-1 $1 v");
    watches_survive_their_leader(&mut installation, &addresses, &key);
}

fn a_pipeline_shares_log_entries(installation: &Installation, raw: &mut RawConnection) {
    let commands = Vec::from_iter((0..100).map(|number| format!("SET key{number} {number:0100}")));
    // The metric also counts the retries during an election.
    until("a pipeline in at most 3 entries", || {
        let before = committed_writes(installation);
        raw.check(&Vec::from_iter(commands.iter().map(|command| (command.as_str(), "+OK"))));
        let entries = committed_writes(installation) - before;
        if (1.0..=3.0).contains(&entries) { Ok(()) } else { Err(entries) }
    });
}

/// Two of the three nodes forward these commands, which exceed the size limit of most requests.
fn large_commands_reach_the_leader(raw: &mut RawConnection) {
    let value = "v".repeat(VALUE_BYTES_MAX);
    raw.check(&[(&format!("SET large {value}"), "+OK")]);
    raw.check(&[(&format!("EVAL return(#ARGV[1]) 1 large {value}"), &format!(":{VALUE_BYTES_MAX}"))]);
    let keys = String::from_iter((0..1000).map(|number| format!(" absent{number}")));
    raw.check(&[(&format!("MGET{keys}"), "*1000 $-1…")]);
}

/// No single request can hold the values or the replies of this pipeline.
fn large_values_keep_the_order(raw: &mut RawConnection) {
    let mut dialogue = vec![("DEL step".to_owned(), ":0".to_owned())];
    for (round, letter) in ["a", "b"].into_iter().enumerate() {
        let value = letter.repeat(VALUE_BYTES_MAX);
        let (get, get_and_keep) = ("GET large", "SET large other NX GET");
        dialogue.push((format!("SET large {value}"), "+OK".to_owned()));
        for (number, read) in [get, get, get_and_keep, get, get].into_iter().enumerate() {
            dialogue.push((read.to_owned(), format!("${VALUE_BYTES_MAX} {value}")));
            dialogue.push(("INCR step".to_owned(), format!(":{}", 5 * round + number + 1)));
        }
    }
    let reply = format!("${VALUE_BYTES_MAX} {}", "b".repeat(VALUE_BYTES_MAX));
    let reads = vec![("GET large".to_owned(), reply); 10];
    for dialogue in [dialogue, reads] {
        raw.check(&Vec::from_iter(dialogue.iter().map(|(command, reply)| (command.as_str(), reply.as_str()))));
    }
}

/// Plain increments of the same key continue until all scripts have finished.
fn contended_scripts_all_finish(connect: &(impl Fn(usize) -> RawConnection + Sync)) {
    connect(0).check(&[("SET sum 0", "+OK")]);
    let is_over = AtomicBool::new(false);
    let increment = |number| {
        let (mut raw, mut count) = (connect(number), 0);
        while !is_over.load(Ordering::Relaxed) {
            raw.check(&[("INCR sum", ":…")]);
            count += 1;
        }
        count
    };
    // On an overloaded machine, a forwarded script may wait for the key until its node gives up.
    let unknown = AtomicUsize::new(0);
    let run_scripts = |number| {
        let mut raw = connect(number);
        for _ in 0..SCRIPTS_PER_CLIENT {
            while raw.call(INCREMENT) != ":1" {
                assert!(unknown.fetch_add(1, Ordering::Relaxed) < 2, "scripts keep failing");
            }
        }
    };
    let plain: usize = std::thread::scope(|scope| {
        let (plain, ending) = ([0, 1, 2].map(|number| scope.spawn(move || increment(number))), StopOnDrop(&is_over));
        for scripts in [0, 1, 2].map(|number| scope.spawn(move || run_scripts(number))) {
            scripts.join().unwrap();
        }
        drop(ending);
        plain.into_iter().map(|thread| thread.join().unwrap()).sum()
    });
    let (sum, least) = (connect(0).call("INCRBY sum 0")[1..].parse().unwrap(), plain + 3 * SCRIPTS_PER_CLIENT);
    assert!(plain > 0 && (least..=least + unknown.into_inner()).contains(&sum), "{sum} instead of {least}");
}

fn the_log_has_keys_but_no_values(installation: &Installation, raw: &mut RawConnection) {
    raw.check(&[
        ("SET resp-key private-value", "+OK"),
        ("ECHO private-value", "$13 private-value"),
        ("EXPIRE resp-key 1 private-value", "-ERR …"),
        ("private-value", "-ERR …"),
        ("EVAL return(ARGV[1]..'private-value') 1 script-key private-value", "$26 …"),
    ]);
    installation.run(["kv", "put", "data", "grpc-key", "private-value"]).ok();
    let logs = until("the requests in the log", || {
        let logs = installation.logs();
        ["resp-key", "script-key", "grpc-key"].iter().all(|key| logs.contains(key)).then_some(logs)
    });
    assert_eq!(logs.lines().find(|line| line.contains("private-value")), None);
}

fn watches_survive_their_leader(installation: &mut Installation, addresses: &[String], key: &(String, String)) {
    let watch = |address: &str, command: &str| {
        let mut raw = until("a login", || RawConnection::try_log_in(address, key));
        raw.check(&[(command, "+OK")]);
        raw
    };
    let mut watchers =
        Vec::from_iter(addresses.iter().map(|address| [watch(address, "WATCH brief"), watch(address, "WATCH never")]));
    installation.run(["kv", "put", "data", "brief", "v"]).ok();
    installation.run(["kv", "delete", "data", "brief"]).ok();
    let leader = leader_of(installation, "data", 0);
    installation.process(&leader).kill();
    let survivor = addresses.iter().position(|address| std::net::TcpStream::connect(address).is_ok()).unwrap();
    for (raw, reply) in watchers[survivor].iter_mut().zip(["*-1", "*1 +OK"]) {
        until("a new leader", || raw.call("GET brief") == "$-1");
        raw.check(&[("MULTI", "+OK"), ("SET watched v", "+QUEUED"), ("EXEC", reply)]);
    }
}
