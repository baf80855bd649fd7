//! The supernodes reach a tier and an identity provider only at the configured address.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use dbfs_tests::{Installation, Shape};

/// Starts a server that redirects every request to `target`, and returns its URL.
fn redirect_to(target: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let reply = format!("HTTP/1.1 307 -\r\nlocation: {target}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
            stream.write_all(reply.as_bytes()).unwrap();
        }
    });
    url
}

#[test]
fn tiers_and_single_sign_on_use_no_proxy_and_follow_no_redirect() {
    // Only a proxy on loopback would be used for a server on loopback.
    let bystander = TcpListener::bind("127.0.0.1:0").unwrap();
    let elsewhere = format!("http://{}", bystander.local_addr().unwrap());
    let server = redirect_to(&elsewhere);
    let mut variables = vec![("DBFS__SUPERNODE__SSO__ISSUER", server.as_str())];
    variables.extend([("DBFS__SUPERNODE__SSO__CLIENT_ID", "dbfs"), ("no_proxy", "other"), ("NO_PROXY", "other")]);
    variables.extend(["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"].map(|name| (name, elsewhere.as_str())));
    let installation = Installation::start_with(Shape::SMALLEST, &variables);

    let file = installation.scratch().join("credentials").display().to_string();
    std::fs::write(&file, "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret\n").unwrap();
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o600)).unwrap();
    let add = format!("tier add cold --endpoint {server} --bucket archive --credentials-file {file}");
    let refusal = installation.run(add.split(' ')).err;
    assert!(refusal.contains("redirects to"), "{refusal}");

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let attempt = runtime.block_on(async { crate::clients::connect(&installation).await.sso().begin(None).await });
    let refusal = attempt.err().map(|error| common::error::chain(&error)).unwrap_or_default();
    assert!(refusal.contains("status 307"), "{refusal}");

    bystander.set_nonblocking(true).unwrap();
    assert_eq!(bystander.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}
