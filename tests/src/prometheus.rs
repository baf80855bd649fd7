//! A real Prometheus that watches an installation.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::installation::Ran;
use crate::ports::own_ports;
use crate::process::Foreground;
use crate::skip::skip;
use crate::wait::until;

/// A running Prometheus. Dropping it kills the process.
#[derive(Debug)]
pub struct Prometheus {
    _child: Foreground,
    address: String,
}

impl Prometheus {
    /// Whether `prometheus` and `promtool` are installed. If not, reports a skipped test and says how to install them.
    pub fn is_installed() -> bool {
        let runs =
            |program: &str| Command::new(program).arg("--version").output().is_ok_and(|ran| ran.status.success());
        let is_installed = runs("prometheus") && runs("promtool");
        if !is_installed {
            skip("the tests of monitoring need Prometheus: apt-get install --no-install-recommends prometheus");
        }
        is_installed
    }

    /// Starts Prometheus with the configuration file `config`, and waits until the server answers.
    ///
    /// # Panics
    /// It does not start.
    pub fn start(config: &Path) -> Self {
        let address = format!("127.0.0.1:{}", own_ports(1));
        let data = config.with_extension("data");
        let log = std::fs::File::create(config.with_extension("log")).expect("the log can be created");
        let child = Command::new("prometheus")
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.tsdb.path={}", data.display()))
            .arg(format!("--web.listen-address={address}"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("prometheus starts");
        let started = Self { _child: Foreground(child), address };
        until("Prometheus to answer", || started.get("/-/ready")?.contains(" 200 ").then_some(()));
        started
    }

    /// Evaluates an instant query and returns its samples.
    ///
    /// # Panics
    /// The expression is invalid.
    pub fn query(&self, expression: &str) -> Vec<Value> {
        let encoded: String = expression.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let answer = self.api(&format!("/api/v1/query?query={encoded}"));
        assert_eq!(answer["status"], "success", "{expression}: {answer}");
        answer["data"]["result"].as_array().cloned().unwrap_or_default()
    }

    /// The expressions of all rules.
    pub fn rules(&self) -> Vec<String> {
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let groups = list(&self.api("/api/v1/rules")["data"]["groups"]);
        let rules = groups.iter().flat_map(|group| list(&group["rules"]));
        rules.filter_map(|rule| rule["query"].as_str().map(str::to_owned)).collect()
    }

    /// The alerts that fire, each with the node that it names.
    pub fn firing(&self) -> BTreeSet<(String, String)> {
        let answer = self.api("/api/v1/alerts");
        let alerts = answer["data"]["alerts"].as_array().cloned().unwrap_or_default();
        let label = |alert: &Value, name: &str| alert["labels"][name].as_str().unwrap_or_default().to_owned();
        let firing = alerts.iter().filter(|alert| alert["state"] == "firing");
        firing.map(|alert| (label(alert, "alertname"), label(alert, "node"))).collect()
    }

    fn api(&self, path: &str) -> Value {
        let answer = self.get(path).expect("Prometheus answers");
        let body = answer.split_once("\r\n\r\n").map(|(_, body)| body).unwrap_or_default();
        serde_json::from_str(body).unwrap_or_else(|error| panic!("{error}: {answer}"))
    }

    fn get(&self, path: &str) -> Option<String> {
        let mut stream = TcpStream::connect(&self.address).ok()?;
        // HTTP/1.0 avoids chunked encoding.
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n").ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        Some(answer)
    }
}

/// Runs `promtool` with `input` on stdin.
///
/// # Panics
/// It cannot be started.
pub fn promtool(arguments: &[&str], input: &str) -> Ran {
    let mut command = Command::new("promtool");
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("promtool starts");
    // promtool may exit before it has read all input; its output then gives the reason.
    let _ = child.stdin.take().expect("stdin is a pipe").write_all(input.as_bytes());
    Ran::from(child.wait_with_output().expect("promtool ends"))
}
