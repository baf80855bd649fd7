//! Formats durations and counts for people.

use std::time::Duration;

/// `850ms`, `1.5s`, `12s`, `3m 20s`, `2h 5m`, `4d 3h`.
pub fn span(span: Duration) -> String {
    let seconds = span.as_secs();
    match seconds {
        0 => format!("{}ms", span.as_millis()),
        1..10 => format!("{:.1}s", span.as_secs_f64()),
        10..60 => format!("{seconds}s"),
        60..3600 => format!("{}m {}s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{}h {}m", seconds / 3600, seconds / 60 % 60),
        _ => format!("{}d {}h", seconds / 86_400, seconds / 3600 % 24),
    }
}

/// `1 file`, `2 files`.
pub fn count(number: u64, thing: &str) -> String {
    if number == 1 { format!("1 {thing}") } else { format!("{number} {thing}s") }
}

/// `1 copy`, `2 copies`.
pub fn copies(number: impl Into<u64>) -> String {
    match number.into() {
        1 => "1 copy".to_owned(),
        number => format!("{number} copies"),
    }
}
