//! The results of a benchmark, and how they are printed.

use bench::load::Sample;
use bench::{Latency, congestion_control};
use cli::output::console::Console;
use cli::output::failure::Failure;
use cli::output::human;
use client::names::ClusterState;
use common::units::ByteCount;
use serde::Serialize;

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Workload {
    pub(super) size: ByteCount,
    pub(super) files: u64,
    /// The number of concurrent transfers.
    pub(super) parallel: u64,
}

/// All results, with the settings under which they were measured.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Report {
    /// Size of each file, in bytes.
    file_bytes: u64,
    files: u64,
    parallel: u64,
    /// Replicas written before an upload is acknowledged (the minimum over all clusters).
    copies: u32,
    /// Whether any cluster runs with reduced durability.
    reduced_durability: bool,
    /// Congestion control of the client's sockets.
    congestion_control: String,
    pub(super) phases: Vec<Phase>,
    /// Raw disk throughput: direct writes of 1 MiB, then one fsync.
    disk_bytes_per_second: Option<f64>,
    /// Raw network throughput: two TLS hops that discard the data.
    wire_bytes_per_second: Option<f64>,
    /// The upload rate divided by the limit of the machine: half the disk's rate (two copies) or the network's rate,
    /// whichever is lower.
    ratio: Option<f64>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Phase {
    /// `upload` or `download`.
    name: &'static str,
    seconds: f64,
    bytes_per_second: f64,
    files_per_second: f64,
    /// CPU time of this process, user and system together.
    client_cpu_seconds: f64,
    latency_millis: Latency,
}

impl Phase {
    pub(super) fn new(name: &'static str, workload: Workload, mut sample: Sample) -> Self {
        let seconds = sample.elapsed.as_secs_f64().max(1e-9);
        Self {
            name,
            seconds,
            bytes_per_second: (workload.size.get() * workload.files) as f64 / seconds,
            files_per_second: workload.files as f64 / seconds,
            client_cpu_seconds: sample.cpu.as_secs_f64(),
            latency_millis: Latency::of(&mut sample.spans),
        }
    }
}

impl Report {
    /// Creates an empty report with the durability settings of `clusters`.
    pub(super) fn new(workload: Workload, clusters: &[ClusterState], congestion: Option<&str>) -> Self {
        let promised = || clusters.iter().map(|cluster| cluster.durability);
        Self {
            file_bytes: workload.size.get(),
            files: workload.files,
            parallel: workload.parallel,
            copies: promised().map(|durability| durability.copies).min().unwrap_or(0),
            reduced_durability: promised().any(|durability| durability.reduced),
            congestion_control: congestion_control(congestion),
            phases: Vec::new(),
            disk_bytes_per_second: None,
            wire_bytes_per_second: None,
            ratio: None,
        }
    }

    /// Compares the upload rate with raw disk and network throughput.
    pub(super) fn compare(&mut self, disk: f64, wire: f64) {
        let limit = (disk / 2.0).min(wire);
        self.ratio = self.phases.first().map(|upload| upload.bytes_per_second / limit);
        (self.disk_bytes_per_second, self.wire_bytes_per_second) = (Some(disk), Some(wire));
    }

    pub(super) fn print(&self, console: &Console) -> Result<(), Failure> {
        if console.is_json() {
            return console.document(self);
        }
        let reduced = if self.reduced_durability { ", reduced durability" } else { "" };
        console.line(&format!(
            "{} of {}, {} at once; {} copies before the acknowledgement{reduced}; congestion control {}",
            human::count(self.files, "file"),
            ByteCount::new(self.file_bytes),
            self.parallel,
            self.copies,
            self.congestion_control,
        ))?;
        let mut rows = vec![
            ["", "GiB/s", "files/s", "seconds", "client CPU s", "p50 ms", "p90 ms", "p99 ms", "max ms"]
                .map(str::to_owned)
                .to_vec(),
        ];
        rows.extend(self.phases.iter().map(|phase| {
            let latency = phase.latency_millis;
            vec![
                phase.name.to_owned(),
                format!("{:.3}", gib(phase.bytes_per_second)),
                format!("{:.1}", phase.files_per_second),
                format!("{:.2}", phase.seconds),
                format!("{:.2}", phase.client_cpu_seconds),
                format!("{:.1}", latency.p50),
                format!("{:.1}", latency.p90),
                format!("{:.1}", latency.p99),
                format!("{:.1}", latency.max),
            ]
        }));
        console.table(&rows, &[false, true, true, true, true, true, true, true, true])?;
        if let (Some(disk), Some(wire), Some(ratio)) =
            (self.disk_bytes_per_second, self.wire_bytes_per_second, self.ratio)
        {
            console.line(&format!(
                "disk alone  {:.3} GiB/s, so two copies at most {:.3}",
                gib(disk),
                gib(disk / 2.0)
            ))?;
            console.line(&format!("network  {:.3} GiB/s through two TLS hops, without storing the data", gib(wire)))?;
            console.line(&format!("the upload reaches {:.0} % of the lower of the two limits", ratio * 100.0))?;
        }
        Ok(())
    }
}

fn gib(bytes_per_second: f64) -> f64 {
    bytes_per_second / (1_u64 << 30) as f64
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn ratio_uses_the_lower_baseline() {
        let workload = Workload { size: ByteCount::mib(100), files: 1, parallel: 1 };
        let mut report = Report::new(workload, &[], Some("cubic"));
        let sample = Sample { elapsed: Duration::from_secs(1), ..Sample::default() };
        report.phases.push(Phase::new("upload", workload, sample));
        report.compare(400e6, 1e12);
        assert!((report.ratio.unwrap() - 104_857_600.0 / 200e6).abs() < 1e-9);
    }
}
