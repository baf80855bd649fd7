//! The link between a mount process and `dbfs csi mounter`, which has started it.
//!
//! The process writes a [`Heartbeat`] to stdout as a line of JSON. Each byte on its stdin asks it to store its pending
//! changes, and the end of stdin unmounts it. The mounter thus never calls into a file system that may not answer.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::time::Duration;

use cli::context::Context;
use common::task;
use mount::Filesystem;
use prometheus::Registry;
use prometheus::proto::{MetricFamily, MetricType};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

const HEARTBEAT_PERIOD: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Heartbeat {
    /// As in the mount table.
    pub device: String,
    /// How many of the requests on stdin have ended.
    pub flushes: u64,
    pub uploaded_bytes: u64,
    pub has_failed: bool,
    /// The value of each metric, by name.
    pub metrics: BTreeMap<String, f64>,
}

/// Serves the mounter until the process exits.
pub(super) fn start(context: &Context, filesystem: Filesystem, device: String, registry: Registry) {
    let mut flushes = flush_on_request(filesystem.clone(), count_requests(context));
    let clock = context.seams.clock.clone();
    task::spawn(async move {
        loop {
            let statistics = filesystem.statistics();
            let heartbeat = Heartbeat {
                device: device.clone(),
                flushes: *flushes.borrow_and_update(),
                uploaded_bytes: statistics.uploaded_bytes,
                has_failed: statistics.has_failed,
                metrics: registry.gather().iter().filter_map(to_sample).collect(),
            };
            let line = serde_json::to_string(&heartbeat).unwrap_or_default();
            tokio::task::spawn_blocking(move || writeln!(std::io::stdout(), "{line}")).await.ok();
            if let Some(Err(_)) = clock.timeout(HEARTBEAT_PERIOD, flushes.changed()).await {
                return;
            }
        }
    });
}

fn count_requests(context: &Context) -> watch::Receiver<u64> {
    let (sender, requests) = watch::channel(0);
    let shutdown = context.shutdown.clone();
    std::thread::spawn(move || {
        while std::io::stdin().read_exact(&mut [0]).is_ok() {
            sender.send_modify(|count| *count += 1);
        }
        shutdown.trigger();
    });
    requests
}

fn flush_on_request(filesystem: Filesystem, mut requests: watch::Receiver<u64>) -> watch::Receiver<u64> {
    let (sender, flushes) = watch::channel(0);
    task::spawn(async move {
        while requests.changed().await.is_ok() {
            let count = *requests.borrow_and_update();
            // A change that the servers refuse is logged, and goes to the recovery directory.
            filesystem.store_closed_files().await.ok();
            sender.send_replace(count);
        }
    });
    flushes
}

fn to_sample(family: &MetricFamily) -> Option<(String, f64)> {
    let series = family.get_metric().first()?;
    let is_counter = family.get_field_type() == MetricType::COUNTER;
    let value = if is_counter { series.get_counter().get_value() } else { series.get_gauge().get_value() };
    Some((family.name().to_owned(), value))
}
