//! Measures a volume for the kubelet's metrics `kubelet_volume_stats_*`.

use std::path::PathBuf;
use std::time::Duration;

use common::time::Clock;

use crate::v1::VolumeUsage;
use crate::v1::volume_usage::Unit;

const MEASURE_WAIT: Duration = Duration::from_secs(10);

/// The error describes the condition of the volume.
pub(super) async fn measure(directory: PathBuf, clock: &Clock) -> Result<Vec<VolumeUsage>, String> {
    let call = tokio::task::spawn_blocking(move || rustix::fs::statvfs(&directory));
    let answer = clock.timeout(MEASURE_WAIT, call).await.and_then(Result::ok);
    let space = answer.ok_or("the mount or its servers do not answer")?;
    let space = space.map_err(|error| format!("the mount fails: {error}"))?;
    let bytes = |blocks: u64| blocks.saturating_mul(space.f_frsize);
    Ok(vec![
        to_usage(Unit::Bytes, bytes(space.f_blocks), bytes(space.f_bavail)),
        to_usage(Unit::Inodes, space.f_files, space.f_ffree),
    ])
}

fn to_usage(unit: Unit, total: u64, available: u64) -> VolumeUsage {
    let signed = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    let used = signed(total.saturating_sub(available));
    VolumeUsage { unit: unit.into(), total: signed(total), available: signed(available), used }
}
