//! One row or more for each request that takes a key. Later requests change or remove the objects of earlier ones.

use common::error::Kind;
use common::time::Clock;
use common::tls::Authority;
use dbfs_tests::eventually;
use proto::access::v1 as access;
use proto::buckets::v1 as buckets;
use proto::kv::v1 as kv;
use proto::machines::v1 as machines;
use proto::mounts::v1 as mounts;
use proto::names::v1 as names;
use proto::objects::v1 as objects;
use proto::replication::v1 as replication;
use proto::rights::Rights;
use proto::tier::v1 as tier;
use proto::trash::v1 as trash;
use proto::webhooks::v1 as webhooks;

use super::table::{Needs, PASSWORD, Table};
use crate::machines::{invitation, new_key, upload_of};

/// Builds a message from values that convert to its fields. The other fields have their defaults.
macro_rules! message {
    ($package:ident::$name:ident { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        let mut message = $package::$name::default();
        $(
            $(let $field = $value;)?
            message.$field = $field.into();
        )*
        message
    }};
}

pub async fn send_all(table: &mut Table) {
    // These come first, because they would connect to the simulated clusters.
    table.row_with(proto::backup::v1::ConfirmRecoveryRequest { paged: true }, Needs::Login, |reply| reply).await;
    table.row(proto::loss::v1::WriteOffRequest::default()).await;
    table.add_cluster("alpha", 1).await;
    change_clusters(table).await;
    change_users(table).await;
    change_buckets(table).await;
    change_files(table).await;
    empty_trash(table).await;
    open_uploads(table).await;
    change_credentials(table).await;
    change_mounts(table).await;
    change_stores(table).await;
    change_machines(table).await;
}

async fn change_machines(table: &mut Table) {
    let authority = Authority::open(table.installation.root.path()).unwrap();
    table.row(upload_of(&authority)).await;
    let ca_pin = table.row(invitation(b"secret", names::ServerKind::Node)).await.ca_pin;
    let mut join =
        message!(machines::JoinMachineRequest { ca_pin, secret: "secret", name: "host", address: "host.test" });
    join.key = new_key();
    join.wall_millis = Clock::real().wall().as_millis();
    table.as_root(join).await;
    table.row(machines::ChangeSettingRequest { key: "log.filter".into(), value: Some("debug".into()) }).await;
    table.as_root(invitation(b"other", names::ServerKind::Node)).await;
    let id = proto::machines::invitation_id(blake3::hash(b"other").as_bytes());
    table.row(machines::WithdrawInvitationRequest { id }).await;
    let roles = vec![names::ServerKind::Node.into(), names::ServerKind::Gateway.into()];
    table.row(machines::SetMachineRequest { name: "host".into(), roles, ..Default::default() }).await;
    table.row(message!(machines::RemoveMachineRequest { name: "host" })).await;
}

async fn change_clusters(table: &mut Table) {
    table.add_cluster("beta", 2).await;
    table.row(message!(names::SetRepairRequest { cluster: "beta", paused: true })).await;
    let order = message!(names::OrderNodeRequest { cluster: "beta", node_id: 1_u64, verb: names::NodeVerb::Lead });
    assert_eq!(table.row(order).await.plan, "plan 1");
    table.row(message!(replication::LinkClustersRequest { first: "alpha", second: "beta" })).await;
    table.row(message!(replication::SetClusterSiteRequest { cluster: "beta", site: "lyon" })).await;
    table.row(message!(replication::LimitReplicationRequest { bytes_per_second_max: 1 << 30 })).await;
    table.as_root(replication::LimitReplicationRequest::default()).await;
    assert_eq!(table.row(message!(replication::DrainClusterRequest { name: "beta" })).await.draining, ["beta"]);
    eventually("the drain", async || !table.as_root(replication::GetReplicationRequest {}).await.scanning).await;
    table.row(message!(names::RetireClusterRequest { name: "beta" })).await;
}

async fn change_users(table: &mut Table) {
    assert_eq!(table.row(message!(names::CreateUserRequest { name: "ada", password: PASSWORD })).await.name, "ada");
    table.row(message!(names::SetPasswordRequest { user: "ada", password: PASSWORD })).await;
    table.row(message!(names::SetRoleRequest { user: "ada", role: names::UserRole::Admin })).await;
    table.row(message!(names::SetQuotaRequest { user: "ada", quota_bytes: 7 })).await;
    table.row(message!(names::LogoutRequest { user: "ada" })).await;
    assert!(table.row(message!(access::SetUserDefaultsRequest { quota_bytes: 1 << 30 })).await.changed);
    table.as_root(message!(names::CreateUserRequest { name: "sso", password_hash: "sso:https://old 1" })).await;
    let identity = message!(access::Identity { user: "sso", issuer: "https://new", claim: "sub", subject: "1" });
    assert!(table.row(message!(access::RelinkUserRequest { identity })).await.changed);
    table.row(message!(access::CreateGroupRequest { name: "team" })).await;
    assert!(table.row(message!(access::ChangeMembersRequest { group: "team", add: ["ada".into()] })).await.changed);
    let team = message!(access::Grantee { name: "team", group: true });
    table.row(message!(access::ChangeGrantRequest { path: "/ops", grantee: team, add: Rights::READ.bits() })).await;
    table.row(message!(access::DeleteGroupRequest { name: "team" })).await;
    table.row(message!(names::SetUserEnabledRequest { user: "ada", enabled: false })).await;
    table.as_root(message!(access::DeleteBucketRequest { name: "ada" })).await;
    table.row(message!(access::RemoveUserRequest { name: "ada" })).await;
    table.as_root(message!(names::CreateUserRequest { name: "ada", password: PASSWORD })).await;
    table.as_root(message!(names::CreateUserRequest { name: "leaver", password: PASSWORD })).await;
    assert!(table.row(message!(access::HandOverUserRequest { name: "leaver", heir: "ada" })).await.changed);
}

async fn change_buckets(table: &mut Table) {
    table.row(message!(access::CreateBucketRequest { name: "data" })).await;
    assert_eq!(table.row(message!(names::SetBucketRequest { name: "data", copies: 3_u32 })).await.copies, 3);
    let config = message!(buckets::BucketConfig { copies: 2 });
    table.row(message!(buckets::ConfigureBucketRequest { name: "data", config })).await;
    let files = buckets::Limit { max: Some(9) };
    assert_eq!(table.row(message!(buckets::SetPathQuotaRequest { path: "/data", files })).await.limit_files, Some(9));
    let policy = tier::change::Change::Policy(message!(tier::SetPolicy { bucket: "data", tier: String::new() }));
    table.row(message!(tier::ChangeTiersRequest { change: tier::Change { change: Some(policy) } })).await;
    // No rule names this webhook, so nothing is sent.
    let target = message!(webhooks::Target { url: "http://localhost/events", secret: "sixteen bytes or more" });
    for action in [
        webhooks::change::Action::Add(message!(webhooks::Add { target })),
        webhooks::change::Action::Remove(webhooks::Remove::default()),
    ] {
        let change = message!(webhooks::Change { name: "hook", action });
        table.row(message!(webhooks::ChangeWebhookRequest { change })).await;
    }
    table.row(message!(access::DeleteBucketRequest { name: "data" })).await;
    for action in [
        buckets::change_snapshot_request::Action::Create(buckets::SnapshotLock::default()),
        buckets::change_snapshot_request::Action::Delete(objects::Unit {}),
    ] {
        table.row(message!(buckets::ChangeSnapshotRequest { bucket: "root", name: "before", action })).await;
    }
}

/// Stores `count` versions of 5 bytes at `path`.
fn put(table: &Table, path: &str, count: usize) -> names::PutFilesRequest {
    let file = |_| {
        let key = table.new_key();
        message!(names::FilePut {
            idempotency_key: key.bytes.to_vec(),
            key_born_millis: key.born_millis,
            path,
            content: "hello",
            digest: blake3::hash(b"hello").as_bytes().to_vec(),
        })
    };
    names::PutFilesRequest { files: (0..count).map(file).collect(), repeats_singly: false }
}

/// Has enough metadata to show a dependence on the order of a map.
fn directory(path: &str) -> names::MakeDirectoryRequest {
    let metadata = (0..8).map(|number| (format!("key{number}"), "value".into())).collect();
    names::MakeDirectoryRequest { path: path.into(), metadata, ..Default::default() }
}

async fn newest_trash_id(table: &Table) -> u64 {
    table.as_root(message!(trash::ListRequest { path: "/ops" })).await.items[0].trash_id
}

async fn change_files(table: &mut Table) {
    assert_eq!(table.row(directory("/ops/a")).await.metadata.len(), 8);
    // The reply to a retry adds the entry, with which the client compares its content.
    let outcome = |mut reply: names::PutFilesReply| names::UploadStatus {
        entry: None,
        ..reply.outcomes.remove(0).status.unwrap()
    };
    table.row_with(put(table, "/ops/a/x", 1), Needs::Login, outcome).await;
    table.as_root(put(table, "/ops/a/y", 1)).await;
    table.row(message!(names::RenameRequest { from: "/ops/a", to: "/ops/b" })).await;
    let deleted = table.row(message!(names::DeleteRequest { path: "/ops/b", recursive: true })).await;
    assert_eq!((deleted.files, deleted.bytes), (2, 10));
    table.row(message!(trash::RestoreRequest { trash_id: newest_trash_id(table).await })).await;

    let items = ["/ops/b/x", "/ops/absent"].map(|path| {
        let key = table.new_key();
        let request = Some(message!(names::DeleteRequest { path }));
        names::Deletion { request, idempotency_key: key.bytes.to_vec().into(), key_born_millis: key.born_millis }
    });
    let outcomes = table.row(message!(names::BatchDeleteRequest { items })).await.outcomes;
    assert_eq!(outcomes[0].reply.as_ref().unwrap().bytes, 5);
    assert!(outcomes[1].refusal.is_some());
    let action = objects::change::Action::Delete(objects::Unit {});
    let change = message!(objects::Change { bucket: "ops", key: "b/y", action });
    table.row(message!(objects::ChangeObjectsRequest { changes: [change] })).await;
    for path in ["/ops/absent", "/ops/b/y"] {
        table.as_root(put(table, path, 1)).await;
    }

    let key = Some(table.new_key());
    table.ops.send(&directory("/ops/c"), key).await.unwrap();
    assert_eq!(table.ops.send(&directory("/ops/d"), key).await.unwrap_err().code, "E_KEY_REUSED");
}

async fn empty_trash(table: &mut Table) {
    table.row(message!(trash::EmptyRequest { path: "/ops", trash_id: newest_trash_id(table).await })).await;
    let all = message!(trash::EmptyRequest { path: "/ops/replaced" });
    assert_eq!(table.row(all.clone()).await.items, 0);
    // These items need two commands.
    for _ in 0..11 {
        table.as_root(put(table, "/ops/replaced", 50)).await;
    }
    assert_eq!(table.row(all).await.items, 549);
    table.as_root(put(table, "/ops/replaced", 2)).await;
}

/// A retry gets a new ticket and the current state of the same upload.
async fn open_uploads(table: &mut Table) {
    let [single, item] = ["/ops/single", "/ops/item"].map(|path| {
        let key = table.new_key();
        message!(names::OpenUploadRequest {
            idempotency_key: key.bytes.to_vec(),
            key_born_millis: key.born_millis,
            path
        })
    });
    let id = table.row_with(single, Needs::Space, |session| session.upload_id).await;
    let batch = message!(names::BatchOpenUploadRequest { items: [item] });
    table.row_with(batch, Needs::Space, |mut reply| reply.outcomes.remove(0).reply.unwrap().upload_id).await;
    table.row(message!(access::SaveUploadProgressRequest { upload_id: id, to_offset: 5_u64 })).await;
    table.as_root(names::AbortUploadRequest { upload_id: id }).await;
}

async fn change_credentials(table: &mut Table) {
    let new_key =
        message!(access::CreateKeyRequest { path: "/ops", rights: Rights::READ.bits(), lifetime_millis: 3_600_000 });
    assert!(!table.row_with(new_key.clone(), Needs::Login, |reply| reply).await.secret_access_key.is_empty());
    let key = Some(table.new_key());
    let created = table.ops.send(&new_key, key).await.unwrap();
    table.row(message!(access::RevokeKeyRequest { access_key_id: created.key.unwrap().access_key_id })).await;
    assert_eq!(table.ops.send(&new_key, key).await.unwrap_err().kind, Kind::NotFound, "no reply keeps the secret");

    let new_share = message!(access::CreateShareRequest {
        path: "/ops/b/y",
        lifetime_millis: 3_600_000_u64,
        max_downloads: 2,
        secret_digest: blake3::hash(b"secret").as_bytes().to_vec(),
    });
    let revoked = table.row(new_share.clone()).await.id;
    table.row(message!(access::RevokeShareRequest { id: revoked })).await;
    let id = table.row(new_share).await.id;
    let download = message!(access::OpenShareRequest { id, secret: "secret", count_download: true });
    for count in 1..=2 {
        assert_eq!(table.row_with(download.clone(), Needs::Login, |reply| reply.share.unwrap()).await.downloads, count);
    }
}

async fn change_mounts(table: &mut Table) {
    table.as_root(directory("/ops/mounted")).await;
    let mount = message!(mounts::MountDescription { path: "/ops/mounted" });
    let begin = message!(mounts::RegisterRequest { mount_id: 7_u64, step: mounts::Step::Begin, mount });
    let root = table.row(begin).await.root.unwrap().inode.unwrap().number;
    let place = mounts::Place { directory: root, name: "new".into() };
    let action = mounts::change::Action::MakeDirectory(message!(mounts::MakeDirectory { place, number: 1_u64 << 62 }));
    let change = message!(mounts::Change { action });
    let reply = table.row(message!(mounts::ChangeFilesRequest { mount_id: 7_u64, changes: [change] })).await;
    assert_eq!(reply.outcomes[0].refusal, None);
    table.row(mounts::BreakLeaseRequest { mount_id: 7 }).await;
    table.as_root(message!(names::DeleteRequest { path: "/ops/mounted", recursive: true })).await;
}

async fn change_stores(table: &mut Table) {
    let created = table.row(message!(kv::CreateStoreRequest { name: "db", shards: 1_u32, replicas: 3_u32 })).await;
    assert_eq!(table.as_root(message!(kv::ListStoresRequest { name: "db" })).await.stores[0], created);
    let id = created.definition.unwrap().id;
    table.row(message!(kv::UpdateStoreRequest { name: "db", quota_bytes: 1 << 30 })).await;
    table.row(message!(kv::RecoverStoreRequest { name: "db" })).await;
    table.row(message!(kv::DropStoreRequest { name: "db" })).await;
    table.row(message!(kv::RestoreStoreRequest { name: "db", store_id: id, new_name: "again" })).await;
    table.as_root(message!(kv::DropStoreRequest { name: "again" })).await;
    table.row(message!(kv::PurgeStoreRequest { name: "again", store_id: id })).await;
}
