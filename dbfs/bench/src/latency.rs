//! Latency percentiles.

use std::time::Duration;

use serde::Serialize;

/// Percentiles of the time per operation, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Latency {
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    pub max: f64,
}

impl Latency {
    /// Sorts `spans`. All percentiles are 0 if there are none.
    pub fn of(spans: &mut [Duration]) -> Self {
        spans.sort_unstable();
        let at = |permille: usize| {
            let last = spans.len().saturating_sub(1);
            let index = (spans.len() * permille).div_ceil(1000).saturating_sub(1).min(last);
            spans.get(index).map_or(0.0, |span| span.as_secs_f64() * 1000.0)
        };
        Self { p50: at(500), p90: at(900), p99: at(990), max: at(1000) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_computed_from_sorted_samples() {
        let mut spans: Vec<Duration> = (1..=1000).rev().map(Duration::from_millis).collect();
        let latency = Latency::of(&mut spans);
        assert_eq!((latency.p50, latency.p90, latency.p99, latency.max), (500.0, 900.0, 990.0, 1000.0));
        assert_eq!(Latency::of(&mut [Duration::from_millis(7)]).p50, 7.0);
        assert_eq!(Latency::of(&mut []).max, 0.0);
    }
}
