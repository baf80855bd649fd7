//! TLS, and the defenses against other web sites and against uploaded content.
use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;

use dbfs_tests::until;
use serde_json::json;

use super::Site;
use super::web::Reply;
use crate::rights::calls::PASSWORD;

#[test]
fn other_sites_and_uploaded_pages_cannot_act_as_the_user() {
    let site = Site::shared("victim");
    site.web.with("host", "rebound.example").get("/api/v1/session").expect(421);
    site.web.with("host", "LOCALHOST:1").get("/api/v1/session").expect(200);

    let (console, credentials) =
        (site.anonymous(0).with("x-dbfs-csrf", 1), json!({"user": "victim", "password": PASSWORD}).to_string());
    console.with("origin", "http://other.example").send("POST", "/api/v1/session", &credentials).expect(403);
    let login = console.send("POST", "/api/v1/session", &credentials).expect(200);
    let (cookie, attributes) = login.header("set-cookie").split_once(';').unwrap();
    assert!(attributes.contains("HttpOnly; SameSite=Strict") && login.json()["token"].is_null());
    let (victim, file) = (console.with("cookie", cookie), "/api/v1/files/victim/%22%3B%C3%A4.html");
    site.anonymous(0).with("cookie", cookie).send("PUT", file, "").expect(403);
    victim.with("origin", "null").send("PUT", file, "").expect(403);
    for change in [json!({"password": "taken over"}), json!({"password": "taken over", "current_password": "guess"})] {
        let refused = victim.send("PATCH", "/api/v1/users/victim", change.to_string()).expect(403);
        assert_eq!(refused.json()["code"], "E_LOGIN");
    }

    for declared in
        ["", "TEXT/HTML", "image/svg+xml", "text/xml", "application/pdf;a=\"b\",text/html", "text/javascript"]
    {
        victim.with("content-type", declared).send("PUT", file, "<script>alert(1)</script>").expect(201);
        let served = victim.get(file).expect(200);
        assert!(served.header("content-security-policy").starts_with("sandbox;"), "{declared}");
        assert_eq!(
            served.header("content-disposition"),
            "attachment; filename=\"___.html\"; filename*=UTF-8''%22%3B%C3%A4.html"
        );
        assert_eq!(served.header("x-content-type-options"), "nosniff");
    }
    assert_eq!(victim.with("sec-fetch-dest", "script").get(file).header("content-type"), "application/octet-stream");
    for path in [
        "victim/../admin/x",
        "victim/%2e%2e/x",
        "victim//x",
        "victim/%00",
        "victim/a%0D%0Ab",
        "victim/%FF",
        "victim/x/",
    ] {
        victim.send("PUT", &format!("/api/v1/files/{path}"), "").expect(400);
    }
    victim.send("DELETE", "/api/v1/session", "").expect(204);
    victim.get(file).expect(401);
}

#[test]
fn https_uses_the_installation_certificate_or_the_current_one_of_the_operator() {
    let mut site = Site::start(1, &[]);
    let address = site.installation.gateway_url(0).replace("http://", "");
    let wait_for_trust = |ca_pem: &str| {
        let tls = Arc::new(common::tls::client_config(ca_pem, b"http/1.1").unwrap());
        let stream = until("a trusted certificate", || {
            let connection = rustls::ClientConnection::new(Arc::clone(&tls), "127.0.0.1".try_into().unwrap()).unwrap();
            let mut stream = rustls::StreamOwned::new(connection, TcpStream::connect(&address)?);
            stream.write_all(b"GET / HTTP/1.0\r\nHost: localhost\r\n\r\n").map(|()| stream)
        });
        Reply::read(stream).expect(200);
    };
    let enabled = ("DBFS__GATEWAY__TLS__ENABLED", "true");
    site.installation.restart("gateway-1", &[enabled]);
    wait_for_trust(&std::fs::read_to_string(site.installation.data().join("gateway-1/identity/ca.pem")).unwrap());

    let file = site.installation.scratch().join("web.pem").display().to_string();
    let issue = |encode: fn(String) -> Vec<u8>| {
        let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let both = format!("\u{feff}{}{}", issued.cert.pem(), issued.signing_key.serialize_pem());
        std::fs::write(&file, encode(both.replace('\n', "\r\n"))).unwrap();
        issued.cert.pem()
    };
    let first = issue(String::into_bytes);
    let own = [enabled, ("DBFS__GATEWAY__TLS__CERTIFICATE_FILE", &file), ("DBFS__GATEWAY__TLS__KEY_FILE", &file)];
    site.installation.restart("gateway-1", &own);
    wait_for_trust(&first);
    wait_for_trust(&issue(|text| text.encode_utf16().flat_map(u16::to_le_bytes).collect()));
}
