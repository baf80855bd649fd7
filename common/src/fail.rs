//! Fail points: named places at which a test can abort the process. A name consists of a transition from the state
//! table ([`crate::lifecycle`]), followed by `:before` or `:after`, for example `upload.sealed:before` or
//! `upload.sealed:after`.
//!
//! Fail points are armed only through the environment. With
//! `DBFS_FAIL_POINTS="upload.sealed:before,version.published:after=3"`, the process aborts when it reaches the first
//! point for the first time or the second point for the third time. As with SIGKILL, no cleanup runs. A point costs one
//! atomic load when no point is armed.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

/// The environment variable that arms fail points.
pub const VARIABLE: &str = "DBFS_FAIL_POINTS";

static ARMED: OnceLock<Option<BTreeMap<String, AtomicU32>>> = OnceLock::new();

/// Marks the fail point `name`. Aborts the process if the point is armed and has now been reached the configured number
/// of times.
pub fn point(name: &str) {
    let armed = ARMED.get_or_init(|| std::env::var(VARIABLE).ok().map(|text| parse(&text)));
    if let Some(left) = armed.as_ref().and_then(|points| points.get(name))
        && left.fetch_sub(1, Ordering::SeqCst) == 1
    {
        eprintln!("fail point {name}: ending the process");
        std::process::abort();
    }
}

fn parse(text: &str) -> BTreeMap<String, AtomicU32> {
    let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    entries
        .map(|entry| {
            let (name, count) = entry.split_once('=').unwrap_or((entry, "1"));
            (name.to_owned(), AtomicU32::new(count.parse().unwrap_or(1)))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fail_points_parse_with_an_optional_count() {
        let points = parse("a:before, b:after=3,");
        assert_eq!(points.len(), 2);
        assert_eq!(points["a:before"].load(Ordering::SeqCst), 1);
        assert_eq!(points["b:after"].load(Ordering::SeqCst), 3);
    }
}
