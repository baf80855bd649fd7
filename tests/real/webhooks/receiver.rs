//! An HTTP server on loopback that receives the events of a webhook.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use dbfs_tests::Installation;
use parking_lot::Mutex;
use serde_json::Value;

use crate::interfaces::s3::S3;

/// How the receiver treats requests.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Answer {
    #[default]
    Accept,
    /// Answers with status 503.
    Refuse,
    /// Keeps the connection open without an answer.
    Hang,
}

#[derive(Default)]
struct State {
    answer: Answer,
    requests: usize,
    records: Vec<Value>,
    is_stopped: bool,
}

pub(crate) struct Receiver {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Receiver {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let receiver = Self { address: listener.local_addr().unwrap(), state: Arc::default() };
        let state = Arc::clone(&receiver.state);
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !state.lock().is_stopped) {
                let state = Arc::clone(&state);
                thread::spawn(move || serve(&stream, &state));
            }
        });
        receiver
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}/events", self.address)
    }

    /// Adds a webhook with the name of `bucket`, and sends it the bucket's creations and removals. Needs a gateway.
    pub(crate) fn subscribe(&self, installation: &Installation, bucket: &str) {
        installation.run(["webhook", "add", bucket, &self.url()]).ok();
        let key = installation.run(["--json", "key", "create", "--rights", "list,read,manage"]).ok().json();
        let rules = format!(
            "<NotificationConfiguration><QueueConfiguration><Queue>arn:minio:sqs::{bucket}:webhook</Queue>\
             <Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event></QueueConfiguration>\
             </NotificationConfiguration>"
        );
        S3::new(&installation.s3_url(0), bucket, &key).send("PUT", "?notification", &[], rules.as_bytes()).expect(200);
    }

    pub(crate) fn set_answer(&self, answer: Answer) {
        self.state.lock().answer = answer;
    }

    /// The number of complete requests, whether or not they were accepted.
    pub(crate) fn requests(&self) -> usize {
        self.state.lock().requests
    }

    /// The records of the accepted requests, in order of arrival and with duplicates.
    pub(crate) fn records(&self) -> Vec<Value> {
        self.state.lock().records.clone()
    }

    /// The keys of all `ObjectCreated` records. Only `%2F` is decoded.
    pub(crate) fn created_keys(&self) -> BTreeSet<String> {
        let is_creation = |record: &&Value| record["eventName"].as_str().unwrap().contains("ObjectCreated:");
        self.records().iter().filter(is_creation).map(key_of).collect()
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.state.lock().is_stopped = true;
        // Wakes the thread that accepts connections.
        let _ = TcpStream::connect(self.address);
    }
}

pub(crate) fn key_of(record: &Value) -> String {
    record["s3"]["object"]["key"].as_str().unwrap().replace("%2F", "/")
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) {
    let mut input = BufReader::new(stream);
    while let Some(body) = read_request(&mut input) {
        let mut state = state.lock();
        state.requests += 1;
        let status = match state.answer {
            Answer::Accept => {
                state.records.extend_from_slice(body["Records"].as_array().unwrap());
                "200 OK"
            }
            Answer::Refuse => "503 Service Unavailable",
            Answer::Hang => continue,
        };
        // The sender may have been killed.
        let _ = stream.write_all(format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n").as_bytes());
    }
}

/// Returns the body, or `None` if the connection ends first.
fn read_request(input: &mut BufReader<&TcpStream>) -> Option<Value> {
    let mut headers = BTreeMap::new();
    for line in input.lines().map_while(Result::ok).take_while(|line| !line.is_empty()) {
        if let Some((name, value)) = line.split_once(':') {
            headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
        }
    }
    let mut body = vec![0; headers.get("content-length")?.parse().ok()?];
    input.read_exact(&mut body).ok()?;
    Some(serde_json::from_slice(&body).unwrap())
}
