//! A minimal HTTP client. Unlike a library, it can send malformed requests and stop in the middle of a body.
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

/// A gateway, and the headers of each request to it.
#[derive(Clone)]
pub(crate) struct Web {
    address: String,
    headers: Vec<(String, String)>,
}

pub(crate) struct Reply {
    pub(crate) status: u16,
    headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Web {
    pub(crate) fn new(url: &str) -> Self {
        let address = url.trim_start_matches("http://").to_owned();
        Self { headers: vec![("host".into(), address.clone()), ("connection".into(), "close".into())], address }
    }

    /// Adds or replaces a header.
    pub(crate) fn with(&self, name: &str, value: impl ToString) -> Self {
        let others = self.headers.iter().filter(|(other, _)| !other.eq_ignore_ascii_case(name)).cloned();
        Self { address: self.address.clone(), headers: others.chain([(name.into(), value.to_string())]).collect() }
    }

    /// `key` is the JSON of `dbfs key create`.
    pub(crate) fn with_key(&self, key: &Value) -> Self {
        let pair = ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap()).join(":");
        self.with("authorization", format!("Basic {}", BASE64_STANDARD.encode(pair)))
    }

    /// Sends only the head of a request.
    pub(crate) fn begin(&self, method: &str, target: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(180))).unwrap();
        let headers: String = self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        stream.write_all(format!("{method} {target} HTTP/1.1\r\n{headers}\r\n").as_bytes()).unwrap();
        stream
    }

    pub(crate) fn send(&self, method: &str, target: &str, body: impl AsRef<[u8]>) -> Reply {
        let mut stream = self.with("content-length", body.as_ref().len()).begin(method, target);
        stream.write_all(body.as_ref()).unwrap();
        Reply::read(stream)
    }

    pub(crate) fn get(&self, target: &str) -> Reply {
        Reply::read(self.begin("GET", target))
    }

    /// The items of all pages of `/api/v1/{query}`, with at most `limit` items per page.
    pub(crate) fn all_items(&self, query: &str, limit: usize) -> Vec<Value> {
        let mut items = Vec::new();
        let mut token = String::new();
        loop {
            let page = self.get(&format!("/api/v1/{query}&limit={limit}&page_token={token}")).expect(200).json();
            assert!(page["items"].as_array().unwrap().len() <= limit, "{page}");
            items.extend_from_slice(page["items"].as_array().unwrap());
            let Some(next) = page["next_page_token"].as_str() else { return items };
            token = next.bytes().map(|byte| format!("%{byte:02x}")).collect();
        }
    }
}

impl Reply {
    pub(crate) fn read(stream: impl Read) -> Self {
        let mut input = BufReader::new(stream);
        let mut lines = input.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty());
        let status = lines.next().expect("a response")[9..12].parse().unwrap();
        let split = |line: String| line.split_once(':').map(|(name, value)| (name.into(), value.trim().into()));
        let mut reply = Self { status, headers: lines.filter_map(split).collect(), body: Vec::new() };
        if reply.header("transfer-encoding") != "chunked" {
            input.read_to_end(&mut reply.body).unwrap();
        }
        while let Some(size) = input.by_ref().lines().map(Result::unwrap).find(|line| !line.is_empty()) {
            input.by_ref().take(u64::from_str_radix(&size, 16).unwrap()).read_to_end(&mut reply.body).unwrap();
        }
        reply
    }

    /// Empty if the header is absent.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    #[track_caller]
    pub(crate) fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{:.500}", self.text());
        self
    }
}
