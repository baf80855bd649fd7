//! A stand-in for the kubelet. Like containers, the plugin and the mounter each get their own mount namespace, which
//! shares the kubelet's directory with the test.

use std::collections::HashMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use csi::v1::node_client::NodeClient;
use csi::v1::volume_capability::access_mode::Mode;
use csi::v1::volume_capability::{AccessMode, AccessType, MountVolume};
use csi::v1::{self, NodePublishVolumeRequest, NodeStageVolumeRequest};
use dbfs_tests::{Foreground, Installation, Ran, http_get, is_ready, own_ports, started_by, until};
use tonic::Status;
use tonic::transport::Channel;

use crate::mount::driver::block_on;
use crate::mount::kernel::{run, shell, start};

/// `/run` belongs to the test's own mount namespace, so no clean-up can reach a volume.
const ROOT: &str = "/run/kubelet";
pub(super) const STATE: &str = "/run/state";
const SOCKET: &str = "/run/csi.sock";

pub(super) struct Kubelet {
    pub(super) plugin: Option<Foreground>,
    pub(super) mounter: Option<Foreground>,
    pub(super) installation: Installation,
    metrics: String,
}

impl Kubelet {
    /// Returns `None` outside of the test's own namespaces.
    pub(super) fn start() -> Option<Self> {
        let installation = start("pgrep")?;
        run(&installation, &format!("mkdir {ROOT} {STATE}; mount -t tmpfs --make-shared kubelet {ROOT}"));
        run(&installation, &format!("mount -t tmpfs -o size=8m state {STATE}"));
        let metrics = format!("127.0.0.1:{}", own_ports(1));
        let mut kubelet = Self { plugin: None, mounter: None, installation, metrics };
        kubelet.start_mounter();
        kubelet.start_plugin();
        Some(kubelet)
    }

    pub(super) fn start_plugin(&mut self) {
        self.plugin = Some(spawn(self.installation.command().args(["csi", "node", "--socket", SOCKET])));
        until("the plugin", || block_on(csi::socket::connect(SOCKET.as_ref())).is_ok());
    }

    pub(super) fn start_mounter(&mut self) {
        let mut command = self.installation.command();
        command.args(["csi", "mounter", "--metrics", &self.metrics]);
        command.env("DBFS_ENDPOINTS", &self.installation.processes[0].control);
        self.mounter = Some(spawn(command.env("DBFS_CA", self.installation.data().join("ca/ca.pem"))));
        until("the mounter", || is_ready(&self.metrics));
    }

    /// Creates the bucket `name` and a key for it. `options` are its mount options.
    pub(super) fn create_volume(&self, name: &str, options: &[&str]) -> NodeStageVolumeRequest {
        self.run(&format!("mkdir stage-{name}; dbfs bucket create {name} --quota 64MiB"));
        let key = self.run(&format!("dbfs key create --path /{name}"));
        let secrets = key.lines().filter_map(|line| line.split_once('='));
        let mount_flags = options.iter().map(|option| (*option).to_owned()).collect();
        NodeStageVolumeRequest {
            volume_id: name.to_owned(),
            staging_target_path: format!("{ROOT}/stage-{name}"),
            volume_capability: Some(v1::VolumeCapability {
                access_type: Some(AccessType::Mount(MountVolume { mount_flags, ..MountVolume::default() })),
                access_mode: Some(AccessMode { mode: Mode::SingleNodeMultiWriter.into() }),
            }),
            secrets: secrets.map(|(name, value)| (name.to_owned(), format!("{value}\r\n"))).collect(),
            volume_context: HashMap::from([("path".to_owned(), format!("/{name}"))]),
        }
    }

    /// Creates and stages a volume, and publishes it at `pod`.
    pub(super) fn start_pod(&self, name: &str, options: &[&str], pod: &str) -> NodeStageVolumeRequest {
        let volume = self.create_volume(name, options);
        stage(&volume).unwrap();
        publish(to_pod(&volume, pod)).unwrap();
        volume
    }

    /// Runs `script` in the kubelet's directory, where each pod is a directory.
    #[track_caller]
    pub(super) fn run(&self, script: &str) -> String {
        run(&self.installation, &format!("cd {ROOT}; {script}"))
    }

    /// Like [`Kubelet::run`], but returns the error output if the script fails.
    pub(super) fn error_of(&self, script: &str) -> Option<String> {
        let ran = Ran::of(&mut self.shell(script));
        (ran.code != 0).then_some(ran.err)
    }

    pub(super) fn shell(&self, script: &str) -> Command {
        shell(&self.installation, &format!("cd {ROOT}; {script}"))
    }

    /// The process of the only mounted volume.
    pub(super) fn mount_process(&self) -> u32 {
        self.run(&format!("pgrep --parent {}", self.mounter.as_ref().unwrap().0.id())).trim().parse().unwrap()
    }

    #[track_caller]
    pub(super) fn wait_for_metric(&self, series: &str, value: u32) {
        until(&format!("{series} to be {value}"), || {
            let text = http_get(&self.metrics, "/metrics").unwrap();
            text.lines().any(|line| line.starts_with(series) && line.ends_with(&format!(" {value}")))
        });
    }

    /// Waits until no mount, record or state directory is left.
    #[track_caller]
    pub(super) fn wait_until_clean(&self) {
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
        assert!(!mounts.contains(&format!("{ROOT}/")), "{mounts}");
        until("an empty state directory", || {
            ["staged", "volumes"].iter().all(|name| std::fs::read_dir(format!("{STATE}/{name}")).unwrap().count() == 0)
        });
    }
}

fn spawn(command: &mut Command) -> Foreground {
    command.args(["--node-name", "worker-7", "--state-dir", STATE]);
    let mut contained = started_by("exec setpriv --pdeathsig KILL unshare --mount --propagation unchanged", command);
    Foreground(contained.stdout(Stdio::inherit()).stderr(Stdio::inherit()).spawn().unwrap())
}

fn connect() -> NodeClient<Channel> {
    NodeClient::new(block_on(csi::socket::connect(SOCKET.as_ref())).unwrap())
}

pub(super) fn path_of(pod: &str) -> PathBuf {
    PathBuf::from(ROOT).join(pod)
}

/// The pod `reader` asks for read-only access.
pub(super) fn to_pod(volume: &NodeStageVolumeRequest, pod: &str) -> NodePublishVolumeRequest {
    NodePublishVolumeRequest {
        volume_id: volume.volume_id.clone(),
        staging_target_path: volume.staging_target_path.clone(),
        target_path: format!("{ROOT}/{pod}"),
        volume_capability: volume.volume_capability.clone(),
        volume_context: volume.volume_context.clone(),
        readonly: pod == "reader",
    }
}

pub(super) fn stage(volume: &NodeStageVolumeRequest) -> Result<(), Status> {
    block_on(connect().node_stage_volume(volume.clone())).map(drop)
}

pub(super) fn publish(request: NodePublishVolumeRequest) -> Result<(), Status> {
    block_on(connect().node_publish_volume(request)).map(drop)
}

pub(super) fn unpublish(volume: &NodeStageVolumeRequest, pod: &str) -> Result<(), Status> {
    let NodePublishVolumeRequest { volume_id, target_path, .. } = to_pod(volume, pod);
    block_on(connect().node_unpublish_volume(v1::NodeUnpublishVolumeRequest { volume_id, target_path })).map(drop)
}

pub(super) fn unstage(volume: &NodeStageVolumeRequest) -> Result<(), Status> {
    let NodeStageVolumeRequest { volume_id, staging_target_path, .. } = volume.clone();
    block_on(connect().node_unstage_volume(v1::NodeUnstageVolumeRequest { volume_id, staging_target_path })).map(drop)
}

pub(super) fn statistics(volume: &NodeStageVolumeRequest, pod: &str) -> v1::NodeGetVolumeStatsResponse {
    let NodePublishVolumeRequest { volume_id, target_path: volume_path, .. } = to_pod(volume, pod);
    let request = v1::NodeGetVolumeStatsRequest { volume_id, volume_path };
    block_on(connect().node_get_volume_stats(request)).unwrap().into_inner()
}
