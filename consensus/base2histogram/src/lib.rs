//! A stub for openraft's `base2histogram` dependency, whose histograms record nothing (`[patch]` in the workspace's
//! manifest).
//!
//! openraft always creates histograms, although only its `runtime-stats` feature reads them. The first real histogram
//! builds look-up tables for all 16 precisions, which costs every server 25 MiB. This crate provides only the items
//! that openraft uses without that feature.

use std::fmt;
use std::marker::PhantomData;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    pub const fn new() -> Self {
        Self(PhantomData)
    }

    pub const fn record(&mut self, _value: u64) {}

    pub const fn record_n(&mut self, _value: u64, _count: u64) {}

    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    pub const fn new() -> Self {
        Self
    }

    pub const fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
