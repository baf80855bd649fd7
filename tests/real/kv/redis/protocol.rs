//! Exact replies to valid commands, to bad input, and to clients without rights.

use std::collections::BTreeSet;

use client::kv::{KEY_BYTES_MAX, OPERATIONS_MAX, VALUE_BYTES_MAX};
use dbfs_tests::{Installation, until};
use redis::Commands;

use super::raw::RawConnection;
use crate::kv::setup::{create_key, create_store, resp_addresses, start_with_store};

type Key = (String, String);

#[test]
fn replies_match_redis_and_bad_requests_are_refused() {
    let mut installation = start_with_store(3, &[("DBFS__CHUNKSERVER__KV__TLS", "false")]);
    let (addresses, key) = (resp_addresses(&installation, "data", 3), create_key(&installation, "data"));
    let mut raw = RawConnection::log_in(&addresses[0], &key);
    strings_and_numbers(&mut raw);
    expiry(&mut raw);
    transactions(&mut raw);
    connection_commands(&addresses[1], &key);
    bad_input_before_authentication(&addresses[1]);
    bad_input_after_authentication(&addresses[2], &key);
    the_redis_crate_works(&addresses, &key);
    rights_apply(&installation, &addresses[0], &key);
    the_last_node_serves_no_reads(&mut installation, &addresses, &key);
}

fn strings_and_numbers(raw: &mut RawConnection) {
    raw.check(&[
        ("GET a", "$-1"),
        ("SET a 1 XX", "$-1"),
        ("set a 1 nx", "+OK"),
        ("SET a 2 NX GET", "$1 1"),
        ("SET a 3 IFEQ 2", "$-1"),
        ("SET a 3 IFEQ 1 GET", "$1 1"),
        ("SET a 4 NX XX", "-ERR syntax error"),
        ("MSET b x c  {a}d y", "+OK"),
        ("MGET c missing a b", "*4 $0  $-1 $1 3 $1 x"),
        ("EXISTS a a missing b", ":3"),
        ("MSETNX {a}d 1 {a}e 1", ":0"),
        ("MSETNX a 1 b 1", "-CROSSSLOT …"),
        ("INCRBY a -10", ":-7"),
        ("DECRBY a 9223372036854775807", "-ERR increment or decrement would overflow"),
        ("INCR b", "-ERR value is not an integer or out of range"),
        ("INCRBYFLOAT a 0.5", "$4 -6.5"),
        ("INCRBYFLOAT b 1", "-ERR value is not a valid float"),
        ("DBSIZE", ":4"),
        ("GETDEL a", "$4 -6.5"),
        ("DEL a b b c {a}d", ":3"),
        ("MSET a", "-ERR wrong number of arguments for 'mset' command"),
        ("HSET a b c", "-ERR unknown command 'HSET'…"),
        ("BAD\r\n+OK", "-ERR unknown command 'BAD  +OK'…"),
        ("DBSIZE", ":0"),
    ]);
}

fn expiry(raw: &mut RawConnection) {
    raw.check(&[
        ("TTL t", ":-2"),
        ("SET t 1 EX 0", "-ERR invalid expire time in 'set' command"),
        ("SET t 1 EX 5500", "+OK"),
        ("SET t 2 KEEPTTL", "+OK"),
        ("INCR t", ":3"),
        ("TTL t", ":5…"),
        ("EXPIRE t 9000 NX", ":0"),
        ("EXPIRE t 9000 LT", ":0"),
        ("EXPIRE t 8500 GT", ":1"),
        ("TTL t", ":8…"),
        ("PERSIST t", ":1"),
        ("PERSIST t", ":0"),
        ("PTTL t", ":-1"),
        ("EXPIREAT t 1", ":1"),
        ("EXISTS t", ":0"),
        ("PSETEX t 200 v", "+OK"),
    ]);
    until("the key to expire", || raw.call("GET t") == "$-1");
}

fn transactions(raw: &mut RawConnection) {
    let (multi, queued) = (("MULTI", "+OK"), "+QUEUED");
    raw.check(&[multi, ("SET {m}a 1", queued), ("INCR {m}a", queued), ("EXEC", "*2 +OK :2")]);
    raw.check(&[multi, ("DEL {m}a", queued), ("GET", "-ERR wrong…"), ("EXEC", "-EXECABORT …")]);
    raw.check(&[multi, ("DEL {m}a", queued), ("DEL other", queued), ("EXEC", "-CROSSSLOT …")]);
    raw.check(&[multi, ("DEL {m}a", queued), ("DISCARD", "+OK"), ("GETDEL {m}a", "$1 2")]);
    raw.check(&[
        multi,
        ("SET {m}a x NX", queued),
        ("SETNX {m}a y", queued),
        ("PING", queued),
        ("EXEC", "*3 +OK :0 +PONG"),
    ]);
    raw.check(&[
        multi,
        ("SET {m}b 1", queued),
        ("INCR {m}a", queued),
        ("EXEC", "-ERR value is not…"),
        ("GET {m}b", "$-1"),
    ]);
    raw.check(&[("WATCH other", "+OK"), multi, ("DEL {m}a", queued), ("EXEC", "-CROSSSLOT …")]);
    raw.check(&[
        ("EVAL return(1) 2 {m}a other", "-CROSSSLOT …"),
        ("EVAL return(redis.call('del','{m}a')) 1 {m}b", "-ERR …"),
        ("RENAME {m}a other", "-CROSSSLOT …"),
        ("RENAME {m}a {m}b", "+OK"),
        ("GETDEL {m}b", "$1 x"),
    ]);
}

fn connection_commands(address: &str, (id, secret): &Key) {
    let mut raw = RawConnection::connect(address);
    raw.check(&[
        ("GET a", "-NOAUTH …"),
        ("CLUSTER SLOTS", "-NOAUTH …"),
        ("HELLO 3", "-NOAUTH …"),
        (&format!("AUTH {id} wrong"), "-WRONGPASS …"),
        ("GET a", "-NOAUTH …"),
        ("HELLO 4", "-NOPROTO …"),
        (&format!("HELLO 3 AUTH {id} {secret} SETNAME me"), "%7 …"),
        ("GET a", "_"),
        ("CLIENT GETNAME", "$2 me"),
        (&format!("AUTH {id}:{secret}"), "+OK"),
        ("CLUSTER KEYSLOT foo", ":12182"),
        ("CLUSTER SLOTS", "*3 *…"),
        ("SELECT 1", "-ERR …"),
    ]);
    assert_eq!(raw.send("\r\nping\r\n").reply(), "+PONG");
    assert_eq!((raw.call("QUIT"), raw.reply()), ("+OK".to_owned(), String::new()));
}

/// Some inputs announce a large length but never send that much data. A reply therefore proves that the server refused
/// the input without waiting to buffer the data.
fn bad_input_before_authentication(address: &str) {
    let endless_line = "a".repeat(20_000);
    for input in ["*1000000\r\n", "*2\r\n$4\r\nAUTH\r\n$100000\r\n", "*1\r\n$-5\r\n", "*x\r\n", &endless_line] {
        let mut raw = RawConnection::connect(address);
        let reply = raw.send(input).reply();
        assert!(reply.starts_with("-ERR ") && raw.reply().is_empty(), "{input:.30}: {reply}");
    }
}

fn bad_input_after_authentication(address: &str, key: &Key) {
    let (longest_key, largest) = ("k".repeat(KEY_BYTES_MAX), "v".repeat(VALUE_BYTES_MAX));
    let pairs = |count| (0..count).map(|number| format!(" many{number} v")).collect::<String>();
    let mut raw = RawConnection::log_in(address, key);
    raw.check(&[
        (&format!("SET {longest_key} {largest}"), "+OK"),
        (&format!("SET {longest_key} {largest}v"), "-ERR an argument has 1048577 bytes…"),
        (&format!("STRLEN {longest_key}"), ":1048576"),
        (&format!("MSET a 1 b 1 {longest_key}k 1"), "-ERR …"),
        (&format!("MSET{}", pairs(OPERATIONS_MAX + 1)), "-ERR the command has 2003 arguments…"),
        ("DBSIZE", ":1"),
        (&format!("MSET{}", pairs(OPERATIONS_MAX)), "+OK"),
        ("SCAN x", "-ERR invalid cursor"),
        ("DBSIZE", ":1001"),
    ]);
    assert!(raw.send("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$999999999999\r\n").reply().starts_with("-ERR an argument has"));

    let mut raw = RawConnection::log_in(address, key);
    assert!(raw.send("*1\r\n$2\r\nPING\r\n").reply().starts_with("-ERR Protocol error") && raw.reply().is_empty());
}

fn the_redis_crate_works(addresses: &[String], (id, secret): &Key) {
    for (address, protocol) in addresses.iter().zip(["resp2", "resp3"]) {
        let client = redis::Client::open(format!("redis://{id}:{secret}@{address}/?protocol={protocol}")).unwrap();
        let mut connection = client.get_connection().unwrap();
        let bytes = b"\0\xff\r\n".to_vec();
        let () = connection.set(&bytes, &bytes).unwrap();
        let mut pipeline = redis::pipe();
        pipeline.get(&bytes).incr(protocol, 5).get("missing");
        assert_eq!(pipeline.query(&mut connection), Ok((bytes, 5, None::<String>)));
        let found: BTreeSet<String> = connection.scan_match("many*7").unwrap().map(Result::unwrap).collect();
        assert_eq!(found, (7..OPERATIONS_MAX).step_by(10).map(|number| format!("many{number}")).collect());
    }
}

fn rights_apply(installation: &Installation, address: &str, (id, secret): &Key) {
    create_store(installation, "other", 1, 1);
    // If an access key has no rights in a store, the reply must not reveal that the store exists.
    let hidden = "-ERR there is no key-value store 'other'";
    RawConnection::connect(address).check(&[(&format!("AUTH {id}@other {secret}"), hidden), ("DBSIZE", "-NOAUTH …")]);
    RawConnection::log_in(address, &create_key(installation, "other")).check(&[("GET many7", "$-1")]);

    let created = installation.run(["key", "create", "--json", "--kv", "data", "--rights", "read"]).ok().json();
    let [id, secret] = ["access_key_id", "secret_access_key"].map(|name| created[name].as_str().unwrap().to_owned());
    let mut reader = RawConnection::log_in(address, &(id.clone(), secret));
    reader.check(&[("SET many7 w", "-NOPERM …"), ("DEL many7", "-NOPERM …"), ("GET many7", "$1 v")]);
    reader.check(&[
        ("EVAL return(redis.call('set',KEYS[1],'w')) 1 many7", "-NOPERM …"),
        ("RENAME many7 {many7}2", "-NOPERM …"),
        ("EVAL return(redis.call('get',KEYS[1])) 1 many7", "$1 v"),
    ]);
    installation.run(["key", "revoke", &id]).ok();
    until("the open connection to lose its rights", || {
        let reply = reader.call("GET many7");
        reply.starts_with("-NOPERM") || reply.starts_with("-WRONGPASS")
    });
}

/// A client may take any node for a primary, so `READONLY` must not permit stale reads.
fn the_last_node_serves_no_reads(installation: &mut Installation, addresses: &[String], key: &Key) {
    let mut connections: Vec<RawConnection> =
        addresses.iter().map(|address| RawConnection::log_in(address, key)).collect();
    for raw in &mut connections {
        raw.check(&[("READONLY", "+OK"), ("GET many7", "$1 v")]);
    }
    installation.process("alpha-1").kill();
    installation.process("alpha-2").kill();
    let survivor = addresses.iter().position(|address| std::net::TcpStream::connect(address).is_ok()).unwrap();
    let raw = &mut connections[survivor];
    until("linearizable reads to fail", || raw.call("GET many7").starts_with("-CLUSTERDOWN"));
}
