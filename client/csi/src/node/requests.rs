//! Checks the arguments of the kubelet's calls. No error quotes a secret.

use std::collections::{BTreeMap, HashMap};
use std::path::{Component, Path, PathBuf};

use common::path::RemotePath;
use mount_command::table;
use tonic::Status;

use crate::state::{Access, MountSettings, StagedVolume, VolumeName};
use crate::v1::volume_capability::access_mode::Mode;
use crate::v1::{NodePublishVolumeRequest, NodeStageVolumeRequest};
use crate::volume::{KEY_SEED, Key, PATH, derive_key, mount_flags};

const KEY_ID: &str = "DBFS_ACCESS_KEY_ID";
const KEY_SECRET: &str = "DBFS_SECRET_ACCESS_KEY";
/// The limit on a volume id, a local path and each part of a key.
const TEXT_BYTES_MAX: usize = 4095;

/// A pod's use of a volume.
pub(super) struct Publication {
    pub(super) name: VolumeName,
    /// The directory in DBFS, if the call names it.
    pub(super) path: Option<String>,
    pub(super) staging_directory: PathBuf,
    pub(super) target: PathBuf,
    pub(super) access: Access,
    /// `ReadWriteOncePod`.
    pub(super) excludes_other_pods: bool,
}

pub(super) fn to_staged_volume(request: &NodeStageVolumeRequest) -> Result<StagedVolume, Status> {
    let id = check_text("the volume id", &request.volume_id)?;
    let directory = to_local_path("the staging path", &request.staging_target_path)?;
    let flags = mount_flags(request.volume_capability.as_ref())?;
    let path = find_remote_path(&request.volume_context)?.ok_or_else(|| {
        Status::invalid_argument("the volume names no directory: set volumeAttributes.path, as in /BUCKET/DIR")
    })?;
    let key = find_key(id, &request.secrets)?;
    Ok(StagedVolume {
        id: id.to_owned(),
        mount: MountSettings { path, directory, flags },
        key_id: key.id,
        key_secret: key.secret,
        targets: BTreeMap::new(),
        revision: 0,
    })
}

pub(super) fn to_publication(request: &NodePublishVolumeRequest) -> Result<Publication, Status> {
    let capability = request.volume_capability.as_ref();
    let is_read_only = mount_flags(capability)?.iter().any(|flag| flag == "--read-only") || request.readonly;
    let mode = capability.and_then(|capability| capability.access_mode.as_ref()).map(|access| access.mode());
    Ok(Publication {
        name: to_name(&request.volume_id)?,
        path: find_remote_path(&request.volume_context)?,
        staging_directory: to_local_path("the staging path", &request.staging_target_path)?,
        target: to_local_path("the target path", &request.target_path)?,
        access: if is_read_only { Access::ReadOnly } else { Access::ReadWrite },
        excludes_other_pods: mode == Some(Mode::SingleNodeSingleWriter),
    })
}

pub(super) fn to_name(id: &str) -> Result<VolumeName, Status> {
    check_text("the volume id", id).map(VolumeName::of)
}

/// Returns the path as the mount table spells it. A link in its last component is not followed.
pub(super) fn to_local_path(field: &str, text: &str) -> Result<PathBuf, Status> {
    let path = Path::new(check_text(field, text)?);
    let is_plain = path.is_absolute() && path.components().all(|part| part != Component::ParentDir);
    let Some((parent, name)) = path.parent().zip(path.file_name()).filter(|_| is_plain) else {
        return Err(Status::invalid_argument(format!("{field} {text:?} must be an absolute path without `..`")));
    };
    Ok(table::resolve(parent).as_deref().unwrap_or(parent).join(name))
}

pub(super) fn check_text<'a>(field: &str, text: &'a str) -> Result<&'a str, Status> {
    let problem = match text.len() {
        0 => "is missing".to_owned(),
        1..=TEXT_BYTES_MAX if text.contains(char::is_control) => "has a control character".to_owned(),
        1..=TEXT_BYTES_MAX => return Ok(text),
        _ => format!("is longer than {TEXT_BYTES_MAX} bytes"),
    };
    Err(Status::invalid_argument(format!("{field} {problem}")))
}

/// Refuses other attributes, because an ignored `readOnly` or `subPath` would give pods more than was meant. Those that
/// Kubernetes adds have a prefix that ends with `/`.
fn find_remote_path(attributes: &HashMap<String, String>) -> Result<Option<String>, Status> {
    if let Some(unknown) = attributes.keys().find(|name| *name != PATH && !name.contains('/')) {
        let message = format!("unknown volume attribute {unknown:?}: set only `{PATH}`, and the rest in mountOptions");
        return Err(Status::invalid_argument(message));
    }
    let Some(text) = attributes.get(PATH) else { return Ok(None) };
    let refuse = |reason: String| Status::invalid_argument(format!("volumeAttributes.path is not valid: {reason}"));
    if !text.starts_with('/') {
        return Err(refuse("it must begin with /, as in /BUCKET/DIR".to_owned()));
    }
    let path = text.parse::<RemotePath>().map_err(|error| refuse(error.to_string()))?;
    Ok(Some(path.to_string()))
}

fn find_key(volume_id: &str, secrets: &HashMap<String, String>) -> Result<Key, Status> {
    // A secret that was made from a file keeps its byte order mark and its line end.
    let value = |name: &str| secrets.get(name).map(|text| text.trim_start_matches('\u{feff}').trim());
    match (value(KEY_ID), value(KEY_SECRET), secrets.get(KEY_SEED)) {
        (Some(id), Some(secret), _) => {
            Ok(Key { id: check_text(KEY_ID, id)?.to_owned(), secret: check_text(KEY_SECRET, secret)?.to_owned() })
        }
        (None, None, Some(seed)) => Ok(derive_key(seed, volume_id)),
        _ => Err(Status::invalid_argument(format!(
            "the volume has no access key: nodeStageSecretRef must name a secret with {KEY_ID} and {KEY_SECRET}"
        ))),
    }
}
