//! The fuzz target of the kubelet's arguments.

use dbfs_tests::fuzz::{Target, run};
use prost::Message;

use super::requests::to_staged_volume;
use crate::v1::volume_capability::access_mode::Mode;
use crate::v1::volume_capability::{AccessMode, AccessType, MountVolume};
use crate::v1::{NodeStageVolumeRequest, VolumeCapability};

/// No accepted path may look like a flag or name a profile.
fn stages(bytes: &[u8]) -> bool {
    let request = NodeStageVolumeRequest::decode(bytes).ok();
    let Some(volume) = request.and_then(|request| to_staged_volume(&request).ok()) else { return false };
    assert!(volume.mount.path.starts_with('/') && volume.mount.directory.is_absolute());
    assert!(!volume.key_id.is_empty() && !volume.key_secret.contains('\0'));
    true
}

#[test]
fn mutated_requests_are_refused_or_safe_to_mount() {
    let key = [("DBFS_ACCESS_KEY_ID", "id\r\n"), ("DBFS_SECRET_ACCESS_KEY", "secret")];
    let request = NodeStageVolumeRequest {
        volume_id: "data".to_owned(),
        staging_target_path: "/missing/stage".to_owned(),
        volume_capability: Some(VolumeCapability {
            access_type: Some(AccessType::Mount(MountVolume::default())),
            access_mode: Some(AccessMode { mode: Mode::MultiNodeMultiWriter.into() }),
        }),
        secrets: key.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        volume_context: [("path".to_owned(), "/lab/data".to_owned())].into(),
    };
    run(&[Target::parser("volume staging", [request.encode_to_vec()], stages)]);
}
