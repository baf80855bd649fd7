//! The calls of the CSI node service. Each can be repeated, and cancelled at any wait.

use std::sync::Arc;
use std::time::Duration;

use common::time::Clock;
use mount::RECOVERY_DIRECTORY;
use mount_command::system::detach_all;
use parking_lot::Mutex;
use tonic::{Code, Request, Response, Status};

use super::host::{Host, cannot, exists};
use super::mounter::{Flush, MounterClient};
use super::requests::{check_text, to_local_path, to_name, to_publication, to_staged_volume};
use super::usage;
use crate::mounter::leftovers::count_unsaved_files;
use crate::state::{StateDirectory, VolumeName};
use crate::v1::node_service_capability::{Rpc, Type, rpc};
use crate::v1::{self, Reply};

const REPAIR_PERIOD: Duration = Duration::from_secs(1);
const CAPABILITIES: [rpc::Type; 4] = [
    rpc::Type::StageUnstageVolume,
    rpc::Type::GetVolumeStats,
    rpc::Type::VolumeCondition,
    rpc::Type::SingleNodeMultiWriter,
];

pub(crate) struct NodeService {
    node_name: String,
    /// Guards the records and the mounts at their targets.
    host: Mutex<Host>,
    mounter: MounterClient,
    clock: Clock,
}

impl NodeService {
    pub(crate) fn new(node_name: String, state: StateDirectory, clock: Clock) -> Self {
        let mounter = MounterClient { socket: state.socket(), clock: clock.clone() };
        Self { node_name, host: Mutex::new(Host { state }), mounter, clock }
    }

    pub(crate) async fn repair_periodically(self: Arc<Self>) {
        loop {
            let mounts = self.mounter.list().await.unwrap_or_default();
            if !mounts.is_empty()
                && let Err(status) = self.on_host(|host| host.repair(&mounts))
            {
                tracing::warn!(reason = status.message(), "cannot check the volumes");
            }
            self.clock.sleep(REPAIR_PERIOD).await;
        }
    }

    fn on_host<T>(&self, step: impl FnOnce(&Host) -> T) -> T {
        tokio::task::block_in_place(|| step(&self.host.lock()))
    }

    fn describe_unsaved_files(&self, name: &VolumeName) -> Option<String> {
        self.on_host(|host| {
            let state = host.state.mount_state(name);
            let directory = state.join(RECOVERY_DIRECTORY);
            (count_unsaved_files(&state) > 0)
                .then(|| format!("files that could not be stored are in {} on {}", directory.display(), self.node_name))
        })
    }
}

#[tonic::async_trait]
impl v1::node_server::Node for NodeService {
    async fn node_stage_volume(
        &self,
        request: Request<v1::NodeStageVolumeRequest>,
    ) -> Reply<v1::NodeStageVolumeResponse> {
        let volume = to_staged_volume(request.get_ref())?;
        let name = VolumeName::of(&volume.id);
        if !exists(&volume.mount.directory) {
            return Err(Status::failed_precondition("the staging path does not exist: check csi.kubeletDirectory"));
        }
        self.on_host(|host| host.stage(volume))?;
        match self.mounter.wait_until_mounted(&name).await {
            Ok(_) => Ok(Response::new(v1::NodeStageVolumeResponse {})),
            // After any other code, the kubelet assumes that there is nothing to unstage.
            Err(status) if status.code() != Code::Unavailable && self.on_host(|host| host.unstage(&name)).is_ok() => {
                // The mounter forgets the failure, so that the next call gets a new attempt.
                self.mounter.list().await.ok();
                Err(status)
            }
            Err(status) => Err(Status::unavailable(status.message())),
        }
    }

    async fn node_unstage_volume(
        &self,
        request: Request<v1::NodeUnstageVolumeRequest>,
    ) -> Reply<v1::NodeUnstageVolumeResponse> {
        let request = request.into_inner();
        let name = to_name(&request.volume_id)?;
        let directory = to_local_path("the staging path", &request.staging_target_path)?;
        self.on_host(|host| host.unstage(&name))?;
        self.mounter.wait_until_unmounted(&name).await?;
        // A mounter that was killed has left a dead mount.
        self.on_host(|_| detach_all(&directory)).map_err(|error| cannot("unmount", &directory, &error))?;
        if let Some(problem) = self.describe_unsaved_files(&name) {
            tracing::error!(volume = request.volume_id, "{problem}");
        }
        Ok(Response::new(v1::NodeUnstageVolumeResponse {}))
    }

    async fn node_publish_volume(
        &self,
        request: Request<v1::NodePublishVolumeRequest>,
    ) -> Reply<v1::NodePublishVolumeResponse> {
        let publication = to_publication(request.get_ref())?;
        // This also starts a mount that was stopped because no pod used it.
        self.on_host(|host| host.record_target(&publication))?;
        let mounted = self.mounter.wait_until_mounted(&publication.name).await;
        let device = mounted.map_err(|status| Status::unavailable(status.message()))?;
        self.on_host(|host| host.publish(&publication, &device))?;
        tracing::info!(volume = request.get_ref().volume_id, target = ?publication.target, "published");
        Ok(Response::new(v1::NodePublishVolumeResponse {}))
    }

    async fn node_unpublish_volume(
        &self,
        request: Request<v1::NodeUnpublishVolumeRequest>,
    ) -> Reply<v1::NodeUnpublishVolumeResponse> {
        let v1::NodeUnpublishVolumeRequest { volume_id: volume, target_path } = request.into_inner();
        let name = to_name(&volume)?;
        let target = to_local_path("the target path", &target_path)?;
        let has_other_pods = self.on_host(|host| host.unpublish(&name, &target))?;
        match self.mounter.flush(&name).await {
            Flush::Ended => tracing::info!(volume, ?target, "unpublished"),
            // Other pods could keep the mount busy forever. The last one delays the drain of the host.
            Flush::Progressing if !has_other_pods => {
                return Err(Status::unavailable("the mount is still storing the pod's changes"));
            }
            Flush::Progressing | Flush::Stalled => {
                tracing::warn!(volume, ?target, "unpublished; the mount stays until it has stored its changes");
            }
        }
        Ok(Response::new(v1::NodeUnpublishVolumeResponse {}))
    }

    async fn node_get_volume_stats(
        &self,
        request: Request<v1::NodeGetVolumeStatsRequest>,
    ) -> Reply<v1::NodeGetVolumeStatsResponse> {
        let request = request.into_inner();
        let name = to_name(&request.volume_id)?;
        let path = check_text("the volume path", &request.volume_path)?;
        let directory = to_local_path("the volume path", path).unwrap_or_default();
        if !self.on_host(|host| host.has_directory(&name, &directory))? {
            return Err(Status::not_found(format!("the volume is not mounted at {path}")));
        }
        let usage = match self.mounter.status(&name).await {
            Ok(status) if status.device.is_some() => usage::measure(directory, &self.clock).await,
            Ok(status) => Err(status.failure.map_or_else(|| "the volume is not mounted".to_owned(), |it| it.message)),
            Err(status) => Err(status.message().to_owned()),
        };
        let problem = usage.as_ref().err().cloned().or_else(|| self.describe_unsaved_files(&name));
        let condition = v1::VolumeCondition {
            abnormal: problem.is_some(),
            message: problem.unwrap_or_else(|| "the mount works".to_owned()),
        };
        let usage = usage.unwrap_or_default();
        Ok(Response::new(v1::NodeGetVolumeStatsResponse { usage, volume_condition: Some(condition) }))
    }

    async fn node_get_capabilities(
        &self,
        _: Request<v1::NodeGetCapabilitiesRequest>,
    ) -> Reply<v1::NodeGetCapabilitiesResponse> {
        let describe = |it: rpc::Type| v1::NodeServiceCapability { r#type: Some(Type::Rpc(Rpc { r#type: it.into() })) };
        Ok(Response::new(v1::NodeGetCapabilitiesResponse { capabilities: CAPABILITIES.map(describe).into() }))
    }

    async fn node_get_info(&self, _: Request<v1::NodeGetInfoRequest>) -> Reply<v1::NodeGetInfoResponse> {
        Ok(Response::new(v1::NodeGetInfoResponse { node_id: self.node_name.clone() }))
    }
}
