//! Snapshots through REST.

use dbfs_tests::until;
use serde_json::{Value, json};

use super::team::call;
use super::{GIF, MIB, Site, content};

#[test]
fn snapshot_is_read_compared_and_restored_but_never_changed() {
    let site = Site::shared("past");
    let key = site.run("key create --rights list,read,write,delete,manage --json").ok().json();
    let (web, large) = (&site.web.with_key(&key), content(MIB));
    let ask = |request: &str, body: Value, status| call(web, request, body).expect(status).json();
    let get = |target: &str| web.get(&format!("/api/v1/{target}")).expect(200);
    let put = |name: &str, body: &[u8]| web.send("PUT", &format!("/api/v1/files/past/d/{name}"), body).expect(201);
    put("large", &large);
    put("dot.gif", GIF);
    assert_eq!(ask("POST buckets/past/snapshots", json!({"name": "one"}), 201)["files"], 2);
    put("dot.gif", b"text");
    call(web, "DELETE files/past/d/large?permanent=true", Value::Null).expect(204);

    assert!(get("files/past@one/d/large").body == large);
    assert!(get("zip/past@one/d").body.len() > MIB);
    get("thumbnails/past@one/d/dot.gif");
    for target in ["list?sort=name&details=true&path=/past@one/d", "search?pattern=lar&path=/past@one"] {
        assert!(get(target).text().contains("\"/past@one/d/large\""), "{target}");
    }
    assert_eq!(get("stat?path=/past@one/d&details=true").json()["details"]["rights"], json!(["list", "read"]));
    assert_eq!(get("placement?path=/past@one/d/large").json()["size"], MIB);
    let diff = get("snapshots/diff?from=/past@one/d").json();
    let kinds = [0, 1].map(|index| ["kind", "path"].map(|field| diff["items"][index][field].as_str().unwrap()));
    assert_eq!(kinds, [["changed", "/past/d/dot.gif"], ["deleted", "/past/d/large"]]);
    until("the snapshot holds the file", || get("buckets/past/snapshots").json()["items"][0]["exclusive_bytes"] == MIB);

    for top in ["/past@one", "/past--at--one"] {
        for (request, body) in [
            (format!("PUT files{top}/new"), json!(1)),
            (format!("DELETE files{top}/d/large"), Value::Null),
            (format!("DELETE files{top}?recursive=true"), Value::Null),
            (format!("DELETE buckets{top}"), Value::Null),
            (format!("PATCH buckets{top}"), json!({"links": false})),
            ("POST directories".into(), json!({"path": format!("{top}/d")})),
            ("POST shares".into(), json!({"path": format!("{top}/d")})),
            ("POST copy".into(), json!({"from": "/past/d", "to": format!("{top}/e")})),
            ("POST move".into(), json!({"from": "/past/d", "to": format!("{top}/e")})),
            ("POST move".into(), json!({"from": format!("{top}/d"), "to": "/past/e", "between_buckets": true})),
        ] {
            assert_eq!(ask(&request, body, 403)["code"], "E_READ_ONLY", "{request}");
        }
    }
    site.run("bucket create past-other").ok();
    for to in ["/past/e", "/past-other/e"] {
        assert_eq!(ask("POST copy", json!({"from": "/past@one/d", "to": to}), 200)["files"], 2);
        assert!(get(&format!("files{to}/large")).body == large);
    }

    let restore = ask("POST snapshots/restore", json!({"from": "/past@one"}), 202);
    assert_eq!(["finished", "restored_files"].map(|field| &restore[field]), [&json!(true), &json!(2)]);
    assert_eq!(get("buckets/past/snapshots").json()["restore"], restore);
    assert_eq!(get("files/past/d/dot.gif").body, GIF);
    web.get("/api/v1/stat?path=/past/e").expect(404);

    // A key with the default rights cannot delete a snapshot. A reused name shows nothing of the earlier snapshot.
    call(&site.web, "DELETE buckets/past/snapshots/one", Value::Null).expect(403);
    call(web, "DELETE buckets/past/snapshots/one", Value::Null).expect(204);
    web.get("/api/v1/thumbnails/past@one/d/dot.gif").expect(404);
    put("dot.gif", b"text");
    ask("POST buckets/past/snapshots", json!({"name": "one", "locked_until_millis": 4_000_000_000_000_u64}), 201);
    web.get("/api/v1/thumbnails/past@one/d/dot.gif").expect(415);
    assert_eq!(ask("DELETE buckets/past/snapshots/one", Value::Null, 409)["code"], "E_LOCKED");

    for name in ["", "One", "a/b"] {
        ask("POST buckets/past/snapshots", json!({"name": name}), 400);
    }
    ask("POST snapshots/restore", json!({"from": "/past/d"}), 400);
    ask("PATCH buckets/past", json!({"snapshots": "yearly=1"}), 400);
    assert_eq!(ask("PATCH buckets/past", json!({"snapshots": "Daily=3"}), 200)["snapshots"], "daily=3");
}
