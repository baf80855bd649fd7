//! Readers that follow a feed: a running `dbfs watch`, and an event stream.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::net::TcpStream;
use std::process::Command;

use dbfs_tests::{Foreground, interruptible, signal, until};
use serde_json::Value;
use tempfile::TempDir;

use super::text;
use crate::gateway::web::Web;

pub(super) struct Follower {
    child: Foreground,
    output: TempDir,
}

impl Follower {
    /// Runs `dbfs watch PATH --json`, and waits until it has its cursor.
    pub(super) fn start(mut dbfs: Command, path: &str) -> Self {
        let output = tempfile::tempdir().unwrap();
        let create = |name| File::create(output.path().join(name)).unwrap();
        let mut command = interruptible(dbfs.args(["watch", path, "--json"]));
        let child = Foreground(command.stdout(create("out")).stderr(create("err")).spawn().unwrap());
        let follower = Self { child, output };
        until("the watch to begin", || follower.read("err").pop().filter(|line| line["note"].is_string()));
        follower
    }

    /// Waits for a change of `path`, and returns all changes so far.
    pub(super) fn changes_until(&self, path: &str) -> Vec<Value> {
        until(&format!("a change of {path}"), || {
            let changes = self.read("out");
            if changes.iter().any(|change| change["path"] == path) { Ok(changes) } else { Err(self.read("err")) }
        })
    }

    /// Presses Ctrl-C, and returns the cursor that the command names.
    pub(super) fn interrupt(mut self) -> String {
        signal(self.child.0.id(), "INT");
        assert_eq!(self.exit_code(), 130);
        let note = self.read("err").into_iter().rfind(|line| line["note"].is_string()).unwrap();
        text(&note, "note").strip_prefix("to continue, use --cursor ").unwrap().to_owned()
    }

    pub(super) fn exit_code(&mut self) -> i32 {
        until("the command to exit", || self.child.0.try_wait().unwrap()).code().unwrap()
    }

    fn read(&self, name: &str) -> Vec<Value> {
        let bytes = std::fs::read(self.output.path().join(name)).unwrap();
        let complete = bytes.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"));
        complete.map(|line| serde_json::from_slice(line).unwrap()).collect()
    }
}

/// Yields the data of each event, after checking its name and id.
pub(super) struct EventStream(BufReader<TcpStream>);

/// Checkpoints keep a stream alive, so its read timeout cannot end a wait for a missing event.
const IDLE_CHECKPOINTS_MAX: usize = 8;

impl EventStream {
    /// Errors: the head of a response that is no stream.
    pub(super) fn open(web: &Web, query: &str) -> Result<Self, Vec<String>> {
        let mut input = BufReader::new(web.begin("GET", &format!("/api/v1/changes?{query}")));
        let head: Vec<_> = input.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        if head.iter().any(|line| line.contains("text/event-stream")) { Ok(Self(input)) } else { Err(head) }
    }

    /// The next change or problem.
    pub(super) fn next_event(&mut self) -> Value {
        self.take(IDLE_CHECKPOINTS_MAX).find(|event| event["kind"] != "checkpoint").expect("an event")
    }

    pub(super) fn changes_until(&mut self, path: &str) -> Vec<Value> {
        let mut changes: Vec<Value> = Vec::new();
        while changes.last().is_none_or(|change| text(change, "path") != path) {
            changes.push(self.next_event());
        }
        changes
    }

    /// The problem with which the stream ends.
    pub(super) fn problem(mut self) -> Value {
        let problem = self.next_event();
        assert_eq!(self.next(), None, "after {problem}");
        problem
    }
}

impl Iterator for EventStream {
    type Item = Value;

    /// Each event is one HTTP chunk, so the lines of the chunked encoding can be skipped like comments.
    fn next(&mut self) -> Option<Value> {
        let mut name = "message".to_owned();
        let mut id = None;
        for line in self.0.by_ref().lines() {
            match line.unwrap().split_once(": ") {
                Some(("event", value)) => value.clone_into(&mut name),
                Some(("id", value)) => id = Some(value.to_owned()),
                Some(("data", value)) => {
                    let data: Value = serde_json::from_str(value).unwrap();
                    assert_eq!(id.as_deref(), data["cursor"].as_str());
                    assert_eq!(name == "checkpoint", data["kind"] == "checkpoint");
                    assert_eq!(name == "problem", data["code"].is_string());
                    return Some(data);
                }
                _ => {}
            }
        }
        None
    }
}
