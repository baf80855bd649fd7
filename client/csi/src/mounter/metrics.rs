//! The metrics of the mounter, and those of its mount processes.

use std::collections::BTreeMap;
use std::sync::Arc;

use mount_command::supervised::Heartbeat;
use prometheus::core::Desc;
use prometheus::proto::MetricFamily;
use prometheus::{IntCounter, IntGauge, Registry};
use server::metrics::{Collector, Description, Metric, MetricTable, PrometheusError, ReadCounter, Reading};
use tokio::sync::watch;

server::metrics! {
    /// Kubernetes volumes. The mounter also serves the metrics of each mount, with the label `volume`
    pub struct Metrics {
        /// Volumes that are staged on this host, or still store their last changes.
        volumes: IntGauge = "dbfs_csi_volumes",
        /// Staged volumes whose mount process has ended, and has not been replaced yet.
        failed_volumes: IntGauge = "dbfs_csi_failed_volumes",
        /// Files in the recovery directories of this host, also of unstaged volumes; at most 1,000 per volume.
        unsaved_files: IntGauge = "dbfs_csi_unsaved_files",
        /// Mounts that died or failed. The containers that used them need a restart.
        restarts: IntCounter = "dbfs_csi_mount_restarts_total",
    }
}

/// The latest heartbeat of each mount, by volume id.
pub(super) type Heartbeats = BTreeMap<String, Arc<Heartbeat>>;

pub(super) fn register(registry: &Registry, mounts: &watch::Receiver<Heartbeats>) -> Result<Metrics, PrometheusError> {
    for row in mount_command::metrics::Metrics::ROWS {
        let create = if row.kind == ReadCounter::KIND { PerVolume::<true>::create } else { PerVolume::<false>::create };
        registry.register(create(row, mounts.clone())?)?;
    }
    let metrics = Metrics::create(&[])?;
    metrics.register(registry)?;
    Ok(metrics)
}

/// One metric of all mounts.
struct PerVolume<const GROWS: bool> {
    name: &'static str,
    reading: Reading<GROWS>,
    /// The lock serializes scrapes, which share `reading`.
    mounts: parking_lot::Mutex<watch::Receiver<Heartbeats>>,
}

impl<const GROWS: bool> PerVolume<GROWS> {
    fn create(row: &Description, mounts: watch::Receiver<Heartbeats>) -> Result<Box<dyn Collector>, PrometheusError> {
        let reading = Reading::create(&Description { labels: &["volume"], ..*row }, &[])?;
        Ok(Box::new(Self { name: row.name, reading, mounts: mounts.into() }))
    }
}

impl<const GROWS: bool> Collector for PerVolume<GROWS> {
    fn desc(&self) -> Vec<&Desc> {
        self.reading.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mounts = self.mounts.lock();
        for (volume, heartbeat) in mounts.borrow().iter() {
            if let Some(value) = heartbeat.metrics.get(self.name) {
                self.reading.set([volume.as_str()], *value);
            }
        }
        self.reading.collect()
    }
}
