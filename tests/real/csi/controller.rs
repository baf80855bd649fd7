//! The controller, called over its socket as the provisioner and the resizer call it.

use std::process::{Command, Stdio};

use ::csi::v1;
use ::csi::v1::controller_client::ControllerClient;
use ::csi::v1::volume_capability::access_mode::Mode;
use ::csi::v1::volume_capability::{AccessMode, AccessType, MountVolume};
use ::csi::volume::derive_key;
use client::access::KeyCredentials;
use client::names::{NewUser, Role};
use dbfs_tests::{Foreground, Installation, Ran, Shape, eventually, signal};
use proto::mounts::v1 as mounts;
use proto::objects::v1 as objects;
use serde_json::{Value, json};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::clients;

const SHAPE: Shape = Shape { supernodes: 1, clusters: 1, nodes: 3 };
const SEED: &str = "the seed of these tests";
const FILE_BYTES: i64 = 10_000;

struct Driver {
    process: Foreground,
    channel: Channel,
    installation: Installation,
}

/// `dbfs csi` with the controller's environment.
fn csi_command(installation: &Installation) -> Command {
    let mut command = installation.command();
    command
        .arg("csi")
        .env("DBFS_USER", "admin")
        .env("DBFS_PASSWORD", installation.admin_password())
        .env("DBFS_CSI_PASSWORD", "the controller's password")
        .env("DBFS_CSI_KEY_SEED", SEED);
    command
}

fn claim(name: &str, required_bytes: i64, parameters: &[(&str, &str)]) -> v1::CreateVolumeRequest {
    v1::CreateVolumeRequest {
        name: name.to_owned(),
        capacity_range: Some(v1::CapacityRange { required_bytes, limit_bytes: 0 }),
        volume_capabilities: vec![v1::VolumeCapability {
            access_type: Some(AccessType::Mount(MountVolume::default())),
            access_mode: Some(AccessMode { mode: Mode::MultiNodeMultiWriter.into() }),
        }],
        parameters: parameters.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect(),
        ..v1::CreateVolumeRequest::default()
    }
}

impl Driver {
    async fn start(installation: Installation) -> Self {
        std::fs::write(installation.scratch().join("file"), [7; FILE_BYTES as usize]).unwrap();
        let socket = installation.scratch().join("csi.sock");
        let mut command = csi_command(&installation);
        command.args(["controller", "--socket"]).arg(&socket).stdout(Stdio::null()).stderr(Stdio::null());
        let process = Foreground(command.spawn().unwrap());
        let channel = eventually("the controller listens", async || ::csi::socket::connect(&socket).await).await;
        Self { process, channel, installation }
    }

    /// Repeats `call` while the controller is unavailable.
    async fn call<T>(
        &self,
        call: impl AsyncFn(ControllerClient<Channel>) -> Result<tonic::Response<T>, Status>,
    ) -> Result<T, Status> {
        let attempt = async || match call(ControllerClient::new(self.channel.clone())).await {
            Err(status) if status.code() == Code::Unavailable => Err(status),
            result => Ok(result.map(tonic::Response::into_inner)),
        };
        eventually("the controller is available", attempt).await
    }

    async fn create(&self, claim: v1::CreateVolumeRequest) -> Result<v1::Volume, Status> {
        Ok(self.call(async |mut it| it.create_volume(claim.clone()).await).await?.volume.unwrap())
    }

    async fn create_plain(&self, name: &str) -> String {
        self.create(claim(name, 10 * FILE_BYTES, &[])).await.unwrap().volume_id
    }

    async fn expand(&self, id: &str, required_bytes: i64) -> Result<i64, Status> {
        let capacity_range = Some(v1::CapacityRange { required_bytes, limit_bytes: 0 });
        let request = v1::ControllerExpandVolumeRequest { volume_id: id.to_owned(), capacity_range };
        Ok(self.call(async |mut it| it.controller_expand_volume(request.clone()).await).await?.capacity_bytes)
    }

    async fn delete(&self, id: &str) -> Result<(), Status> {
        let request = v1::DeleteVolumeRequest { volume_id: id.to_owned() };
        self.call(async |mut it| it.delete_volume(request.clone()).await).await.map(drop)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.installation.command();
        command.arg("--yes").args(line.split(' ')).current_dir(self.installation.scratch());
        command.env("DBFS_NEW_PASSWORD", "another password");
        command
    }

    #[track_caller]
    fn administer(&self, line: &str) -> String {
        Ran::of(&mut self.command(line)).ok().out
    }

    /// Runs a command with the key that a node would derive. `ID` stands for the volume.
    fn run_with_key(&self, seed: &str, id: &str, line: &str) -> Ran {
        let key = derive_key(seed, id);
        let mut command = self.command(&line.replace("ID", id));
        Ran::of(command.env("DBFS_ACCESS_KEY_ID", key.id).env("DBFS_SECRET_ACCESS_KEY", key.secret))
    }

    fn restore_keys(&self, seed: &str, arguments: &[&str]) -> Value {
        let mut command = csi_command(&self.installation);
        command.args(["restore-keys", "--json", "--yes"]).args(arguments).env("DBFS_CSI_KEY_SEED", seed);
        Ran::of(&mut command).ok().json()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_are_created_expanded_and_deleted_without_harm_to_other_data() {
    let driver = Driver::start(Installation::start(SHAPE)).await;
    bad_requests_are_refused(&driver).await;
    quota_limits_a_volume_and_only_grows(&driver).await;
    key_reaches_only_the_files_of_its_volume(&driver).await;
    interrupted_operations_continue(&driver).await;
    protected_volume_stays_usable(&driver).await;
    other_buckets_are_never_changed(&driver).await;
    keys_are_restored_on_request(&driver).await;
    more_volumes_exist_than_one_user_may_own(&driver).await;
    for listing in ["user list", "bucket list"] {
        let remaining = driver.administer(listing);
        assert!(remaining.contains("admin") && !remaining.contains("pvc-"), "{remaining}");
    }
}

async fn bad_requests_are_refused(driver: &Driver) {
    let volume_content_source = Some(v1::VolumeContentSource {});
    for (claim, reason) in [
        (v1::CreateVolumeRequest { volume_content_source, ..claim("pvc-bad", 1, &[]) }, "dataSource"),
        (claim("pvc-bad", 1, &[("colour", "red")]), "colour"),
        (claim("pvc-bad", 1, &[("tier", "missing")]), "missing"),
        (claim("pvc-bad", 1, &[("erasure", "4+2")]), "4+2"),
    ] {
        let status = driver.create(claim).await.unwrap_err();
        assert!(status.message().contains(reason), "{status}");
    }
    let mut node = v1::node_client::NodeClient::new(driver.channel.clone());
    assert_eq!(node.node_get_info(v1::NodeGetInfoRequest {}).await.unwrap_err().code(), Code::Unimplemented);
}

async fn quota_limits_a_volume_and_only_grows(driver: &Driver) {
    let first = claim("pvc-quota", FILE_BYTES, &[("copies", "3"), ("trash", "1d")]);
    let volume = driver.create(first.clone()).await.unwrap();
    let id = &volume.volume_id;
    assert_eq!(volume.volume_context, [("path".to_owned(), format!("/{id}"))].into());
    assert_eq!(driver.create(first.clone()).await.unwrap(), volume);
    for other in [claim("pvc-quota", FILE_BYTES + 1, &[]), claim("pvc-quota", FILE_BYTES, &[("copies", "2")])] {
        assert_eq!(driver.create(other).await.unwrap_err().code(), Code::AlreadyExists);
    }
    driver.run_with_key(SEED, id, "upload file /ID/a").ok();
    assert!(driver.run_with_key(SEED, id, "upload file /ID/b").err.contains("E_QUOTA"));

    assert_eq!(driver.expand(id, 2 * FILE_BYTES).await.unwrap(), 2 * FILE_BYTES);
    assert_eq!(driver.expand(id, FILE_BYTES).await.unwrap(), 2 * FILE_BYTES);
    assert_eq!(driver.create(first).await.unwrap().capacity_bytes, 2 * FILE_BYTES);
    driver.run_with_key(SEED, id, "upload file /ID/b").ok();

    // `df` shows the quota, and counts the trash as free.
    driver.run_with_key(SEED, id, "delete /ID/a").ok();
    let client = clients::connect(&driver.installation).await;
    let key = derive_key(SEED, id);
    client.login_with_key(KeyCredentials::new(key.id, key.secret)).await.unwrap();
    let lookup = mounts::LookupRequest { path: format!("/{id}"), in_place: true, ..Default::default() };
    let root = client.mounts().lookup(lookup).await.unwrap().node.unwrap().inode.unwrap();
    let space = client.mounts().space(root.number).await.unwrap();
    assert_eq!([space.total_bytes, space.free_bytes].map(u64::cast_signed), [2 * FILE_BYTES, FILE_BYTES]);
    driver.delete(id).await.unwrap();
}

async fn key_reaches_only_the_files_of_its_volume(driver: &Driver) {
    let id = &driver.create_plain("pvc-key").await;
    let other = &driver.create_plain("pvc-other").await;
    for line in [
        &format!("list /{other}"),
        "upload file /admin/a",
        "bucket create more",
        "bucket set ID --quota none",
        "bucket set ID --versioning on",
        "bucket delete ID",
        "key create",
    ] {
        let ran = driver.run_with_key(SEED, id, line);
        assert!(matches!(ran.code, 3 | 4), "{line}: {ran:?}");
    }
    driver.run_with_key(SEED, id, "list /ID").ok();
    for id in [id, id, other] {
        driver.delete(id).await.unwrap();
    }
    assert!(driver.run_with_key(SEED, id, "list /ID").err.contains("E_LOGIN"));
}

/// Builds the state that a crash after each step would leave.
async fn interrupted_operations_continue(driver: &Driver) {
    let id = &driver.create_plain("pvc-crash").await;
    driver.administer(&format!("bucket delete {id}"));
    driver.delete(id).await.unwrap();
    for step in ["bucket list", "bucket set ID --quota 100000", "bucket delete ID"] {
        driver.administer(&format!("user add {id}"));
        driver.administer(&step.replace("ID", id));
        assert_eq!(&driver.create_plain("pvc-crash").await, id);
        assert_eq!(driver.expand(id, 1).await.unwrap(), 10 * FILE_BYTES);
        driver.run_with_key(SEED, id, "upload file /ID/a/b").ok();
        driver.delete(id).await.unwrap();
    }
}

async fn protected_volume_stays_usable(driver: &Driver) {
    let id = &driver.create_plain("pvc-protected").await;
    driver.administer(&format!("bucket set {id} --object-lock"));
    for name in ["a", "a", "held"] {
        driver.administer(&format!("upload file /{id}/{name}"));
    }
    let assert_refused = async |reason: &str| {
        let status = driver.delete(id).await.unwrap_err();
        assert!(status.code() == Code::FailedPrecondition && status.message().contains(reason), "{status}");
        driver.run_with_key(SEED, id, "cat /ID/a").ok();
    };
    let admin = clients::connect(&driver.installation).await;

    admin.snapshots().create(id, Some("kept"), None).await.unwrap();
    assert_refused("snapshots").await;
    admin.snapshots().delete(id, "kept").await.unwrap();

    let set_hold = |on| {
        let action = Some(objects::change::Action::SetLegalHold(on));
        admin.objects().change(objects::Change { bucket: id.clone(), key: "held".into(), action, ..Default::default() })
    };
    set_hold(true).await.unwrap();
    assert_refused("legal hold").await;
    set_hold(false).await.unwrap();

    let register = |step: mounts::Step| {
        let mount = mounts::MountDescription { path: format!("/{id}"), host: "host1".into(), ..Default::default() };
        admin.mounts().register(mounts::RegisterRequest {
            mount_id: 1,
            step: step.into(),
            mount: Some(mount),
            ..Default::default()
        })
    };
    register(mounts::Step::Begin).await.unwrap();
    assert_refused("mounted at host1").await;
    register(mounts::Step::End).await.unwrap();
    driver.delete(id).await.unwrap();
}

async fn other_buckets_are_never_changed(driver: &Driver) {
    let transferred = &driver.create_plain("transferred").await;
    driver.administer(&format!("bucket set {transferred} --owner admin"));
    assert_eq!(driver.create(claim("transferred", 1, &[])).await.unwrap_err().code(), Code::AlreadyExists);
    driver.administer("user add ada");
    for bucket in ["admin", "ada", transferred] {
        driver.administer(&format!("upload file /{bucket}/kept"));
        assert_eq!(driver.expand(bucket, 1 << 30).await.unwrap_err().code(), Code::NotFound);
        driver.delete(bucket).await.unwrap();
        driver.administer(&format!("stat /{bucket}/kept"));
    }
}

async fn keys_are_restored_on_request(driver: &Driver) {
    let id = &driver.create_plain("pvc-keys").await;
    let new_seed = "the seed after a loss";
    let working = || [SEED, new_seed].map(|seed| driver.run_with_key(seed, id, "list /ID").code == 0);
    driver.administer(&format!("key revoke {}", derive_key(SEED, id).id));
    assert_eq!(working(), [false, false]);
    driver.restore_keys(SEED, &[id]);
    let planned = driver.restore_keys(new_seed, &["--revoke-old", "-n"]);
    assert_eq!(planned, json!({ "volumes": 1, "created": 1, "revoked": 1, "dry_run": true }));
    assert_eq!(working(), [true, false]);
    driver.restore_keys(new_seed, &[]);
    assert_eq!(working(), [true, true]);
    driver.restore_keys(new_seed, &["--revoke-old"]);
    assert_eq!(working(), [false, true]);
    driver.delete(id).await.unwrap();
}

async fn more_volumes_exist_than_one_user_may_own(driver: &Driver) {
    let limit = proto::rights::BUCKETS_PER_USER_MAX.max(proto::rights::KEYS_PER_USER_MAX);
    let creations = (0..=limit).map(async |number| driver.create_plain(&format!("pvc-{number}")).await);
    let ids = futures::future::join_all(creations).await;
    driver.run_with_key(SEED, ids.last().unwrap(), "upload file /ID/a").ok();
    futures::future::try_join_all(ids.iter().map(|id| driver.delete(id))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn controller_starts_before_the_servers_and_outlives_its_token_and_the_admin_password() {
    let mut installation = Installation::start(SHAPE);
    // This login is issued before tokens become short-lived.
    let operator = clients::connect(&installation).await;
    let user = NewUser { name: "operator".into(), password: "a password".into(), role: Role::Admin, quota: None };
    operator.users().add(user).await.unwrap();
    operator.login("operator", "a password").await.unwrap();
    installation.process("supernode-1").kill();
    let mut driver = Driver::start(installation).await;
    let mut identity = v1::identity_client::IdentityClient::new(driver.channel.clone());
    assert_eq!(identity.get_plugin_info(v1::GetPluginInfoRequest {}).await.unwrap().get_ref().name, "csi.dbfs");

    driver.installation.restart("supernode-1", &[("DBFS__SUPERNODE__TIMINGS__TOKEN_LIFETIME", "5s")]);
    let id = driver.create_plain("pvc-early").await;
    operator.users().set_password(Some("admin"), "another password").await.unwrap();
    operator.users().logout(Some("csi-controller")).await.unwrap();
    driver.delete(&id).await.unwrap();

    signal(driver.process.0.id(), "TERM");
    assert!(eventually("the controller exits", async || driver.process.0.try_wait().unwrap()).await.success());
    assert!(!driver.installation.scratch().join("csi.sock").exists());
}
