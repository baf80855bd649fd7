//! Server-sent events, and the logins and rights of lasting readers.

use dbfs_tests::{Installation, Shape, signal, until};
use futures::future::join_all;
use serde_json::json;

use super::readers::{EventStream, Follower};
use super::{summary, text};
use crate::clients::connect_with_profile;
use crate::gateway::web::Web;
use crate::interfaces::s3::S3;
use crate::mount::driver::block_on;
use crate::settings::SMALL_SEGMENTS;
use crate::tenant::Tenant;

#[test]
fn stream_resumes_at_another_gateway_until_its_cursor_expires() {
    let tenant = Tenant::new("streamed");
    let run = |line: &str| tenant.run(line.split(' ')).ok();
    let key = run("key create --json").json();
    let [first, second] = [0, 1].map(|index| Web::new(&tenant.installation().gateway_url(index)).with_key(&key));
    let get = |query: &str| first.get(&format!("/api/v1/changes?once=true&{query}"));
    get("path=/streamed").expect(409);
    run("bucket set streamed --changes on");
    for query in ["", "path=/", "path=/streamed&cursor=", "path=/streamed&cursor=nonsense", "path=/streamed&x=1"] {
        get(query).expect(400);
    }

    let mut stream = EventStream::open(&first, "path=/streamed").unwrap();
    let query = format!("path=/streamed&cursor={}", text(&stream.next().unwrap(), "cursor"));
    // More directories than one batch holds.
    tenant.run(["mkdir".to_owned()].into_iter().chain((0..150).map(|number| format!("/streamed/{number}")))).ok();
    let seen: Vec<_> = (0..150).map(|_| stream.next_event()).collect();
    let resumed = second.with("last-event-id", text(&seen[0], "cursor"));
    let rest = EventStream::open(&resumed, &format!("{query}&once=true")).unwrap();
    let rest: Vec<_> = rest.filter(|event| event["kind"] != "checkpoint").map(|event| summary(&event)).collect();
    assert_eq!(rest, Vec::from_iter(seen[1..].iter().map(summary)));

    run("bucket set streamed --changes off");
    assert_eq!(stream.problem()["code"], "E_BUCKET_STATE");
    run("bucket set streamed --changes on");
    assert_eq!(get(&query).expect(410).json()["code"], "E_CURSOR_EXPIRED");
}

/// An ordinary connection to a supernode carries 128 requests at once.
#[test]
fn many_readers_of_one_gateway_or_client_all_get_the_change() {
    const READERS: usize = 140;
    let tenant = Tenant::new("many-readers");
    tenant.run(["bucket", "set", "many-readers", "--changes", "on"]).ok();
    let key = tenant.run(["key", "create", "--json"]).ok().json();
    let web = Web::new(&tenant.installation().gateway_url(0)).with_key(&key);
    let streams: Vec<_> = (0..READERS).map(|_| EventStream::open(&web, "path=/many-readers").unwrap()).collect();
    S3::new(&tenant.installation().s3_url(0), "many-readers", &key).send("PUT", "a", &[], b"").expect(200);
    for mut stream in streams {
        assert_eq!(stream.next_event()["key"], "a");
    }

    block_on(async {
        let client = connect_with_profile(tenant.scratch()).await;
        let path = "/many-readers/b".parse().unwrap();
        let cursor = client.change_cursor(&path).await.unwrap();
        let watchers = (0..READERS).map(|_| async {
            let mut watcher = client.watch(&path, cursor.clone());
            while watcher.wait().await.unwrap().changes.is_empty() {}
        });
        let change = async { client.make_directory(&path, Default::default()).await.unwrap() };
        tokio::join!(join_all(watchers), change);
    });
}

#[test]
fn grantee_sees_only_the_granted_directory_and_only_until_the_grant_ends() {
    let tenant = Tenant::new("onlooker");
    let installation = tenant.installation();
    let admin = |line: &str| installation.run(line.split(' ')).ok();
    admin("bucket create guarded --changes on");
    admin("mkdir /guarded/open /guarded/secret");
    admin("grant add /guarded/open --user onlooker --rights list");
    let web = Web::new(&installation.gateway_url(0)).with_key(&tenant.run(["key", "create", "--json"]).ok().json());
    let mut stream = EventStream::open(&web, "path=/guarded").unwrap();
    let mut follower = Follower::start(tenant.command(), "/guarded");

    admin("upload - /guarded/secret/a");
    admin("mv /guarded/secret/a /guarded/open/a");
    admin("mv /guarded/open/a /guarded/secret/b");
    admin("mkdir /guarded/open/end");
    for seen in [stream.changes_until("/guarded/open/end"), follower.changes_until("/guarded/open/end")] {
        let expected = ["created /guarded/open/a", "deleted /guarded/open/a", "created /guarded/open/end"];
        assert_eq!(Vec::from_iter(seen.iter().map(summary)), expected);
        assert!(!json!(seen).to_string().contains("secret"), "{seen:?}");
    }
    admin("grant remove /guarded/open --user onlooker");
    admin("mkdir /guarded/open/late");
    assert_eq!(stream.problem()["status"], 404);
    assert_eq!(follower.exit_code(), 3);
}

#[test]
fn readers_outlast_their_tokens_but_not_their_keys_or_their_gateway() {
    let settings = [
        ("DBFS__SUPERNODE__TIMINGS__TOKEN_LIFETIME", "5s"),
        ("DBFS__GATEWAY__LIMITS__CHANGE_STREAMS_MAX", "4"),
        ("DBFS__GATEWAY__SHUTDOWN__DELAY", "0s"),
        ("DBFS__GATEWAY__SHUTDOWN__GRACE", "1h"),
    ];
    let shape = Shape::SMALLEST;
    let mut installation = Installation::start_with_gateways(shape, 1, &[SMALL_SEGMENTS, &settings].concat());
    let run = |line: &str| installation.run(line.split(' ')).ok();
    run("bucket set admin --changes on");
    let web = Web::new(&installation.gateway_url(0));
    let keys = [run("key create --json").json(), run("key create --json").json()];
    let open = |key| EventStream::open(&web.with_key(key), "path=/admin");
    let [mut kept, mut revoked] = keys.each_ref().map(|key| open(key).unwrap());
    let follower = Follower::start(installation.command(), "/admin");

    let third = open(&keys[0]).unwrap();
    assert!(open(&keys[0]).is_err_and(|head| head[0].contains("503")));
    drop(third);
    until("a free slot", || open(&keys[0]));

    // This token is newer than those of the readers.
    let password = installation.admin_password();
    let login = web.send("POST", "/api/v1/session", json!({"user": "admin", "password": password}).to_string());
    let bearer = web.with("authorization", format!("Bearer {}", text(&login.expect(200).json(), "token")));
    until("the tokens to expire", || bearer.get("/api/v1/session").status == 401);
    // A poll that began before the expiry may deliver the first change.
    for path in ["/admin/a", "/admin/b"] {
        run(&format!("mkdir {path}"));
        follower.changes_until(path);
        assert_eq!(kept.next_event()["path"], path);
        assert_eq!(revoked.next_event()["path"], path);
    }

    run(&format!("key revoke --yes {}", text(&keys[1], "access_key_id")));
    run("mkdir /admin/c");
    assert_eq!(revoked.problem()["status"], 401);
    assert_eq!(kept.next_event()["path"], "/admin/c");

    let gateway = installation.process("gateway-1");
    signal(gateway.pid.unwrap(), "TERM");
    assert_eq!(kept.problem()["status"], 503);
    until("the gateway to exit", || gateway.has_exited());
}
