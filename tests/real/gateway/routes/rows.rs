//! The requests for each route, and their outcome for each authenticated caller.
//!
//! The eight columns are: an unrelated user, `list` only, `list` and `read`, `write` only, an administrator's key for
//! another path, the owner's key for the path, the owner, and an administrator.
//!
//! The outcomes are `+` (permitted), `f` (succeeds, but omits the data), `D` (403), `N` (404) and `P` (404 unless
//! `/team/docs` is public).

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::callers::Callers;
use super::case::Observer::{Caller, Owner};
use super::case::{Case, change, read};
use crate::gateway::GIF;
use crate::gateway::dav::EXCLUSIVE;
use crate::gateway::team::{CONTENT, PASSWORD, call};

/// The route, the outcomes, and a function that prepares a request for a new object with the given name.
pub(super) type Row = (&'static str, &'static str, fn(&Callers, &str) -> Case);

pub(super) const ROWS: [&[Row]; 8] = [FILES, UPLOADS, LINKS, PUBLIC, ACCOUNTS, SHARING, SNAPSHOTS, VERSIONS];

const ALL: &str = "++++++++";
const LIST: &str = "N++NN+++";
const READ: &str = "ND+NN+++";
const WRITE: &str = "NDD+N+++";
const DELETE: &str = "NDDNN+++";
const MANAGE: &str = "NDDNND++";
const UPLOADER: &str = "NNNNNN+N";
const LOGIN: &str = "++++DD++";
const ACCOUNT: &str = "DDDDDD++";
const ADMIN: &str = "DDDDDDD+";
const WHOLE_BUCKET: &str = "NDDDDD++";

const SNAPSHOT_LIST: &str = "buckets/team/snapshots";

const FILES: &[Row] = &[
    ("GET files/{path}", READ, |_, _| read("files/team/docs/report.pdf", CONTENT)),
    ("HEAD files/{path}", LIST, |_, _| read("files/team/docs/report.pdf", "etag: \"")),
    ("GET zip/{path}", READ, |_, _| read("zip/team/docs", CONTENT)),
    ("GET list", LIST, |_, _| read("list?path=/team/docs", "report.pdf")),
    ("GET search", "f++ff+++", |_, _| read("search?pattern=report", "report.pdf")),
    ("GET usage", LIST, |_, _| read("usage?path=/team/docs", "unix_users")),
    ("GET changes", LIST, |all, name| {
        all.team.change("PATCH buckets/team", json!({"changes": true}));
        let cursor = all.team.installation.run(["watch", "/team", "--print-cursor"]).ok().out;
        read(format!("changes?path=/team/docs&once=true&cursor={}", cursor.trim()), &file(all, name))
    }),
    ("GET stat", LIST, |_, _| read("stat?path=/team/docs/report.pdf", "digest")),
    ("GET locks", "f++ff+++", |all, name| {
        all.team.admin.send("LOCK", &format!("/dav{}", path(name)), EXCLUSIVE).expect(201);
        read("locks?path=/team/docs", name)
    }),
    ("GET placement", READ, |_, _| read("placement?path=/team/docs/report.pdf", "node_state")),
    ("PUT files/{path}", WRITE, |_, name| change(format!("files{}", path(name))).body(json!(1)).with_file_probe(name)),
    ("DELETE files/{path}", DELETE, |all, name| change(format!("files{}", file(all, name))).with_file_probe(name)),
    ("POST directories", WRITE, |_, name| {
        change("directories").body(json!({"path": path(name)})).with_file_probe(name)
    }),
    ("POST move", DELETE, |all, name| {
        change("move").body(json!({"from": file(all, name), "to": path(name) + ".moved"})).with_file_probe(name)
    }),
    ("POST copy", "NDDNN+++", |_, name| {
        change("copy").body(json!({"from": "/team/docs/report.pdf", "to": path(name)})).with_file_probe(name)
    }),
    ("GET thumbnails/{path}", READ, |all, name| {
        all.owner().send("PUT", &format!("/api/v1/files{}", path(name)), GIF).expect(201);
        // This leaves the thumbnail in the gateway's cache.
        all.owner().get(&format!("/api/v1/thumbnails{}", path(name))).expect(200);
        read(format!("thumbnails{}", path(name)), "JFIF")
    }),
    ("GET trash", LIST, |all, name| {
        trash(all, name);
        read("trash?path=/team/docs", name)
    }),
    ("GET trash/forecast", LIST, |_, _| read("trash/forecast?path=/team/docs/report.pdf", "\"fate\"")),
    ("POST trash/restore", DELETE, |all, name| {
        change("trash/restore").body(json!({"id": trash(all, name)})).with_file_probe(name)
    }),
    ("DELETE trash", DELETE, |all, name| {
        trash(all, name);
        change("trash?path=/team/docs").with_list_probe("trash?path=/team", name)
    }),
];

const UPLOADS: &[Row] = &[
    ("OPTIONS uploads", ALL, |_, _| read("uploads", "creation")),
    ("POST uploads", WRITE, |_, name| create_upload(name)),
    ("HEAD uploads/{id}", UPLOADER, |all, name| read(upload(all, name), "upload-offset: 0")),
    ("PATCH uploads/{id}", UPLOADER, |all, name| {
        let request = change(upload(all, name)).header("content-type", "application/offset+octet-stream");
        request.header("upload-offset", 0).body(json!(1)).with_file_probe(name)
    }),
    ("DELETE uploads/{id}", UPLOADER, |all, name| {
        let location = upload(all, name);
        change(&location).with_probe(Owner, format!("HEAD {location}"), "upload-offset: 0")
    }),
];

const LINKS: &[Row] = &[
    ("POST shares", READ, |_, _| {
        change("shares").body(json!({"path": "/team/docs"})).with_probe(Caller, "GET shares", "/team/docs")
    }),
    ("POST shares", WRITE, |_, name| {
        change("shares").body(json!({"path": path(name), "upload": true})).with_probe(Caller, "GET shares", name)
    }),
    ("GET shares", "ffffff+f", |all, name| read("shares", &link(all, &path(name), true).0)),
    ("GET shares", "DDDDDf++", |all, name| read("shares?user=alice", &link(all, &path(name), true).0)),
    ("DELETE shares/{id}", "NNNNNN++", |all, name| {
        change(format!("shares/{}", link(all, &path(name), true).0)).with_list_probe("shares?user=alice", name)
    }),
    // The link alone decides the outcome, whatever other credentials the request carries.
    ("GET /s/{secret}", ALL, |all, name| read(link(all, &file(all, name), false).1, CONTENT)),
    ("GET /s/{secret}", "NNNNNNNN", |all, name| read(link(all, &file(all, name), false).1 + "0", CONTENT)),
    ("GET /s/{secret}", "DDDDDDDD", |all, _| read(link(all, "/team/docs", true).1, CONTENT)),
    ("GET /s/{secret}/{name}", ALL, |all, _| read(link(all, "/team/docs", false).1 + "/report.pdf", CONTENT)),
    ("GET /s/{secret}/{name}", "DDDDDDDD", |all, _| read(link(all, "/team/docs", true).1 + "/report.pdf", CONTENT)),
    ("PUT /s/{secret}/{name}", ALL, |all, name| {
        change(format!("{}/{name}", link(all, "/team/docs", true).1)).body(json!(1)).with_file_probe(name)
    }),
    ("PUT /s/{secret}/{name}", "DDDDDDDD", |all, name| {
        change(format!("{}/{name}", link(all, "/team/docs", false).1)).body(json!(1)).with_file_probe(name)
    }),
];

/// Credentials give no rights here.
const PUBLIC: &[Row] = &[
    ("GET /public/{path}", "PPPPPPPP", |_, _| read("/public/team/docs/report.pdf", CONTENT)),
    ("HEAD /public/{path}", "PPPPPPPP", |_, _| read("/public/team/docs/report.pdf", "etag: \"")),
    ("GET /public/{path}", "PPPPPPPP", |_, _| read("/public/team/docs/", "report.pdf")),
    ("GET /public/{path}", "NNNNNNNN", |all, name| {
        all.team.put(&format!("/team/{name}"));
        read(format!("/public/team/{name}"), CONTENT)
    }),
];

const ACCOUNTS: &[Row] = &[
    ("POST session", ALL, |_, _| read("session", "reader").body(json!({"user": "reader", "password": PASSWORD}))),
    ("GET sso", ALL, |_, _| read("sso", "{}")),
    ("GET session", "fffffff+", |_, _| read("session", "admin")),
    ("DELETE session", LOGIN, |_, _| change("session").logs_out(Caller)),
    ("GET users", "fffff+++", |_, _| read("users", "alice")),
    ("GET user-defaults", ADMIN, |_, _| read("user-defaults", "quota_bytes")),
    ("PATCH user-defaults", ADMIN, |all, _| {
        all.team.change("PATCH user-defaults", json!({"quota_bytes": null}));
        change("user-defaults").body(json!({"quota_bytes": 1 << 30})).with_list_probe("user-defaults", "null")
    }),
    ("POST users", ADMIN, |_, name| {
        change("users").body(json!({"name": name, "password": PASSWORD})).with_list_probe("users", name)
    }),
    ("PATCH users/{name}", ADMIN, |_, _| {
        change("users/alice").body(json!({"quota_bytes": 1 << 30, "password": PASSWORD})).logs_out(Owner)
    }),
    ("PATCH users/{name}", ADMIN, |all, name| {
        all.team.add_user(name);
        change(format!("users/{name}")).body(json!({"role": "admin"})).with_list_probe("users", "admin")
    }),
    ("PATCH users/{name}", ACCOUNT, |_, _| {
        change("users/alice").body(json!({"password": PASSWORD, "current_password": PASSWORD})).logs_out(Owner)
    }),
    ("DELETE users/{name}/logins", ACCOUNT, |_, _| change("users/alice/logins").logs_out(Owner)),
    ("DELETE users/{name}", ADMIN, |all, name| {
        all.team.add_user(name);
        all.team.change(&format!("DELETE buckets/{name}"), Value::Null);
        change(format!("users/{name}")).with_list_probe("users", name)
    }),
    ("GET users/{name}/removal", ADMIN, |_, _| read("users/alice/removal", "kept_grants")),
    ("POST users/{name}/removal", ADMIN, |all, name| {
        all.team.add_user(name);
        change(format!("users/{name}/removal")).body(json!({"give_to": "admin"})).with_list_probe("users", name)
    }),
    ("GET ca", ALL, |_, _| read("ca", "BEGIN CERTIFICATE")),
    ("GET keys", ACCOUNT, |_, _| read("keys?user=alice", "/team/docs")),
    ("POST keys", LOGIN, |_, _| change("keys").body(json!({})).with_probe(Caller, "GET keys", "access_key_id")),
    ("POST keys", ACCOUNT, |_, name| {
        change("keys").body(json!({"user": "alice", "path": path(name)})).with_list_probe("keys?user=alice", name)
    }),
    ("DELETE keys/{id}", "NNNNDD++", |all, name| {
        let key = all.team.change("POST keys", json!({"user": "alice", "path": path(name)}));
        change(format!("keys/{}", key["access_key_id"].as_str().unwrap())).with_list_probe("keys?user=alice", name)
    }),
    ("GET audit", ADMIN, |_, _| read("audit?limit=1", "sequence")),
    ("GET activity", "fffffff+", |_, _| read("activity?by=client&sort=requests", "\"only_own\":false")),
    ("GET status", "fffffff+", |_, _| read("status", "audit_bytes")),
    ("PATCH clusters/{cluster}/nodes/{node}", ADMIN, |all, _| {
        let status = call(&all.team.admin, "GET status", Value::Null).json();
        let (cluster, node) = (&status["clusters"][0]["name"], &status["clusters"][0]["nodes"][0]["node"]);
        let target = format!("clusters/{}/nodes/{node}", cluster.as_str().unwrap());
        read(target, "\"plan\"").body(json!({"drain": false, "dry_run": true}))
    }),
    ("GET stores", "ffffff++", |callers, name| {
        let create = ["kv", "create", name, "--shards", "1", "--replicas", "1", "--owner", "alice"];
        callers.team.installation.run(create).ok();
        read("stores", name)
    }),
];

const SHARING: &[Row] = &[
    ("GET buckets", "f+++++++", |_, _| read("buckets", "team")),
    ("POST buckets", LOGIN, |_, name| change("buckets").body(json!({"name": name})).with_list_probe("buckets", name)),
    ("POST buckets", ACCOUNT, |_, name| {
        change("buckets").body(json!({"name": name, "owner": "alice"})).with_list_probe("buckets", name)
    }),
    ("POST buckets", ADMIN, |_, name| {
        change("buckets").body(json!({"name": name, "copies": 1})).with_list_probe("buckets", name)
    }),
    ("PATCH buckets/{name}", ADMIN, |all, name| {
        change(bucket(all, name)).body(json!({"allowed_extensions": [name]})).with_list_probe("buckets", name)
    }),
    ("DELETE buckets/{name}", "NNNNDD++", |all, name| change(bucket(all, name)).with_list_probe("buckets", name)),
    ("GET quotas", "N++fN+++", |all, name| {
        all.team.change("PATCH quotas", json!({"path": directory(all, name), "limit_files": 5}));
        read(format!("quotas?path={}", path(name)), "\"usage_hidden\":false")
    }),
    ("PATCH quotas", MANAGE, |all, name| {
        change("quotas").body(json!({"path": directory(all, name), "limit_bytes": 9})).with_list_probe("quotas", name)
    }),
    ("GET room", "fff+f+++", |_, _| read("room?path=/team/docs/new", "\"writable\":true")),
    ("GET groups", "ffffDD++", |_, _| read("groups", "staff")),
    ("POST groups", ADMIN, |_, name| change("groups").body(json!({"name": name})).with_list_probe("groups", name)),
    ("PATCH groups/{name}", ADMIN, |all, name| {
        change(group(all, name)).body(json!({"add": ["alice"]})).with_list_probe("groups", "alice")
    }),
    ("DELETE groups/{name}", ADMIN, |all, name| change(group(all, name)).with_list_probe("groups", name)),
    ("GET grants", "ff+fff++", |_, _| read("grants", "reader")),
    ("PATCH grants", MANAGE, |_, name| {
        change("grants")
            .body(json!({"path": path(name), "group": "staff", "add": ["read"]}))
            .with_list_probe("grants", name)
    }),
    ("GET grants/explain", ALL, |_, _| read("grants/explain?path=/team/docs", "\"grants\":")),
    ("GET grants/explain", MANAGE, |_, _| read("grants/explain?path=/team/docs&user=operator", "\"admin\":true")),
];

/// Rights at `/team/docs` are not enough.
const SNAPSHOTS: &[Row] = &[
    ("GET buckets/{name}/snapshots", WHOLE_BUCKET, |all, name| read(SNAPSHOT_LIST, snapshot(all, name))),
    ("POST buckets/{name}/snapshots", WHOLE_BUCKET, |_, name| {
        change(SNAPSHOT_LIST).body(json!({"name": name})).with_list_probe(SNAPSHOT_LIST, name)
    }),
    ("PATCH buckets/{name}/snapshots/{snapshot}", WHOLE_BUCKET, |all, name| {
        let request = change(format!("{SNAPSHOT_LIST}/{}", snapshot(all, name)));
        request
            .body(json!({"locked_until_millis": 4_000_000_000_000_u64}))
            .with_list_probe(SNAPSHOT_LIST, "4000000000000")
    }),
    ("DELETE buckets/{name}/snapshots/{snapshot}", WHOLE_BUCKET, |all, name| {
        change(format!("{SNAPSHOT_LIST}/{}", snapshot(all, name))).with_list_probe(SNAPSHOT_LIST, name)
    }),
    ("GET snapshots/diff", WHOLE_BUCKET, |all, name| {
        read(format!("snapshots/diff?from=/team@{}/docs", snapshot(all, name)), &file(all, name))
    }),
    ("POST snapshots/restore", WHOLE_BUCKET, |all, name| {
        let from = format!("/team@{}/docs/report.pdf", snapshot(all, name));
        change("snapshots/restore").body(json!({"from": from, "to": path(name)})).with_file_probe(name)
    }),
    ("GET files/{path}", "NNNNNN++", |all, name| {
        read(format!("files/team@{}/docs/report.pdf", snapshot(all, name)), CONTENT)
    }),
    ("GET /public/{path}", "NNNNNNNN", |all, name| {
        read(format!("/public/team@{}/docs/report.pdf", snapshot(all, name)), CONTENT)
    }),
];

/// These rows come last, because they turn on versioning in `team`.
const VERSIONS: &[Row] = &[
    ("GET buckets/{name}/history", "D+++++++", |_, _| read("buckets/team/history", "versioning")),
    ("PATCH buckets/{name}/history", ACCOUNT, |_, name| limit_versions("buckets/team/history", name)),
    ("PATCH buckets/{name}", "NDDDDD++", |_, name| limit_versions("buckets/team", name)),
    ("GET versions", LIST, |_, _| read("versions?path=/team/docs/report.pdf", "latest")),
    ("GET versions/deleted", "D++Df+++", |all, name| {
        deleted_version(all, name);
        read("versions/deleted?path=/team/docs", "latest")
    }),
    ("GET files/{path}", READ, |all, name| {
        read(format!("files{}?version={}", path(name), deleted_version(all, name)), CONTENT)
    }),
    ("POST versions/restore", "NDDNN+++", |all, name| {
        change("versions/restore")
            .body(json!({"path": path(name), "version": deleted_version(all, name)}))
            .with_file_probe(name)
    }),
];

fn path(name: &str) -> String {
    format!("/team/docs/{name}")
}

fn file(all: &Callers, name: &str) -> String {
    all.team.put(&path(name));
    path(name)
}

fn directory(all: &Callers, name: &str) -> String {
    all.team.change("POST directories", json!({"path": path(name)}));
    path(name)
}

/// Returns the id of a deleted file.
fn trash(all: &Callers, name: &str) -> Value {
    all.team.change(&format!("DELETE files{}", file(all, name)), Value::Null);
    all.team.get(&format!("trash?path={}", path(name)))["items"][0]["id"].take()
}

/// Returns the version id of a deleted file that remains in the version history.
fn deleted_version(all: &Callers, name: &str) -> Value {
    all.team.change("PATCH buckets/team/history", json!({"versioning": "on"}));
    all.team.change(&format!("DELETE files{}", file(all, name)), Value::Null);
    all.team.get(&format!("versions?path={}", path(name)))["items"][1]["version"].take()
}

fn limit_versions(target: &str, name: &str) -> Case {
    let limit = name.trim_start_matches("object");
    let body = json!({"keep_versions": limit.parse::<u32>().unwrap()});
    change(target).body(body).with_list_probe("buckets/team/history", limit)
}

fn create_upload(name: &str) -> Case {
    let metadata = format!("path {}", BASE64_STANDARD.encode(path(name)));
    read("uploads", "location: /").header("upload-length", 1).header("upload-metadata", metadata)
}

fn upload(all: &Callers, name: &str) -> String {
    create_upload(name).run(all, "POST", all.owner()).0.expect(201).header("location").to_owned()
}

/// Returns the id and the URL path of a new share link.
fn link(all: &Callers, path: &str, upload: bool) -> (String, String) {
    let link = call(all.owner(), "POST shares", json!({"path": path, "upload": upload})).expect(201).json();
    (link["id"].as_str().unwrap().to_owned(), format!("/s/{}", link["secret"].as_str().unwrap()))
}

fn bucket(all: &Callers, name: &str) -> String {
    all.team.change("POST buckets", json!({"name": name, "owner": "alice"}));
    format!("buckets/{name}")
}

fn snapshot<'a>(all: &Callers, name: &'a str) -> &'a str {
    all.team.change(&format!("POST {SNAPSHOT_LIST}"), json!({"name": name}));
    name
}

fn group(all: &Callers, name: &str) -> String {
    all.team.change("POST groups", json!({"name": name}));
    format!("groups/{name}")
}
