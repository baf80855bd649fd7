//! `dbfs top` names the user who causes the load, and shows other users only their own.

use std::process::Stdio;
use std::time::Duration;

use common::time::Clock;
use dbfs_tests::{Caller, Installation, Ran, Shape, until};
use serde_json::Value;

use crate::gateway::web::Web;
use crate::interfaces::s3::S3;
use crate::rights::calls::PASSWORD;

const HEAVY: &str = "user7";
const FILE_BYTES: u64 = 48 << 20;
/// Too large for an inline file, and far larger than any message.
const CHUNKED_BYTES: usize = 2 << 20;

/// Adds the user `name`, and logs in.
fn add_user(installation: &Installation, name: &str) -> Caller {
    Ran::of(installation.command().env("DBFS_NEW_PASSWORD", PASSWORD).args(["user", "add", name])).ok();
    let home = installation.scratch().join(name);
    std::fs::create_dir(&home).unwrap();
    let caller = Caller::new(&home);
    let mut login = caller.command();
    login.args(["login", &installation.processes[0].control, "--user", name, "--ca"]);
    Ran::of(login.arg(installation.data().join("ca/ca.pem")).env("DBFS_PASSWORD", PASSWORD)).ok();
    caller
}

fn top(caller: &Caller, by: &str) -> Value {
    caller.run(["top", "--by", by, "--sort", "read", "--once", "--json"]).ok().json()
}

fn column(top: &Value, field: &str) -> Vec<String> {
    top["rows"].as_array().unwrap().iter().map(|row| row[field].as_str().unwrap_or("-").to_owned()).collect()
}

#[test]
fn heavy_reader_among_ten_users_is_named_during_her_read() {
    let installation = Installation::start(Shape::ONE_CLUSTER);
    let admin = installation.caller();
    let names = Vec::from_iter((0..10).map(|number| format!("user{number}")));
    let users = Vec::from_iter(names.iter().map(|name| add_user(&installation, name)));
    installation.generate(FILE_BYTES, 1);
    let heavy = &users[7];
    let light = &users[2];
    heavy.run(["upload", installation.source().as_str(), "/user7/large"]).ok();
    let written = installation.metric_sum("dbfs_client_written_bytes_total") / FILE_BYTES as f64;
    assert!((1.0..1.5).contains(&written), "the delegate's copy must not count: {written}");

    let clock = Clock::real();
    let begun = clock.now();
    let mut reading = heavy.command();
    reading.args(["cat", "--bwlimit", "2M", "/user7/large"]).stdout(Stdio::null());
    let mut reading = reading.spawn().unwrap();
    for (user, name) in users.iter().zip(&names) {
        user.run(["list", &format!("/{name}")]).ok();
    }
    let is_heavy = |row: &Value| row["read_bytes_per_second"].as_u64() > Some(500_000);
    until("the heavy reader to lead", || {
        let first = &top(&admin, "user")["rows"][0];
        first["user"] == HEAVY && is_heavy(first)
    });
    assert!(clock.now().since(begun) < Duration::from_secs(10));
    // The nodes learn the bucket and the client from the grants.
    for (by, field, name) in [("bucket", "bucket", HEAVY), ("client", "user", HEAVY)] {
        until(&format!("the {by} of the heavy reader to lead"), || {
            let first = &top(&admin, by)["rows"][0];
            first[field] == name && is_heavy(first)
        });
    }
    assert!(admin.run(["top"]).ok().out.contains(HEAVY));

    for (by, field) in [("user", "user"), ("client", "user"), ("bucket", "bucket")] {
        let own = until("the light user to see her listing", || {
            light.run(["list", "/user2"]).ok();
            Some(top(light, by)).filter(|own| !column(own, field).is_empty())
        });
        assert_eq!(column(&own, field), ["user2"], "{own}");
        assert!(own["only_own"] == true && !is_heavy(&own["total"]), "{own}");
    }
    reading.kill().unwrap();
    reading.wait().unwrap();
}

#[test]
fn chunk_data_through_a_gateway_counts_for_the_address_of_its_client() {
    let proxies = [("DBFS__GATEWAY__TRUSTED_PROXIES", r#"["127.0.0.1"]"#)];
    let installation = Installation::start_with_gateways(Shape::SMALLEST, 1, &proxies);
    let admin = installation.caller();
    let key = admin.run(["--json", "key", "create"]).ok().json();
    let s3 = S3::new(&installation.s3_url(0), "admin", &key);
    let visitor = Web::new(&installation.gateway_url(0));
    let web = visitor.with_key(&key);
    web.send("PUT", "/api/v1/files/admin/file", vec![7; CHUNKED_BYTES]).expect(201);
    let link = admin.run(["share", "--json", "/admin/file"]).ok().json();
    let url = link["url"].as_str().unwrap();
    let link_path = &url[url.find("/s/").unwrap()..];

    // The gateway keeps one token and one pool of connections for the key, whatever the address.
    until("each address to have its own download", || {
        s3.send("GET", "file", &[("x-forwarded-for", "192.0.2.1".to_owned())], b"").expect(200);
        web.with("x-forwarded-for", "192.0.2.2").get("/api/v1/files/admin/file").expect(200);
        web.with("x-forwarded-for", "192.0.2.3").get("/dav/admin/file").expect(200);
        visitor.with("x-forwarded-for", "192.0.2.4").get(link_path).expect(200);
        let clients = top(&admin, "client");
        let is_reader = |row: &&Value| row["read_bytes_per_second"].as_u64() > Some(CHUNKED_BYTES as u64 / 10);
        let readers = clients["rows"].as_array().unwrap().iter().filter(is_reader);
        let mut readers =
            Vec::from_iter(readers.map(|row| format!("{} {}", row["user"], row["name"]).replace('"', "")));
        readers.sort();
        let id = key["access_key_id"].as_str().unwrap();
        let mut expected = Vec::from_iter((1..=3).map(|host| format!("admin 192.0.2.{host} key {id}")));
        expected.push(format!("admin 192.0.2.4 link {}", link["id"].as_str().unwrap()));
        readers == expected
    });
}
