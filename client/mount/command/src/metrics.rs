//! The metrics of a mount process.

use cli::context::Context;
use cli::output::failure::Failure;
use common::error::chain;
use common::shutdown::Shutdown;
use mount::Filesystem;
use proto::error::ErrorCode;
use server::metrics::{MetricTable, PrometheusError, ReadCounter, ReadGauge};
use server::probes;
use server::readiness::Readiness;
use server::seams::Seams;

server::metrics! {
    /// Mounts
    pub struct Metrics {
        /// Calls from the kernel.
        calls: ReadCounter = "dbfs_mount_calls_total",
        /// Calls that failed with `EIO` because the servers did not answer in time.
        timeouts: ReadCounter = "dbfs_mount_timeouts_total",
        /// Bytes that programs read, except from the kernel's cache.
        read_bytes: ReadCounter = "dbfs_mount_read_bytes_total",
        /// Bytes that programs wrote.
        written_bytes: ReadCounter = "dbfs_mount_written_bytes_total",
        /// Bytes of content that were sent to the servers.
        uploaded_bytes: ReadCounter = "dbfs_mount_uploaded_bytes_total",
        /// Uploads that left a failed cluster, and started again in another one.
        failovers: ReadCounter = "dbfs_mount_failovers_total",
        /// Patches that were stored.
        patches: ReadCounter = "dbfs_mount_patches_total",
        /// Patches that the supernodes could not hold, and that were uploaded as chunks instead.
        refused_patches: ReadCounter = "dbfs_mount_refused_patches_total",
        /// Stores of open files that were still growing.
        interim_stores: ReadCounter = "dbfs_mount_interim_stores_total",
        /// Stores that were combined with the changes of other clients.
        merges: ReadCounter = "dbfs_mount_merges_total",
        /// Files that were stored as conflict copies.
        conflicts: ReadCounter = "dbfs_mount_conflicts_total",
        /// Files that could not be stored, and went to the recovery directory.
        unsaved_files: ReadCounter = "dbfs_mount_unsaved_files_total",
        /// Unsent data in memory.
        memory_bytes: ReadGauge = "dbfs_mount_memory_bytes",
        /// Unsent data in the state directory.
        staging_bytes: ReadGauge = "dbfs_mount_staging_bytes",
        /// Disk space that the disk cache takes.
        cache_bytes: ReadGauge = "dbfs_mount_cache_bytes",
        /// The limit that `--cache-size` sets.
        cache_bytes_max: ReadGauge = "dbfs_mount_cache_limit_bytes",
        /// Files in the disk cache.
        cache_files: ReadGauge = "dbfs_mount_cache_files",
        /// Bytes that were read from the disk cache.
        cache_hit_bytes: ReadCounter = "dbfs_mount_cache_hit_bytes_total",
        /// Bytes that the disk cache lacked, and that were read from the servers.
        cache_miss_bytes: ReadCounter = "dbfs_mount_cache_miss_bytes_total",
        /// Damaged files in the disk cache, and operations on it that failed or timed out.
        cache_errors: ReadCounter = "dbfs_mount_cache_errors_total",
        /// Changes that the servers have not acknowledged yet.
        queued_changes: ReadGauge = "dbfs_mount_queued_changes",
        /// Queued changes of names that the servers refused, for example after the loss of a delegation.
        refused_changes: ReadCounter = "dbfs_mount_refused_changes_total",
        /// Delegations that the mount holds.
        delegations: ReadGauge = "dbfs_mount_delegations",
        /// Delegations that the supernodes have recalled.
        recalls: ReadCounter = "dbfs_mount_recalls_total",
        /// Delegations that expired, or were ended without a recall.
        lost_delegations: ReadCounter = "dbfs_mount_lost_delegations_total",
        /// Files and directories that the mount keeps in memory.
        inodes: ReadGauge = "dbfs_mount_inodes",
        /// Open files.
        open_files: ReadGauge = "dbfs_mount_open_files",
        /// 1 if all calls fail until the directory is mounted again, for example because the lease was lost.
        failed: ReadGauge = "dbfs_mount_failed",
    }
}

/// Serves the metrics and probes of the result at `address`, until the process exits.
pub async fn serve(context: &Context, address: Option<String>, node: String) -> Result<Seams, Failure> {
    let seams = Seams {
        clock: context.seams.clock.clone(),
        random: context.seams.random.clone(),
        network: context.seams.network.clone(),
        shutdown: context.shutdown.clone(),
        metrics: prometheus::Registry::new(),
        readiness: Readiness::default(),
        reload: context.reload.clone(),
        keys: None,
    };
    let config = probes::Config { listen: address.unwrap_or_default(), ..probes::Config::default() };
    let owner = probes::Owner { cluster: "mounts".to_owned(), node };
    probes::serve(&config, &owner, &Seams { shutdown: Shutdown::new(), ..seams.clone() })
        .await
        .map_err(|error| Failure::of(ErrorCode::Address, chain(&error)).hint("give --metrics a free host:port"))?;
    Ok(seams)
}

pub(super) fn register(registry: &prometheus::Registry, filesystem: Filesystem) -> Result<(), PrometheusError> {
    Metrics::read_with(registry, &[], move |metrics| {
        let now = filesystem.statistics();
        metrics.calls.set([], now.calls as f64);
        metrics.timeouts.set([], now.timeouts as f64);
        metrics.read_bytes.set([], now.read_bytes as f64);
        metrics.written_bytes.set([], now.written_bytes as f64);
        metrics.uploaded_bytes.set([], now.uploaded_bytes as f64);
        metrics.failovers.set([], now.failovers as f64);
        metrics.patches.set([], now.patches as f64);
        metrics.refused_patches.set([], now.refused_patches as f64);
        metrics.interim_stores.set([], now.interim_stores as f64);
        metrics.merges.set([], now.merges as f64);
        metrics.conflicts.set([], now.conflicts as f64);
        metrics.unsaved_files.set([], now.unsaved_files as f64);
        metrics.memory_bytes.set([], now.memory_bytes as f64);
        metrics.staging_bytes.set([], now.staging_bytes as f64);
        metrics.cache_bytes.set([], now.cache.bytes as f64);
        metrics.cache_bytes_max.set([], now.cache.bytes_max as f64);
        metrics.cache_files.set([], now.cache.files as f64);
        metrics.cache_hit_bytes.set([], now.cache.hit_bytes as f64);
        metrics.cache_miss_bytes.set([], now.cache.miss_bytes as f64);
        metrics.cache_errors.set([], now.cache.errors as f64);
        metrics.queued_changes.set([], now.queued_changes as f64);
        metrics.refused_changes.set([], now.refused_changes as f64);
        metrics.delegations.set([], now.delegations as f64);
        metrics.recalls.set([], now.recalls as f64);
        metrics.lost_delegations.set([], now.lost_delegations as f64);
        metrics.inodes.set([], now.inodes as f64);
        metrics.open_files.set([], now.open_files as f64);
        metrics.failed.set([], f64::from(u8::from(now.has_failed)));
    })
}
