//! A listing that follows a feed by the rules in `docs/changes.md`.

use std::collections::BTreeMap;

use client::Client;
use client::names::ListOptions;
use serde_json::{Value, json};

use super::text;
use crate::mount::driver::block_on;

/// The version and size of each file, and null for each directory, by path.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Mirror(BTreeMap<String, Value>);

impl Mirror {
    /// Uses small pages, so that concurrent changes fall between them.
    pub(super) fn list(client: &Client, path: &str) -> Self {
        let page_entries_max = 8.try_into().ok();
        let options = ListOptions { recursive: true, directories: true, page_entries_max, ..ListOptions::default() };
        let entries = block_on(client.list(&path.parse().unwrap(), options).all()).unwrap();
        Self(entries.iter().map(|entry| (entry.path.to_string(), content(&json!(entry)))).collect())
    }

    pub(super) fn apply(&mut self, changes: &[Value]) {
        for change in changes {
            let path = text(change, "path").to_owned();
            match text(change, "kind") {
                "created" | "modified" => drop(self.0.insert(path, content(change))),
                "moved" => {
                    self.0.remove(text(change, "from_path"));
                    self.0.insert(path, content(change));
                }
                "deleted" => drop(self.0.remove(&path)),
                "attributes" | "version_deleted" => {}
                other => panic!("unexpected kind {other}"),
            }
        }
    }
}

fn content(entry: &Value) -> Value {
    if entry["size"].is_null() { Value::Null } else { json!([entry["version"], entry["size"]]) }
}
