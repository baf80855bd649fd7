//! Two users share a directory through a group, a script uploads with a write-only key, and both lose their access. The
//! audit log shows every step, even after a failover, and no secret is recorded anywhere.

use std::fs::File;
use std::process::Stdio;

use common::tls::Role;
use dbfs_tests::{Installation, Shape, digest_of, eventually, until, write_generated};
use proto::error::RpcError;
use proto::names::v1 as names;
use proto::names::v1::names_client::NamesClient;
use serde_json::{Value, json};

use super::TINY_CHUNKS;
use super::actor::{Actor, Key};
use crate::rights::callers::Caller;
use crate::rights::calls::{PASSWORD, login};

const REQUEST_ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn sharing_is_recorded_without_secrets_and_survives_failover() {
    let debug = ("DBFS__LOG__FILTER", "info,dbfs_supernode=debug,dbfs_chunkserver=debug,dbfs_server=debug");
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, &[TINY_CHUNKS, debug]);
    let admin = Actor::admin(&installation);
    let followed = installation.scratch().join("followed");
    let _following = admin.spawn("audit --follow --json", File::create(&followed).unwrap());
    let [ann, bob] = ["ann", "bob"].map(|name| admin.add_user(&installation, name));
    admin.ok("group create team");
    admin.ok("group add team bob");
    ann.ok("mkdir /ann/shared");
    ann.ok("mkdir /ann/shared-not");
    bob.exits(3, "list /ann/shared");
    ann.ok("grant add /ann/shared --group team --rights list,read,write");
    assert_eq!(bob.column("path", "list /ann"), ["/ann/shared"]);
    let key = ann.create_key("--path /ann/shared --rights write");
    upload_with_write_only_key(&installation, &key, &bob);
    bob.exits(4, "delete /ann/shared/small");
    ann.ok("mv /ann/shared/small /ann/moved");
    ann.ok("delete /ann/moved");
    assert!(admin.rows("audit --action download").iter().all(|record| record["outcome"] == "denied"));
    admin.ok("bucket set ann --audit-reads true");
    let token = read_at_follower(&installation).await;

    // The upload's ticket is still valid, so only the check at publication can refuse it.
    let mut upload = bob.spawn("upload - /ann/shared/late", Stdio::null());
    upload.send(&vec![1; 2 << 20]);
    installation.wait_for_status("the upload to start", |it| it["uploads_open"] == 1);
    admin.ok("group remove team bob");
    upload.exits(3);
    ann.exits(3, "stat /ann/shared/late");
    let mut texts = misplace_secrets(&admin, &key);
    texts.push(ann.ok("key list --json"));
    ann.ok(&format!("key revoke {}", key.id));
    texts.push(key.script.exits(4, "-vv upload small /ann/shared/").err);
    ann.ok("grant remove /ann/shared --group team");
    ann.exits(4, "audit");
    ann.exits(4, "user remove bob --yes");

    let before = wait_for_records(&admin, &key);
    check_filters(&admin, &key, &before);
    let leader = installation.leader_of("names");
    installation.process(&leader).kill();
    until("a new leader", || installation.try_run(["mkdir", "/admin/after"]));
    let after = admin.rows("audit");
    assert_eq!(after[..before.len()], before);
    assert!(after.iter().any(|record| record["path"] == "/admin/after"));
    let exported = admin.ok("audit --json");
    until("--follow to print each record once", || std::fs::read_to_string(&followed).unwrap().starts_with(&exported));

    texts.push(exported);
    texts.push(installation.logs());
    for secret in [&key.secret, PASSWORD, &token].map(str::to_lowercase) {
        let leak = texts.iter().flat_map(|text| text.lines()).find(|line| line.to_lowercase().contains(&secret));
        assert_eq!(leak, None);
    }
}

fn upload_with_write_only_key(installation: &Installation, key: &Key, reader: &Actor) {
    let script = key.script.with("TRACEPARENT", format!("00-{REQUEST_ID}-00f067aa0ba902b7-01"));
    for (name, bytes, chunks) in [("small", 100, 0), ("large", 200_000, 4)] {
        let digest = write_generated(&installation.scratch().join(name), bytes, 1);
        assert_eq!(script.rows(&format!("upload {name} /ann/shared/"))[0]["chunks"], chunks);
        reader.ok(&format!("download /ann/shared/{name} copy"));
        assert_eq!(digest_of(&installation.scratch().join("copy")), digest);
        for verb in ["cat", "stat", "delete"] {
            let hidden = script.exits(3, &format!("{verb} /ann/shared/{name}"));
            let missing = script.exits(3, &format!("{verb} /ann/shared/absent"));
            assert_eq!(hidden.err.replace(name, "absent"), missing.err);
        }
    }
    std::fs::create_dir_all(installation.scratch().join("tree/empty")).unwrap();
    write_generated(&installation.scratch().join("tree/file"), 100, 1);
    script.ok("upload -r tree /ann/shared/");
    assert_eq!(reader.rows("list /ann/shared/tree").len(), 2);
    script.exits(3, "list /ann/shared");
    script.exits(3, "upload small /ann/shared-not/");
    assert_eq!(script.ok("search / large"), "");
}

/// Sends one permitted and one forbidden read to a supernode that does not lead. Returns the token that it used.
async fn read_at_follower(installation: &Installation) -> String {
    let mut bob = Caller::client(installation, "bob", &[]);
    let connect = |caller: &Caller, to_leader: bool| {
        let leader = installation.leader_of("names");
        let process = installation.processes.iter().find(|process| (process.name == leader) == to_leader).unwrap();
        NamesClient::new(caller.channel(&process.control, &Role::Supernode))
    };
    let reply = eventually("a login", async || connect(&bob, true).login(login("bob", PASSWORD)).await).await;
    bob.token = reply.into_inner().token;
    let mut follower = connect(&bob, false);
    let read = |path: &str| bob.request(names::ResolveRequest { path: path.to_owned(), ..Default::default() });
    eventually("a read", async || follower.resolve(read("/ann/shared/large")).await).await;
    eventually("a denial", async || {
        RpcError::from(follower.resolve(read("/ann/private")).await.unwrap_err()).code == "E_NOT_FOUND"
    })
    .await;
    bob.token
}

/// Uses secrets in the wrong places, as a hurried user would. Returns the error messages.
fn misplace_secrets(admin: &Actor, key: &Key) -> Vec<String> {
    let swapped = key.script.with("DBFS_ACCESS_KEY_ID", &key.secret).with("DBFS_SECRET_ACCESS_KEY", &key.id);
    vec![
        swapped.exits(4, "-vv whoami").err,
        key.script.with("DBFS_SECRET_ACCESS_KEY", PASSWORD).exits(4, "-vv whoami").err,
        admin.with("DBFS_USER", "ann").with("DBFS_PASSWORD", &key.secret).exits(4, "-vv whoami").err,
        admin.exits(3, &format!("key revoke {}", key.secret)).err,
    ]
}

/// Waits until the log has a record of each step, and returns the log.
fn wait_for_records(admin: &Actor, key: &Key) -> Vec<Value> {
    let by_key = |path| json!({"path": path, "access_key_id": key.id, "request_id": REQUEST_ID});
    let expected = [
        ("admin", "user.add", "ok", json!({"target": "user:bob"})),
        ("admin", "group.create", "ok", json!({"target": "group:team"})),
        ("admin", "group.members", "ok", json!({"target": "group:team"})),
        ("admin", "bucket.set", "ok", json!({"path": "/ann"})),
        ("ann", "mkdir", "ok", json!({"path": "/ann/shared"})),
        ("ann", "grant.add", "ok", json!({"path": "/ann/shared", "target": "group:team"})),
        ("ann", "key.create", "ok", json!({"target": format!("key:{}", key.id)})),
        ("ann", "login", "ok", json!({"access_key_id": key.id})),
        ("ann", "login", "denied", json!({"access_key_id": key.id})),
        ("ann", "upload", "ok", by_key("/ann/shared/small")),
        ("ann", "upload", "ok", by_key("/ann/shared/large")),
        ("ann", "upload", "denied", by_key("/ann/shared-not/small")),
        ("ann", "move", "ok", json!({"path": "/ann/shared/small", "target": "/ann/moved"})),
        ("ann", "delete", "ok", json!({"path": "/ann/moved"})),
        ("ann", "key.revoke", "ok", json!({"target": format!("key:{}", key.id)})),
        ("ann", "grant.remove", "ok", json!({"path": "/ann/shared", "target": "group:team"})),
        ("ann", "audit.read", "denied", json!({})),
        ("ann", "user.remove", "denied", json!({})),
        ("bob", "login", "ok", json!({})),
        ("bob", "delete", "denied", json!({"path": "/ann/shared/small"})),
        ("bob", "download", "ok", json!({"path": "/ann/shared/large"})),
        ("bob", "download", "denied", json!({"path": "/ann/private"})),
        ("bob", "upload", "denied", json!({"path": "/ann/shared/late"})),
    ];
    let records = until("a record of each step", || {
        let (records, mut missing) = (admin.rows("audit"), expected.to_vec());
        for record in &records {
            missing.retain(|(user, action, outcome, fields)| {
                let has_fields = fields.as_object().unwrap().iter().all(|(name, value)| record[name] == *value);
                !(has_fields && record["user"] == *user && record["action"] == *action && record["outcome"] == *outcome)
            });
        }
        if missing.is_empty() { Ok(records) } else { Err(missing) }
    });
    assert!(records.is_sorted_by(|a, b| a["sequence"].as_u64() < b["sequence"].as_u64()));
    for record in &records {
        let text = |field: &str| record[field].as_str().unwrap_or_default();
        assert!(text("time").starts_with("20") && !text("request_id").is_empty(), "{record}");
        assert_eq!(text("address"), "127.0.0.1", "{record}");
    }
    records
}

fn check_filters(admin: &Actor, key: &Key, all: &[Value]) {
    let check = |filter: &str, matches: &dyn Fn(&Value) -> bool| {
        let mut found = admin.rows(&format!("audit {filter}"));
        // Queued records may have been committed since `all` was read.
        found.retain(|record| all.contains(record));
        assert_eq!(found, all.iter().filter(|record| matches(record)).cloned().collect::<Vec<_>>(), "{filter}");
    };
    let is_shared = |path: &Value| format!("{}/", path.as_str().unwrap_or_default()).starts_with("/ann/shared/");
    check("--user bob", &|record| record["user"] == "bob");
    check("--user bob --denied", &|record| record["user"] == "bob" && record["outcome"] == "denied");
    check("--path /ann/shared", &|record| is_shared(&record["path"]));
    check("--path /ann/moved --action move", &|record| record["target"] == "/ann/moved");
    check("--action grant", &|record| record["action"].as_str().unwrap().starts_with("grant."));
    check(&format!("--key {}", key.id), &|record| {
        record["access_key_id"] == key.id || record["target"] == format!("key:{}", key.id)
    });
    check("--since 1h", &|_| true);
    until("--since to exclude old records", || !admin.rows("audit --since 1s").contains(&all[0]));
}
