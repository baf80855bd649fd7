//! Tests that a machine cannot run.

use std::io::Write;

/// Says that a test, or a part of it, is skipped, and what to install or to run instead. It is seen even if the test
/// succeeds, unlike what `eprintln!` writes.
pub fn skip(reason: &str) {
    let _ = std::io::stderr().write_all(format!("\nSKIPPED: {reason}\n").as_bytes());
}
