//! The change feed, as the command, the library and event streams deliver it.

mod command;
mod interfaces;
mod kills;
mod mirror;
mod readers;
mod streams;

use dbfs_tests::Caller;
use serde_json::Value;

fn take_cursor(caller: &Caller, path: &str) -> String {
    caller.run(["watch", path, "--print-cursor"]).ok().out.trim().to_owned()
}

fn read_changes(caller: &Caller, path: &str, cursor: &str) -> Vec<Value> {
    caller.run(["watch", path, "--once", "--json", "--cursor", cursor]).ok().rows()
}

#[track_caller]
fn text<'a>(change: &'a Value, field: &str) -> &'a str {
    change[field].as_str().unwrap_or_else(|| panic!("no {field} in {change}"))
}

/// `KIND PATH`.
fn summary(change: &Value) -> String {
    format!("{} {}", text(change, "kind"), text(change, "path"))
}

/// Cursors differ between readers.
fn without_cursors(mut changes: Vec<Value>) -> Vec<Value> {
    for change in &mut changes {
        change["cursor"].take();
    }
    changes
}
