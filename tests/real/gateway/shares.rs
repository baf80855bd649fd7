//! Shares with people, which belong to a file or directory, through REST, WebDAV and the CLI.

use serde_json::{Value, json};

use super::Site;
use crate::tenant::Tenant;

/// The owner, with an access key that may share, and the holder.
fn users(owner: &str, holder: &str) -> [Site<Tenant>; 2] {
    [owner, holder].map(|name| {
        let mut site = Site::shared(name);
        let key = site.run("key create --json --rights list,read,write,delete,manage").ok().json();
        site.web = site.anonymous(0).with_key(&key);
        site
    })
}

fn share(owner: &Site<Tenant>, path: &str, user: &str) {
    let change = json!({"path": path, "user": user, "share": true, "add": ["list", "read", "write", "delete"]});
    owner.web.send("PATCH", "/api/v1/grants", change.to_string()).expect(200);
}

fn grants(site: &Site<Tenant>) -> Vec<Value> {
    let rows = site.run("grant list --json").ok().rows();
    rows.iter().map(|row| json!([row["path"], row["share"], row["paused"]])).collect()
}

#[test]
fn share_follows_its_directory_and_never_passes_to_the_next_one() {
    let [ann, bob] = users("hrowner", "hrholder");
    let put = |text: &'static str| ann.web.send("PUT", "/api/v1/files/hrowner/b/hr/pay", text).expect(201);
    ann.web.send("PUT", "/api/v1/files/hrowner/a/staff/pay", "old").expect(201);
    share(&ann, "/hrowner/a/staff", "hrholder");
    assert!(!ann.run("mv /hrowner/a /hrowner/b").ok().err.contains("warning"));
    ann.web.with("destination", "/dav/hrowner/b/hr").send("MOVE", "/dav/hrowner/b/staff", "").expect(201);
    assert_eq!(bob.read_with_cli("/hrowner/b/hr/pay"), b"old");
    assert_eq!(grants(&bob), [json!(["/hrowner/b/hr", true, null])]);
    assert!(bob.run("grant explain /hrowner/b/hr/pay").ok().out.contains("share with user hrholder on"));
    ann.run("bucket create hrother").ok();
    assert!(ann.run("mv -n /hrowner/b /hrother/b").ok().err.contains("ends 1 share: user hrholder"));

    ann.run("delete -r --yes /hrowner/b").ok();
    put("secret");
    for line in ["cat /hrowner/b/hr/pay", "list /hrowner/b/hr", "stat /hrowner/b"] {
        assert_eq!(bob.run(line).code, 3, "{line}");
    }
    assert_eq!(bob.run("search pay").ok().out, "");
    assert_eq!(grants(&ann), [json!(["/hrowner/b/hr", true, true])]);
    assert_eq!(bob.run("trash restore /hrowner/b/hr").code, 6);
    ann.run("delete -r --yes /hrowner/b/hr").ok();
    bob.run("trash restore /hrowner/b/hr").ok();
    assert_eq!(bob.read_with_cli("/hrowner/b/hr/pay"), b"old");

    ann.run("grant remove /hrowner/b/hr --user hrholder").ok();
    assert_eq!(bob.run("cat /hrowner/b/hr/pay").code, 3);
}

#[test]
fn public_share_follows_its_directory_and_can_be_removed() {
    let ann = Site::shared("publisher-of-share");
    let key = ann.run("key create --json --rights manage").ok().json();
    ann.web.send("PUT", "/api/v1/files/publisher-of-share/site/index", "hello").expect(201);
    let change = json!({"path": "/publisher-of-share/site", "everyone": true, "share": true, "add": ["read"]});
    ann.anonymous(0).with_key(&key).send("PATCH", "/api/v1/grants", change.to_string()).expect(200);
    ann.run("mv /publisher-of-share/site /publisher-of-share/www").ok();
    ann.anonymous(0).get("/public/publisher-of-share/www/index").expect(200);
    let listed = ann.web.get("/api/v1/grants?everyone=true&path=/publisher-of-share").expect(200).json();
    assert_eq!(
        listed["items"],
        json!([{"path": "/publisher-of-share/www", "everyone": true, "rights": ["read"], "share": true}])
    );
    ann.run("grant remove /publisher-of-share/www --everyone").ok();
    ann.anonymous(0).get("/public/publisher-of-share/www/index").expect(404);
}

#[test]
fn holder_restores_from_the_history() {
    let [ann, bob] = users("pastowner", "pastholder");
    ann.run("bucket set pastowner --versioning on").ok();
    ann.web.send("PUT", "/api/v1/files/pastowner/hr/pay", "old").expect(201);
    share(&ann, "/pastowner/hr", "pastholder");
    ann.run("delete -r --yes /pastowner/hr").ok();
    assert_eq!(grants(&bob), [json!(["/pastowner/hr", true, true])]);
    bob.run("versions restore /pastowner/hr/pay").ok();
    assert_eq!(bob.read_with_cli("/pastowner/hr/pay"), b"old");
}

#[test]
fn deletion_names_the_grants_that_stay_at_the_path() {
    let [ann, bob] = users("ruleowner", "ruleholder");
    ann.web.send("PUT", "/api/v1/files/ruleowner/hr/pay", "old").expect(201);
    ann.run("grant add /ruleowner/hr --user ruleholder --rights read").ok();
    let warning = ann.run("delete -r --yes /ruleowner/hr").ok().err;
    assert!(warning.contains("gets 1 grant: user ruleholder on /ruleowner/hr"), "{warning}");
    ann.web.send("PUT", "/api/v1/files/ruleowner/hr/pay", "new").expect(201);
    assert_eq!(bob.read_with_cli("/ruleowner/hr/pay"), b"new");
    assert!(!ann.run("delete /ruleowner/hr/pay").ok().err.contains("grant"));
}

#[test]
fn apply_neither_converts_nor_removes_a_share() {
    let [ann, _bob] = users("fileowner", "fileholder");
    ann.web.send("PUT", "/api/v1/files/fileowner/hr/pay", "old").expect(201);
    share(&ann, "/fileowner/hr", "fileholder");
    let file = ann.installation.scratch().join("access.yaml");
    let of_entry = json!(["/fileowner/hr", true, null]);
    for (rights, expected) in
        [("read", vec![json!(["/fileowner/hr", null, null]), of_entry.clone()]), ("", vec![of_entry])]
    {
        std::fs::write(&file, format!("grants: [{{path: /fileowner/hr, user: fileholder, rights: [{rights}]}}]"))
            .unwrap();
        let ran = ann.installation.installation().run(["apply", "-f", file.to_str().unwrap()]).ok();
        assert!(ran.err.contains("write,delete on /fileowner/hr through a share"), "{ran:?}");
        assert_eq!(grants(&ann), expected);
    }
}
