//! Measures what the delay between the sites adds to single requests, and prints the table of `docs/performance.md`.

use std::time::Duration;

use bench::Latency;
use dbfs_tests::{within, write_generated};
use serde_json::Value;

use super::interface::{CURL, s3_url};
use super::layout::{ASYNC_BUCKET, Layout, PROCESSES, SYNC_BUCKET, Site, run_script};
use crate::server::machine::{PATIENCE, enter_network};

const ROUND_TRIPS_MILLIS: [u64; 3] = [0, 10, 40];
const SAMPLES: usize = 100;
/// The first requests of a series open connections, and are not counted.
const WARM_UP: usize = 3;
const ORIGINS: [&str; 2] = ["The leader's", "The other"];

struct Operation {
    name: &'static str,
    bucket: &'static str,
    /// The operation uses the files `PREFIX-N`.
    prefix: &'static str,
    /// The size of each upload; `None` for a stat.
    bytes: Option<u64>,
}

const OPERATIONS: [Operation; 4] = [
    Operation { name: "Write 1 KiB (one commit)", bucket: ASYNC_BUCKET, prefix: "small", bytes: Some(1 << 10) },
    Operation { name: "Stat", bucket: ASYNC_BUCKET, prefix: "small", bytes: None },
    Operation { name: "Upload 1 MiB, asynchronous", bucket: ASYNC_BUCKET, prefix: "large", bytes: Some(1 << 20) },
    Operation { name: "Upload 1 MiB, synchronous", bucket: SYNC_BUCKET, prefix: "large", bytes: Some(1 << 20) },
];

#[test]
#[ignore = "soak"]
fn cost_of_the_delay_between_sites_is_measured() {
    if !enter_network(PROCESSES) {
        return;
    }
    let mut layout = Layout::install(Duration::ZERO);
    let key = layout.create_key();
    let mut rows = OPERATIONS.map(|operation| ORIGINS.map(|origin| format!("| {} | {origin} |", operation.name)));
    for round_trip in ROUND_TRIPS_MILLIS {
        layout.wan.set_delay(Duration::from_millis(round_trip / 2));
        for (operation, of_operation) in OPERATIONS.iter().zip(&mut rows) {
            for (origin, row) in of_operation.iter_mut().enumerate() {
                let latency = within(PATIENCE, "a series without a change of the leader", || {
                    let sites = order_by_leader(&layout)?;
                    let directory = format!("{round_trip}-{origin}");
                    let latency = measure(sites[origin], &key, operation, &directory);
                    (order_by_leader(&layout)?[0].name == sites[0].name).then_some(latency)
                });
                row.push_str(&format!(" {:.1} / {:.1} |", latency.p50, latency.p99));
                println!("round trip {round_trip} ms: {row}");
            }
        }
    }
    println!("\nmedian / p99 in ms, for round trips of {ROUND_TRIPS_MILLIS:?} ms:\n{}", rows.as_flattened().join("\n"));
}

/// The site of the supernodes' leader, and then the other one. `None` while neither has the leader.
fn order_by_leader(layout: &Layout) -> Option<[&Site; 2]> {
    let status = layout.paris.console().retry("status --json").json();
    let leader = status["names"]["leader"].as_str()?;
    let [paris, lyon] = layout.sites();
    [[paris, lyon], [lyon, paris]].into_iter().find(|sites| leader.starts_with(sites[0].name))
}

/// Sends the requests one after the other, on one connection to a gateway of `site`.
fn measure(site: &Site, key: &Value, operation: &Operation, directory: &str) -> Latency {
    let machine = site.workplace();
    machine.retry("replication status --wait");
    if let Some(bytes) = operation.bytes {
        write_generated(&machine.home.join("source"), bytes, 1);
    }
    let request = |number: usize| {
        let path = format!("/{}/{directory}/{}-{number}", operation.bucket, operation.prefix);
        match operation.bytes {
            Some(_) => format!("-T source -o /dev/null {}", s3_url(key, "PUT", &path)),
            None => format!("--head -o /dev/null {}", s3_url(key, "HEAD", &path)),
        }
    };
    let requests = Vec::from_iter((0..WARM_UP + SAMPLES).map(request)).join(" ");
    let script = format!("{CURL} --fail --fail-early -H Expect: -w '%{{time_total}}\\n' {requests}");
    let times = run_script(machine, &format!("LC_ALL=C {script}")).ok().out;
    let seconds = times.lines().skip(WARM_UP).map(|line| line.parse::<f64>().unwrap());
    let mut spans = Vec::from_iter(seconds.map(Duration::from_secs_f64));
    assert_eq!(spans.len(), SAMPLES);
    Latency::of(&mut spans)
}
