//! Runs `dbfs` as in a pod, with a Kubernetes API on loopback whose replies the test chooses.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;

use dbfs_tests::{Ran, dbfs_binary};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::Value;

pub(super) struct Request {
    pub(super) method: String,
    /// The part after the namespace, without the query.
    pub(super) path: String,
    pub(super) query: String,
    pub(super) body: Value,
}

/// `answer` returns the status and the body of each reply. The command inherits no environment, so it cannot find a
/// real API server.
pub(super) fn run_in_pod(arguments: &[&str], mut answer: impl FnMut(Request) -> (u16, Value)) -> Ran {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
    let tls = ServerConfig::builder_with_provider(common::tls::provider()).with_safe_default_protocol_versions();
    let tls = tls.unwrap().with_no_client_auth().with_single_cert(vec![identity.cert.der().clone()], key.into());
    let tls = Arc::new(tls.unwrap());
    let account = tempfile::tempdir().unwrap();
    for (file, content) in [("ca.crt", identity.cert.pem().as_str()), ("namespace", "files"), ("token", "t0ken\n")] {
        std::fs::write(account.path().join(file), content).unwrap();
    }
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();

    let mut command = Command::new(dbfs_binary());
    command.env_clear().args(arguments).arg("--service-account").arg(account.path());
    command.env("KUBERNETES_SERVICE_HOST", "127.0.0.1").env("KUBERNETES_SERVICE_PORT", address.port().to_string());
    let running = std::thread::spawn(move || {
        let output = command.output();
        // An empty connection ends the loop below.
        TcpStream::connect(address).unwrap();
        Ran::from(output.unwrap())
    });
    loop {
        let mut stream = StreamOwned::new(ServerConnection::new(tls.clone()).unwrap(), listener.accept().unwrap().0);
        stream.sock.set_nodelay(true).unwrap();
        let Some(request) = read_request(BufReader::new(&mut stream)) else { return running.join().unwrap() };
        let (status, body) = answer(request);
        let body = body.to_string();
        let reply = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(reply.as_bytes()).unwrap();
        stream.flush().unwrap();
    }
}

fn read_request(mut input: BufReader<impl Read>) -> Option<Request> {
    let head: Vec<String> = (&mut input).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let (method, target) = head.first()?.strip_suffix(" HTTP/1.1").unwrap().split_once(' ').unwrap();
    assert!(head.iter().any(|line| line == "authorization: Bearer t0ken"), "{head:?}");
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    input.read_exact(&mut body).unwrap();
    let (_, target) = target.split_once("/namespaces/files/").unwrap();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let body = serde_json::from_slice(&body).unwrap_or_default();
    Some(Request { method: method.to_owned(), path: path.to_owned(), query: query.to_owned(), body })
}
