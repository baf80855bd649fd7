//! The access log has a line for each request of every interface, and no log has a secret.

use std::io::{Read, Write};
use std::path::Path;

use dbfs_tests::{Installation, Shape, until};
use serde_json::{Value, json};

use super::web::Web;
use super::{MIB, Site, content, gateway_urls};
use crate::interfaces::s3::S3;

/// A secret that the test sends in every place in which a client may have one.
const SECRET: &str = "open-sesame-4711";

#[test]
fn every_request_has_a_line_and_no_log_has_a_secret() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("access.log");
    let settings = [
        ("DBFS__GATEWAY__ACCESS_LOG__ENABLED", "true"),
        ("DBFS__GATEWAY__ACCESS_LOG__OUTPUT_FILE", log.to_str().unwrap()),
        ("DBFS__GATEWAY__TRUSTED_PROXIES", r#"["127.0.0.1"]"#),
        ("DBFS__LOG__FILTER", "debug,openraft=error,h2=info"),
    ];
    let installation = Installation::start_with_gateways(Shape::SMALLEST, 1, &settings);
    let site = Site::new(installation.caller(), gateway_urls(&installation), installation);
    check_web(&site, &log);
    check_aborted_transfers(&site, &log);
    let signature = check_s3(&site, &log);
    let link = check_link(&site, &log);
    check_refused_credentials(&site, &log);

    let logged = std::fs::read_to_string(&log).unwrap() + &site.installation.logs();
    for secret in [SECRET, signature.as_str(), link.as_str(), site.key["secret_access_key"].as_str().unwrap()] {
        assert!(!logged.contains(secret), "{secret} is logged");
    }
}

/// Waits for the only line that has all `fields`.
fn find_line(log: &Path, fields: &Value) -> Value {
    until(&format!("a line with {fields}"), || {
        let text = std::fs::read_to_string(log).unwrap();
        let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let mut found = whole
            .map(|line| serde_json::from_str::<Value>(line).unwrap())
            .filter(|line| fields.as_object().unwrap().iter().all(|(name, value)| line[name] == *value));
        let first = found.next();
        assert_eq!(found.next(), None);
        first
    })
}

fn check_web(site: &Site, log: &Path) {
    let web = site.web.with("x-forwarded-for", "192.0.2.7").with("referer", format!("http://localhost/s/{SECRET}"));
    let stored = web.with("cookie", format!("other={SECRET}")).send("PUT", "/api/v1/files/admin/f", "hello");
    let fields = json!({
        "request_id": stored.header("x-request-id"), "address": "192.0.2.7", "interface": "rest", "user": "admin",
        "access_key_id": site.key["access_key_id"], "method": "PUT", "operation": "/api/v1/files/{*path}",
        "path": "/admin/f", "status": 201, "error": null, "complete": true, "received_bytes": 5,
        "sent_bytes": stored.body.len(),
    });
    find_line(log, &fields);
    for (method, sent_bytes) in [("GET", 5), ("HEAD", 0)] {
        site.web.send(method, "/dav/admin/f", "").expect(200);
        let line = find_line(log, &json!({"interface": "webdav", "method": method, "path": "/admin/f"}));
        assert!(line["sent_bytes"] == sent_bytes && line["complete"] == true, "{line}");
    }
    site.web.get("/api/v1/files/admin/a%0Ab%1B");
    assert!(find_line(log, &json!({"path": "/admin/a\nb\u{1b}"}))["error"].is_string());
}

fn check_aborted_transfers(site: &Site, log: &Path) {
    let mut upload = site.web.with("content-length", 100).with("expect", "100-continue").begin("PUT", "/dav/admin/cut");
    upload.read_exact(&mut [0; 12]).unwrap();
    upload.write_all(b"part").unwrap();
    drop(upload);
    let line = find_line(log, &json!({"path": "/admin/cut", "user": "admin"}));
    assert!(line["status"] != 201 && line["received_bytes"].as_u64().unwrap() <= 4, "{line}");

    site.web.send("PUT", "/dav/admin/large", content(24 * MIB)).expect(201);
    site.web.begin("GET", "/dav/admin/large").read_exact(&mut [0; 1000]).unwrap();
    let line = find_line(log, &json!({"method": "GET", "path": "/admin/large", "status": 200, "complete": false}));
    assert!((1..24 * MIB as u64).contains(&line["sent_bytes"].as_u64().unwrap()), "{line}");
}

/// Returns the signature of a presigned URL.
fn check_s3(site: &Site, log: &Path) -> String {
    let endpoint = site.installation.s3_url(0);
    let s3 = S3::new(&endpoint, "admin", &site.key);
    let url = s3.presign("GET", "f", &[]);
    let anonymous = Web::new(&endpoint);
    let reply = anonymous.get(&url).expect(200);
    let fields = json!({
        "request_id": reply.header("x-amz-request-id"), "interface": "s3", "operation": "GetObject", "user": "admin",
        "access_key_id": site.key["access_key_id"], "path": "/admin/f", "sent_bytes": 5, "complete": true,
    });
    find_line(log, &fields);
    anonymous.get(&url.replace('?', "%3F")).expect(403);
    find_line(log, &json!({"path": "/admin/f...", "user": null, "error": "AccessDenied"}));
    s3.send("PUT", "g", &[("x-amz-server-side-encryption-customer-key", SECRET.to_owned())], b"").expect(400);
    find_line(log, &json!({"operation": "PutObject", "path": "/admin/g", "status": 400}));
    url.rsplit_once("Signature=").unwrap().1.trim_end_matches("%3D").to_owned()
}

/// Returns the secret of a link.
fn check_link(site: &Site, log: &Path) -> String {
    let body = json!({"path": "/admin/f", "password": SECRET}).to_string();
    let share = site.web.send("POST", "/api/v1/shares", body).expect(201).json();
    let secret = share["url"].as_str().unwrap().rsplit('/').next().unwrap();
    let recipient = site.anonymous(0).with_key(&json!({"access_key_id": "", "secret_access_key": SECRET}));
    recipient.get(&format!("/s/{secret}")).expect(200);
    find_line(log, &json!({"interface": "link", "access_key_id": share["id"], "path": "/admin/f", "sent_bytes": 5}));
    recipient.get(&format!("/S/{secret}")).expect(404);
    find_line(log, &json!({"operation": "unknown", "path": null, "status": 404}));
    secret.to_owned()
}

/// The secret is in the place of the name.
fn check_refused_credentials(site: &Site, log: &Path) {
    let swapped = json!({"access_key_id": SECRET, "secret_access_key": site.key["access_key_id"]});
    site.anonymous(0).with_key(&swapped).get("/api/v1/buckets").expect(401);
    find_line(log, &json!({"operation": "/api/v1/buckets", "status": 401, "user": null, "access_key_id": null}));
    let body = json!({"user": SECRET, "password": "admin"}).to_string();
    site.anonymous(0).with("x-dbfs-csrf", "1").send("POST", "/api/v1/session", body).expect(401);
    find_line(log, &json!({"interface": "console", "operation": "/api/v1/session", "status": 401, "user": null}));
}
