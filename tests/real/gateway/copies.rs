//! Copies and moves of files and trees.

use serde_json::{Value, json};

use super::team::call;
use super::web::Web;
use super::{MIB, Site, content};

fn paths(web: &Web, directory: &str) -> Vec<String> {
    let listed = web.get(&format!("/api/v1/list?recursive=true&path={directory}")).expect(200).json();
    listed["items"].as_array().unwrap().iter().map(|it| it["path"].as_str().unwrap().replace(directory, "")).collect()
}

#[test]
fn trees_are_copied_and_moved_within_and_between_buckets() {
    let site = Site::shared("copier");
    let (web, large) = (&site.web, content(9 * MIB));
    let post = |route: &str, body: Value, status| call(web, &format!("POST {route}"), body).expect(status).json();
    site.run("bucket create copier-other").ok();
    site.run("mkdir /copier/tree/a/empty").ok();
    web.send("PUT", "/api/v1/files/copier/tree/a/large", &large).expect(201);
    web.with("content-type", "text/x-note").send("PUT", "/api/v1/files/copier/tree/note", "text").expect(201);
    let check = |root: &str| {
        assert!(web.get(&format!("/api/v1/files{root}/a/large")).expect(200).body == large);
        assert_eq!(web.get(&format!("/api/v1/files{root}/note")).header("content-type"), "text/x-note");
        web.get(&format!("/api/v1/stat?path={root}/a/empty")).expect(200);
    };
    for (to, path) in [("/copier/new/", "/copier/new/tree"), ("/copier-other/copy", "/copier-other/copy")] {
        let copied = json!({"path": path, "files": 2, "bytes": 9 * MIB + 4});
        assert_eq!(post("copy", json!({"from": "/copier/tree", "to": to}), 200), copied);
        check(path);
        assert_eq!(post("copy", json!({"from": "/copier/tree", "to": to}), 409)["code"], "E_EXISTS");
        let version = || web.get(&format!("/api/v1/stat?path={path}/note")).json()["version"].take();
        let before = version();
        assert_eq!(post("copy", json!({"from": "/copier/tree", "to": to, "replace": true}), 200), copied);
        assert_eq!(version(), before);
    }
    assert_eq!(post("copy", json!({"from": "/copier/tree", "to": "/copier/tree/a/"}), 400)["code"], "E_INTO_ITSELF");
    post("copy", json!({"from": "/copier/tree/note", "to": "/no-such-bucket/"}), 404);

    // A conflict changes nothing.
    site.run("mkdir /copier-other/tree/note").ok();
    let mut request = json!({"from": "/copier/tree", "to": "/copier-other/", "replace": true});
    assert_eq!(post("move", request.clone(), 400)["code"], "E_OTHER_BUCKET");
    request["between_buckets"] = true.into();
    assert_eq!(post("move", request.clone(), 409)["code"], "E_IS_A_DIRECTORY");
    assert!(paths(web, "/copier-other/tree").is_empty());
    site.run("delete -r /copier-other/tree --yes").ok();

    site.run("quota set /copier/tree/a 1GiB").ok();
    // A default key lacks the right manage.
    let refusal = post("move", request.clone(), 403).to_string();
    assert!(refusal.contains("/copier-other/tree/a would lose its quota"), "{refusal}");
    web.get("/api/v1/stat?path=/copier-other/tree").expect(404);
    let manager = web.with_key(&site.run("key create --json --rights list,read,write,delete,manage").ok().json());
    assert_eq!(call(&manager, "POST move", request).expect(200).json()["path"], "/copier-other/tree");
    let quotas = web.get("/api/v1/quotas?path=/copier-other/tree").expect(200).json()["items"].take();
    let quotas = quotas.as_array().unwrap();
    assert!(quotas.iter().any(|it| it["path"] == "/copier-other/tree/a" && it["limit_bytes"] == 1 << 30), "{quotas:?}");
    check("/copier-other/tree");
    web.get("/api/v1/stat?path=/copier/tree").expect(404);
    assert!(web.get("/api/v1/trash?path=/copier").text().contains("/copier/tree/a/large"));

    // A failed copy deletes nothing, and says how far it came.
    site.run("bucket create copier-small --quota 1MiB").ok();
    let request = json!({"from": "/copier/new/tree", "to": "/copier-small/", "between_buckets": true});
    let problem = post("move", request, 507);
    assert!(problem["detail"].as_str().unwrap().starts_with("copied 1 of 2 files and deleted none"), "{problem}");
    assert_eq!(paths(web, "/copier/new/tree"), ["/a/large", "/note"]);
}
