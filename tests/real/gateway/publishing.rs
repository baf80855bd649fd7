//! Manages public paths and chosen access keys with the CLI, `dbfs apply`, the REST API and the configuration.

use dbfs_tests::{Ran, until};
use serde_json::{Value, json};

use super::Site;
use super::team::call;

const ADMIN_KEY: [(&str, &str); 2] = [
    ("DBFS__SUPERNODE__ADMIN__ACCESS_KEY_ID", "minioadmin"),
    ("DBFS__SUPERNODE__ADMIN__SECRET_ACCESS_KEY", "first/secret"),
];

impl Site {
    fn run_with_stdin(&self, line: &str, text: &str, secret: &str) -> Ran {
        let file = self.installation.scratch().join("stdin");
        std::fs::write(&file, text).unwrap();
        let mut command = self.caller.command();
        command.args(line.split(' ')).env("SECRET", secret).stdin(std::fs::File::open(file).unwrap());
        Ran::of(&mut command)
    }

    fn accepts_key(&self, id: &str, secret: &str) -> bool {
        let web = self.anonymous(0).with_key(&json!({ "access_key_id": id, "secret_access_key": secret }));
        web.get("/api/v1/buckets").status == 200
    }
}

#[test]
fn public_paths_and_chosen_keys_are_managed_through_every_interface() {
    let site = Site::start(1, &ADMIN_KEY);
    until("the configured key works", || site.accepts_key("minioadmin", "first/secret"));
    publish_with_the_cli(&site);
    publish_with_rest(&site);
    choose_keys(&site);
    apply_a_file(&site);
}

fn publish_with_the_cli(site: &Site) {
    for path in ["site/a", "site2/b"] {
        site.web.send("PUT", &format!("/api/v1/files/admin/{path}"), "text").expect(201);
    }
    let private = site.run("list -r /admin").ok().out;
    assert!(site.run("grant add /admin/site --everyone --rights read,write").err.contains("only read and list"));
    let added = site.run("grant add /admin/site --everyone --rights read").ok();
    assert!(added.out.ends_with(&format!("public URL: {}/public/admin/site/\n", site.urls[0])), "{}", added.out);
    assert!(added.err.contains("/admin/site is public: anyone can download"), "{}", added.err);
    assert_eq!(site.anonymous(0).get("/public/admin/site/a").expect(200).text(), "text");

    let listed = site.run("list -r /admin").ok();
    assert!(listed.out == private && listed.err.contains("everyone has read on /admin/site"), "{}", listed.err);
    assert_eq!(site.run("list --json /admin/s*e/a").ok().json()["public_rights"], json!(["read"]));
    assert_eq!(site.run("stat --json /admin/site2/b").ok().json()["public_rights"], Value::Null);
    assert!(site.run("stat /admin/site/a").ok().out.contains("everyone has read"));
    assert!(site.run("bucket list").ok().out.contains("partly public"));
    assert!(site.run("grant explain /admin/site/a").ok().out.contains("grant to everyone on /admin/site"));
    for command in ["cp", "mv"] {
        assert!(site.run(&format!("{command} -n /admin/site2/b /admin/site/")).ok().err.contains("is public"));
    }

    assert!(site.run("bucket set admin --public off").ok().out.contains("no public access"));
    assert!(site.run("grant list").ok().out.contains("suspended"));
    assert_eq!(site.run("stat --json /admin/site/a").ok().json()["public_rights"], Value::Null);
    for flag in ["-n", "-q"] {
        assert!(
            site.run(&format!("grant add {flag} /admin --everyone --rights list"))
                .err
                .contains("forbids public access")
        );
    }
}

fn publish_with_rest(site: &Site) {
    let password = site.installation.admin_password();
    let login = call(&site.anonymous(0), "POST session", json!({ "user": "admin", "password": password }));
    let token = login.expect(200).json()["token"].as_str().unwrap().to_owned();
    let admin = site.anonymous(0).with("authorization", format!("Bearer {token}"));
    let grants = || admin.get("/api/v1/grants?everyone=true&path=/admin/site/a").expect(200).json()["items"].clone();
    assert_eq!(grants(), json!([{ "path": "/admin/site", "everyone": true, "rights": ["read"], "suspended": true }]));
    assert_eq!(call(&admin, "PATCH buckets/admin", json!({ "public": true })).expect(200).json()["public"], true);
    call(&admin, "PATCH grants", json!({ "path": "/admin", "everyone": true, "add": ["write"] })).expect(400);
    call(&admin, "PATCH grants", json!({ "path": "/admin/site", "everyone": true, "remove": ["read"] })).expect(200);
    assert_eq!(grants(), json!([]));

    let key = json!({ "name": "web", "access_key_id": "web-key", "secret_access_key": "web/secret" });
    assert_eq!(call(&admin, "POST keys", key.clone()).expect(201).json()["name"], "web");
    call(&admin, "POST keys", key).expect(200);
    call(&admin, "POST keys", json!({ "access_key_id": "no-secret" })).expect(400);
}

fn choose_keys(site: &Site) {
    let create = |stdin| site.run_with_stdin("key create --name CI --id ci-key --secret-stdin", stdin, "");
    assert!(create("\u{feff}ci/secret+1\r\n").ok().out.starts_with("access key ci-key created"));
    assert!(create("ci/secret+1 \t\n").ok().out.contains("already exists"));
    assert!(create("another/secret").err.contains("E_EXISTS"));
    assert!(site.accepts_key("ci-key", "ci/secret+1"));
    let keys = site.run("key list").ok().out;
    assert!(keys.lines().any(|line| line.starts_with("ci-key") && line.ends_with("CI")), "{keys}");
    dbfs_tests::until("the key's use to be recorded", || {
        let keys = site.run("key list --json").ok().out;
        keys.lines().any(|line| line.contains("ci-key") && !line.contains("\"last_used_millis\":null"))
    });
}

fn apply_a_file(site: &Site) {
    let file = "buckets: [{name: web, owner: admin, public: on}]\n\
                grants: [{path: /web, everyone: true, rights: [list, read]}]\n\
                keys: [{id: deploy, user: admin, path: /web, secret_env: SECRET}]";
    let apply = |flags: &str, secret| site.run_with_stdin(&format!("apply {flags} -"), file, secret).ok().out;
    assert!(site.run_with_stdin("apply -f -", file, "").err.contains("secret_env"));
    assert_eq!(apply("-nf", "first/secret"), apply("-f", "first/secret"));
    assert!(site.run("bucket list").ok().out.contains("public: list,read"));
    assert_eq!(apply("-f", "first/secret").matches("unchanged").count(), 3);
    assert!(apply("-f", "second/secret").ends_with("change     key deploy of admin: secret\n"));
    assert!(site.accepts_key("deploy", "second/secret") && !site.accepts_key("deploy", "first/secret"));
}
