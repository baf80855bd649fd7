//! What Redis clients see when nodes stop, drain or die, and the commands that cover a whole store.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use dbfs_tests::{Installation, transient, until};
use redis::{Commands, Connection, RedisResult};

use super::setup::{create_key, create_store, leader_of, resp_addresses, start, wait_until_healthy};

type Key = (String, String);

/// As for a node that has joined with explicit ports, no Redis port is configured.
const SETTINGS: &[(&str, &str)] = &[("DBFS__CHUNKSERVER__KV__TLS", "false"), ("DBFS__CHUNKSERVER__KV__LISTEN", "")];

#[test]
fn stopping_nodes_answer_applied_commands_and_outages_name_their_cause() {
    let mut installation = start(4, SETTINGS);
    create_store(&installation, "data", 1, 3);
    create_store(&installation, "single", 2, 1);
    let addresses = resp_addresses(&installation, "data", 4);
    let (data, single) = (create_key(&installation, "data"), create_key(&installation, "single"));
    keys_and_flushdb_cover_all_shards(&installation, &addresses[0], &single);
    for (store, key) in [("data", &data), ("single", &single)] {
        every_increment_is_answered(&mut installation, store, &addresses, key);
        assert_eq!(resp_addresses(&installation, store, 4), addresses, "a port has changed");
    }
    installation.run(["kv", "drop", "single", "--permanent", "--yes"]).ok();
    let (drained, address) = drained_node_leaves_the_slot_maps(&installation, &addresses, &data);
    outages_name_their_cause(&mut installation, &drained, connect(&address, &data));
}

fn connect(address: &str, (id, secret): &Key) -> Connection {
    let client = redis::Client::open(format!("redis://{id}:{secret}@{address}")).unwrap();
    until("a connection", || transient(client.get_connection()))
}

fn call<T: redis::FromRedisValue>(connection: &mut Connection, line: &str) -> RedisResult<T> {
    redis::Cmd::new().arg(Vec::from_iter(line.split(' '))).query(connection)
}

fn keys_and_flushdb_cover_all_shards(installation: &Installation, address: &str, key: &Key) {
    let mut connection = connect(address, key);
    let pairs = Vec::from_iter((0..2400).map(|number| (format!("long{number:04000}"), "")));
    pairs.chunks(800).for_each(|pairs| connection.mset::<_, _, ()>(pairs).unwrap());
    call::<()>(&mut connection, "MSET user:1 a user:2 b user:3 c user:33 d users e").unwrap();
    let mut found: Vec<String> = connection.keys("user:?").unwrap();
    found.sort();
    assert_eq!(found, ["user:1", "user:2", "user:3"]);
    assert_eq!(call::<Vec<String>>(&mut connection, "KEYS *7").unwrap().len(), 240);
    assert!(call::<()>(&mut connection, "KEYS *").unwrap_err().to_string().contains("use SCAN"));

    let reader = installation.run(["key", "create", "--json", "--kv", "single", "--rights", "read,list"]).ok().json();
    let [id, secret] = ["access_key_id", "secret_access_key"].map(|name| reader[name].as_str().unwrap().to_owned());
    assert_eq!(call::<()>(&mut connect(address, &(id, secret)), "FLUSHDB").unwrap_err().code(), Some("NOPERM"));
    assert!(call::<()>(&mut connection, "FLUSHDB now").is_err());
    assert_eq!(call(&mut connection, "DBSIZE"), Ok(2405));
    call::<()>(&mut connection, "FLUSHALL async").unwrap();
    assert_eq!(call(&mut connection, "DBSIZE"), Ok(0));
}

/// Sends `depth` increments at a time, until the connection ends or `stop` is set.
fn increment(address: &str, (id, secret): &Key, depth: usize, replies: &AtomicU64, stop: &AtomicBool) -> Option<()> {
    let mut stream = TcpStream::connect(address).unwrap();
    let mut lines = BufReader::new(stream.try_clone().unwrap()).lines();
    write!(stream, "AUTH {id} {secret}\r\n").ok()?;
    lines.next()?.ok()?;
    while !stop.load(Ordering::Relaxed) {
        stream.write_all("INCR b\r\n".repeat(depth).as_bytes()).ok()?;
        for _ in 0..depth {
            replies.fetch_add(lines.next()?.ok()?.starts_with(':').into(), Ordering::Relaxed);
        }
    }
    Some(())
}

/// Restarts the leader of shard 0, which has the key `b`, while the clients of all nodes increment that key.
fn every_increment_is_answered(installation: &mut Installation, store: &str, addresses: &[String], key: &Key) {
    let leader = leader_of(installation, store, 0);
    let (replies, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let start_client = |(address, depth): (&String, usize)| {
        let (address, key, replies, stop) = (address.clone(), key.clone(), Arc::clone(&replies), Arc::clone(&stop));
        std::thread::spawn(move || increment(&address, &key, depth, &replies, &stop))
    };
    let clients = Vec::from_iter(addresses.iter().flat_map(|address| [(address, 1), (address, 20)]).map(start_client));
    until("increments", || replies.load(Ordering::Relaxed) > 1000);
    installation.terminate(&leader);
    stop.store(true, Ordering::Relaxed);
    installation.restart(&leader, &[]);
    let closed = clients.into_iter().map(|client| client.join().unwrap()).filter(Option::is_none).count();
    assert_eq!(closed, 2, "only the clients of the stopped node lose their connections");
    wait_until_healthy(installation, store);
    // This also waits for the restarted node, which an old report may show as healthy.
    for address in addresses {
        let counter: u64 = until("the counter", || transient(connect(address, key).get("b")));
        assert_eq!(counter, replies.load(Ordering::Relaxed), "store {store}");
    }
}

/// Drains the shard's leader, and returns its name and its address.
fn drained_node_leaves_the_slot_maps(installation: &Installation, addresses: &[String], key: &Key) -> (String, String) {
    let nodes = |address: &String| call::<String>(&mut connect(address, key), "CLUSTER NODES").unwrap_or_default();
    let open = Vec::from_iter(addresses.iter().map(|address| connect(address, key)));
    let leader = leader_of(installation, "data", 0);
    until("the drain to be accepted", || installation.try_run(["node", "drain", &leader]));
    let mut open = Vec::from_iter(addresses.iter().zip(open));
    let address = until("the draining node to close its connection", || {
        open.iter_mut().find_map(|(address, connection)| call::<()>(connection, "PING").err().map(|_| address.clone()))
    });
    until("the maps to list the other nodes", || {
        addresses.iter().map(nodes).all(|map| map.lines().count() == 3 && !map.contains(&format!("{address}@")))
    });
    assert!(connect(&address, key).incr::<_, _, u64>("b", 1).is_ok(), "a plain client must still be served");
    (leader, address)
}

fn outages_name_their_cause(installation: &mut Installation, survivor: &str, mut connection: Connection) {
    let mut says = |line, text| match call::<String>(&mut connection, line) {
        Ok(reply) => reply.contains(text),
        Err(error) => error.to_string().contains(text),
    };
    until("the state to be ok", || says("CLUSTER INFO", "cluster_state:ok"));
    let others = installation.processes.iter_mut().filter(|it| it.cluster == "alpha" && it.name != survivor);
    others.for_each(|process| process.kill());
    until("the state to fail", || says("CLUSTER INFO", "cluster_state:fail") && says("INFO", "cluster_state:fail"));
    until("the count to be unknown", || installation.run(["kv", "list"]).out.contains("keys unknown"));

    installation.processes[0].kill();
    until("the error to name the supernodes", || says("CLUSTER INFO", "the supernodes"));
}
