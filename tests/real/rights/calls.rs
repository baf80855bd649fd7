//! Builds a request for every method, on objects of the user `owner`. No request changes state that another request
//! depends on.

use std::path::Path;

use bytes::Bytes;
use common::digest::ChunkHasher;
use common::ids::{AttemptId, ClusterId, ClusterUploadSeq, Epoch, KeyId, NodeId, VersionId};
use common::net::Network;
use common::time::{Clock, ClusterTime};
use common::tls::{Identity, Role};
use dbfs_tests::Installation;
use futures::stream::iter;
use proto::audit::v1 as audit;
use proto::audit::v1::audit_client::AuditClient;
use proto::backup::v1 as backup;
use proto::backup::v1::backups_client::BackupsClient;
use proto::backup::v1::cluster_metadata_client::ClusterMetadataClient;
use proto::buckets::v1 as buckets;
use proto::buckets::v1::buckets_client::BucketsClient;
use proto::bulk::blocks;
use proto::bulk::dial::{Dialer, Target};
use proto::bulk::error::Error;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::grant::{DataPlaneKey, DataPlaneKeys, Grant, Operation};
use proto::bulk::message::{GetRequest, PutBegin};
use proto::changes::v1::WatchRequest;
use proto::changes::v1::changes_client::ChangesClient;
use proto::error::RpcError;
use proto::files::v1 as files;
use proto::files::v1::files_client::FilesClient;
use proto::gateway::v1 as gateway;
use proto::gateway::v1::gateways_client::GatewaysClient;
use proto::load::v1 as load;
use proto::load::v1::load_client::LoadClient;
use proto::load::v1::meters_client::MetersClient;
use proto::loss::v1 as loss;
use proto::loss::v1::losses_client::LossesClient;
use proto::names::v1 as names;
use proto::names::v1::names_client::NamesClient;
use proto::nodes::v1 as nodes;
use proto::nodes::v1::nodes_client::NodesClient;
use proto::nodes::v1::pulls_client::PullsClient;
use proto::overlay::v1 as overlay;
use proto::overlay::v1::overlay_client::OverlayClient;
use proto::raft::v1 as raft;
use proto::raft::v1::raft_client::RaftClient;
use proto::registry::v1 as registry;
use proto::registry::v1::registry_client::RegistryClient;
use proto::replication::v1 as replication;
use proto::replication::v1::replication_client::ReplicationClient;
use proto::server::v1::InspectRequest;
use proto::server::v1::server_client::ServerClient;
use proto::ticket::Principal;
use proto::tier::v1 as tier;
use proto::tier::v1::tiers_client::TiersClient;
use proto::trash::v1 as trash;
use proto::trash::v1::trash_client::TrashClient;
use proto::webhooks::v1 as webhooks;
use proto::webhooks::v1::webhooks_client::WebhooksClient;
use tonic::Status;
use tonic::transport::Channel;

use super::callers::Caller;
use super::mounts::Mounts;
use super::objects::Objects;
use super::sharing::Sharing;
use super::stores::Stores;

pub(crate) const PASSWORD: &str = "a password that is long enough";

/// The objects that the requests refer to.
pub(crate) struct World {
    pub(crate) supernode: String,
    /// The chunkserver's control port.
    pub(crate) node: String,
    data: Target,
    cluster: Bytes,
    /// The node's own member record.
    member: Option<raft::Member>,
    time: u64,
    upload: u64,
    /// A second upload, which the `AbortUpload` request aborts.
    doomed: u64,
    version: u64,
    trash: u64,
    /// The tests write the chunk attempt `planned`, and read the attempt `stored`.
    planned: AttemptId,
    stored: AttemptId,
    /// The key with which the leader authenticates the grants that it issues.
    key: DataPlaneKey,
    epoch: Epoch,
    sharing: Sharing,
    stores: Stores,
    objects: Objects,
    mounts: Mounts,
}

/// A request that fails after its permission check, on a name or a target that exists, or on the lock of `kept`.
fn snapshot_change(variant: &str) -> buckets::ChangeSnapshotRequest {
    use buckets::change_snapshot_request::Action;
    let past = buckets::SnapshotLock { until_wall_millis: Some(1) };
    let action = match variant {
        "create" => Action::Create(Default::default()),
        "create with a lock" => Action::Create(past),
        "lock" => Action::Lock(past),
        "delete" => Action::Delete(Default::default()),
        "restore" => Action::Restore(buckets::RestoreSnapshot { path: "file".into(), to: "/owner/occupied".into() }),
        other => panic!("no request to {other}"),
    };
    buckets::ChangeSnapshotRequest { bucket: "owner".to_owned(), name: "kept".to_owned(), action: Some(action) }
}

/// Calls `method`, whose name has the form `package.Service/Method`.
#[allow(clippy::too_many_lines, reason = "one arm per method")]
pub(crate) async fn call(world: &World, caller: &Caller, to: Channel, method: &str) -> Result<(), Status> {
    macro_rules! ask {
        ($client:ident.$call:ident($message:expr)) => {
            $client::new(to).$call(caller.request($message)).await.map(drop)
        };
    }
    macro_rules! ask_item {
        ($call:ident($message:expr)) => {
            ask_item!(NamesClient.$call($message))
        };
        ($client:ident.$call:ident($message:expr)) => {{
            let outcome = $client::new(to).$call(caller.request($message)).await?.into_inner().outcomes.remove(0);
            outcome.refusal.map_or(Ok(()), |refusal| Err(RpcError::from(refusal).into()))
        }};
    }
    if let Some(method) = method.strip_prefix("dbfs.access.v1.Access/") {
        return world.sharing.call(caller, to, method).await;
    }
    if let Some(method) = method.strip_prefix("dbfs.buckets.v1.Buckets/") {
        let (mut config, bucket) = (buckets::BucketConfig::default(), "owner".to_owned());
        if let Some(variant) = method.strip_prefix("ChangeSnapshot to ") {
            return ask!(BucketsClient.change_snapshot(snapshot_change(variant)));
        }
        match method {
            "ListSnapshots" => return ask!(BucketsClient.list_snapshots(buckets::ListSnapshotsRequest { bucket })),
            "DiffSnapshots" => {
                let request = buckets::DiffSnapshotsRequest { bucket, from: "kept".to_owned(), ..Default::default() };
                return ask!(BucketsClient.diff_snapshots(request));
            }
            "ListPathQuotas" => {
                let request = buckets::ListPathQuotasRequest { path: "/".to_owned(), ..Default::default() };
                return ask!(BucketsClient.list_path_quotas(request));
            }
            "GetRoom" => {
                let request = buckets::GetRoomRequest { path: "/owner".to_owned(), ..Default::default() };
                return ask!(BucketsClient.get_room(request));
            }
            "SetPathQuota" | "SetPathQuota for a bucket" => {
                // The first path is a file, and the second request changes no limit.
                let path = if method == "SetPathQuota" { "/owner/file" } else { "/owner" }.to_owned();
                return ask!(BucketsClient.set_path_quota(buckets::SetPathQuotaRequest { path, ..Default::default() }));
            }
            "ConfigureBucket for snapshots" => config.snapshots = Some(Default::default()),
            "ConfigureBucket for the change feed" => config.changes = Some(true),
            "ListBucketConfigs" => return ask!(BucketsClient.list_bucket_configs(Default::default())),
            "ConfigureBucket" | "ConfigureBucket to create a bucket with other settings" => config.copies = Some(2),
            "ConfigureBucket for history settings" => config.keep_versions = Some(None.into()),
            "ConfigureBucket to create a bucket" => config.quota_bytes = Some(None.into()),
            other => panic!("no request for {other}"),
        }
        // The bucket exists, so its creation fails after the permission check.
        let (name, config, create) = ("owner".to_owned(), Some(config), method.contains("create"));
        let request = buckets::ConfigureBucketRequest { name, config, create, ..Default::default() };
        return ask!(BucketsClient.configure_bucket(request));
    }
    if method == "dbfs.changes.v1.Changes/Watch" {
        return ask!(ChangesClient.watch(WatchRequest { path: "/owner".to_owned(), ..Default::default() }));
    }
    if let Some(method) = method.strip_prefix("dbfs.kv.v1.") {
        return world.stores.call(caller, to, method).await;
    }
    if let Some(method) = method.strip_prefix("dbfs.objects.v1.Objects/") {
        return world.objects.call(caller, to, method).await;
    }
    if let Some(method) = method.strip_prefix("dbfs.machines.v1.Machines/") {
        return super::machines::call(caller, to, method).await;
    }
    if let Some(method) = method.strip_prefix("dbfs.mounts.v1.Mounts/") {
        return world.mounts.call(caller, to, method).await;
    }
    let path = "/owner/file".to_owned();
    // The directory is not empty, so the deletion fails after the permission check.
    let deletion = names::DeleteRequest { path: "/owner/full".to_owned(), ..Default::default() };
    let upload_id = world.upload;
    let ticket = Bytes::from(caller.upload_ticket.clone());
    let user = "owner".to_owned();
    let cluster = "alpha".to_owned();
    let cluster_id = world.cluster.clone();
    let node_id = world.data.node.get();
    let envelope = envelope(&cluster_id, node_id);
    match method.strip_prefix("dbfs.").unwrap() {
        "server.v1.Server/Inspect" => ask!(ServerClient.inspect(InspectRequest {})),
        "load.v1.Load/GetLoad" => ask!(LoadClient.get_load(load::GetLoadRequest { limit: 1, ..Default::default() })),
        "load.v1.Load/GetUnixNames" => ask!(LoadClient.get_unix_names(load::GetUnixNamesRequest::default())),
        // Without a mount, the request fails after the permission check.
        "load.v1.Load/ReportUnixUsers" => ask!(LoadClient.report_unix_users(load::ReportUnixUsersRequest::default())),
        "load.v1.Meters/ReadMeter" => ask!(MetersClient.read_meter(load::ReadMeterRequest {})),
        // Without a name, the request fails after the permission check.
        "gateway.v1.Gateways/Heartbeat" => ask!(GatewaysClient.heartbeat(gateway::HeartbeatRequest::default())),
        "gateway.v1.Gateways/Locate" => ask!(GatewaysClient.locate(gateway::LocateRequest {})),
        "names.v1.Names/Hello" => ask!(NamesClient.hello(hello())),
        "names.v1.Names/Login" => ask!(NamesClient.login(login("owner", PASSWORD))),
        "names.v1.Names/WhoAmI" => ask!(NamesClient.who_am_i(names::WhoAmIRequest {})),
        "names.v1.Names/ReportCacheUse" => ask!(NamesClient.report_cache_use(names::ReportCacheUseRequest::default())),
        // Without a password, the request fails after the permission check.
        "names.v1.Names/CreateUser" => ask!(NamesClient.create_user(names::CreateUserRequest::default())),
        "names.v1.Names/ListUsers" => ask!(NamesClient.list_users(names::ListUsersRequest::default())),
        "names.v1.Names/SetPassword" => {
            ask!(NamesClient.set_password(names::SetPasswordRequest { user, password: String::new() }))
        }
        "names.v1.Names/SetUserEnabled" => {
            ask!(
                NamesClient
                    .set_user_enabled(names::SetUserEnabledRequest { user: "revoked".to_owned(), enabled: false })
            )
        }
        // An unknown role is refused after the permission check.
        "names.v1.Names/SetRole" => {
            ask!(NamesClient.set_role(names::SetRoleRequest { user, role: 0 }))
        }
        "names.v1.Names/SetQuota" => {
            ask!(NamesClient.set_quota(names::SetQuotaRequest { user, quota_bytes: None }))
        }
        "names.v1.Names/ListBuckets" => ask!(NamesClient.list_buckets(names::ListBucketsRequest {})),
        "names.v1.Names/SetBucket" => {
            ask!(NamesClient.set_bucket(names::SetBucketRequest { name: "owner".to_owned(), copies: 2 }))
        }
        // A future-dated idempotency key is refused after the permission check, so no user is logged out.
        "names.v1.Names/Logout" => {
            let mut request = caller.request(names::LogoutRequest { user });
            let key = "09".repeat(16).parse().unwrap();
            request.metadata_mut().insert(proto::IDEMPOTENCY_KEY_HEADER, key);
            request.metadata_mut().insert(proto::IDEMPOTENCY_BORN_HEADER, (1_u64 << 60).into());
            NamesClient::new(to).logout(request).await.map(drop)
        }
        "names.v1.Names/OpenUpload" => {
            ask!(NamesClient.open_upload(open(world.time, "/owner/further", [9; 16])))
        }
        "names.v1.Names/BatchOpenUpload" => {
            let items = vec![open(world.time, "/owner/further", [9; 16])];
            ask_item!(batch_open_upload(names::BatchOpenUploadRequest { items, repeats_singly: false }))
        }
        "names.v1.Names/PutFiles" => {
            let files = vec![small_file(world.time, "/owner/small", [8; 16])];
            ask_item!(put_files(names::PutFilesRequest { files, repeats_singly: false }))
        }
        "names.v1.Names/BatchStat" => {
            ask_item!(batch_stat(names::BatchStatRequest {
                items: vec![names::StatRequest { path, ..Default::default() }]
            }))
        }
        "names.v1.Names/BatchResolve" => {
            let items = vec![names::ResolveRequest { path, ..Default::default() }];
            ask_item!(batch_resolve(names::BatchResolveRequest { items }))
        }
        "names.v1.Names/BatchDelete" => {
            let (request, idempotency_key) = (Some(deletion), vec![0xde; 16].into());
            let items = vec![names::Deletion { request, idempotency_key, key_born_millis: world.time }];
            ask_item!(batch_delete(names::BatchDeleteRequest { items }))
        }
        "names.v1.Names/GetUpload" => {
            ask!(NamesClient.get_upload(names::GetUploadRequest { upload_id, wait_millis: 0 }))
        }
        "names.v1.Names/AbortUpload" => {
            ask!(NamesClient.abort_upload(names::AbortUploadRequest { upload_id: world.doomed }))
        }
        "names.v1.Names/Resolve" => {
            ask!(NamesClient.resolve(names::ResolveRequest { path, ..Default::default() }))
        }
        "names.v1.Names/Stat" => ask!(NamesClient.stat(names::StatRequest { path, ..Default::default() })),
        "names.v1.Names/List" => {
            ask!(NamesClient.list(names::ListRequest { path: "/owner".to_owned(), ..Default::default() }))
        }
        "names.v1.Names/Search" => ask!(NamesClient.search(names::SearchRequest {
            path: "/owner".to_owned(),
            pattern: "file".to_owned(),
            ..Default::default()
        })),
        "names.v1.Names/SumTree" => {
            ask!(NamesClient.sum_tree(names::SumTreeRequest { path: "/owner".to_owned(), ..Default::default() }))
        }
        "names.v1.Names/MakeDirectory" => ask!(NamesClient.make_directory(directory("/owner/directory"))),
        "names.v1.Names/Rename" => ask!(NamesClient.rename(names::RenameRequest {
            from: path,
            to: "/owner/occupied".to_owned(),
            replace: false,
        })),
        "names.v1.Names/Delete" => ask!(NamesClient.delete(deletion)),
        "names.v1.Names/Delete with if_version" => {
            ask!(NamesClient.delete(names::DeleteRequest { path, if_version: Some(world.version + 1), ..deletion }))
        }
        "names.v1.Names/Status" => ask!(NamesClient.status(names::StatusRequest {})),
        "names.v1.Names/SetRepair" => {
            ask!(NamesClient.set_repair(names::SetRepairRequest { cluster, ..Default::default() }))
        }
        "names.v1.Names/OrderNode" => ask!(NamesClient.order_node(names::OrderNodeRequest {
            cluster,
            node_id: 1,
            verb: names::NodeVerb::Undrain.into(),
            ..Default::default()
        })),
        "names.v1.Names/RetireCluster" => {
            ask!(NamesClient.retire_cluster(names::RetireClusterRequest { name: "alpha".to_owned() }))
        }
        // The only cluster cannot be drained, so the request fails after the permission check.
        "replication.v1.Replication/DrainCluster" => ask!(
            ReplicationClient
                .drain_cluster(replication::DrainClusterRequest { name: "alpha".to_owned(), ..Default::default() })
        ),
        "replication.v1.Replication/LimitReplication" => {
            ask!(ReplicationClient.limit_replication(replication::LimitReplicationRequest::default()))
        }
        "replication.v1.Replication/LinkClusters" => {
            ask!(ReplicationClient.link_clusters(replication::LinkClustersRequest::default()))
        }
        "replication.v1.Replication/SetClusterSite" => {
            let request =
                replication::SetClusterSiteRequest { cluster: "alpha".to_owned(), dry_run: true, ..Default::default() };
            ask!(ReplicationClient.set_cluster_site(request))
        }
        "replication.v1.Replication/GetReplication" => {
            ask!(ReplicationClient.get_replication(replication::GetReplicationRequest {}))
        }
        "replication.v1.Replication/ListBacklog" => {
            ask!(ReplicationClient.list_backlog(replication::ListBacklogRequest::default()))
        }
        // The request specifies no change, so it fails after the permission check.
        "webhooks.v1.Webhooks/ChangeWebhook" => {
            ask!(WebhooksClient.change_webhook(webhooks::ChangeWebhookRequest::default()))
        }
        "webhooks.v1.Webhooks/ListWebhooks" => ask!(WebhooksClient.list_webhooks(webhooks::ListWebhooksRequest {})),
        "tier.v1.Tiers/ChangeTiers" => ask!(TiersClient.change_tiers(tier::ChangeTiersRequest::default())),
        "tier.v1.Tiers/ListTiers" => ask!(TiersClient.list_tiers(tier::ListTiersRequest {})),
        "trash.v1.Trash/List" => {
            ask!(TrashClient.list(trash::ListRequest { path: "/owner".to_owned(), ..Default::default() }))
        }
        "trash.v1.Trash/Forecast" => {
            ask!(TrashClient.forecast(trash::ForecastRequest { path, ..Default::default() }))
        }
        // Both restores have a target path that already exists.
        "trash.v1.Trash/Restore" => {
            ask!(TrashClient.restore(trash::RestoreRequest { trash_id: world.trash, ..Default::default() }))
        }
        "trash.v1.Trash/Restore to another path" => {
            ask!(TrashClient.restore(trash::RestoreRequest { part: String::new(), trash_id: world.trash, to: path }))
        }
        "trash.v1.Trash/Empty" => ask!(TrashClient.empty(trash::EmptyRequest {
            path: "/owner".to_owned(),
            trash_id: None,
            trash_id_max: Some(0),
        })),
        "backup.v1.Backups/ReadSnapshot" => ask!(
            BackupsClient
                .read_snapshot(backup::ReadSnapshotRequest { group: "alpha".to_owned(), ..Default::default() })
        ),
        "backup.v1.Backups/RecordBackup" => ask!(BackupsClient.record_backup(backup::RecordBackupRequest::default())),
        "backup.v1.Backups/ListBackups" => ask!(BackupsClient.list_backups(backup::ListBackupsRequest::default())),
        "loss.v1.Losses/ListReferences" => ask!(LossesClient.list_references(loss::ListReferencesRequest {
            after: None,
            selection: Some(loss::list_references_request::Selection::Unreadable(false)),
        })),
        "loss.v1.Losses/WriteOff" => ask!(LossesClient.write_off(loss::WriteOffRequest::default())),
        "backup.v1.Backups/Reconcile" => {
            ask!(BackupsClient.reconcile(backup::ReconcileRequest { cluster, ..Default::default() }))
        }
        "backup.v1.Backups/ConfirmRecovery" => {
            ask!(BackupsClient.confirm_recovery(backup::ConfirmRecoveryRequest::default()))
        }
        "backup.v1.ClusterMetadata/Ask" => {
            ask!(ClusterMetadataClient.ask(backup::ClusterRequest { cluster_id, ..Default::default() }))
        }
        "audit.v1.Audit/Append" => ask!(AuditClient.append(audit::AppendRequest::default())),
        // An unknown generation is refused after the permission check.
        "registry.v1.Registry/Heartbeat" => ask!(RegistryClient.heartbeat(registry::HeartbeatRequest {
            cluster_id,
            epoch: u64::MAX,
            feature_level: u32::MAX,
            status: Some(names::ClusterStatus {
                name: "alpha".to_owned(),
                space: Some(names::ClusterSpace::default()),
                generation: u64::MAX,
                ..Default::default()
            }),
            ..Default::default()
        })),
        "registry.v1.Registry/Publish" => {
            ask!(RegistryClient.publish(registry::PublishRequest { cluster_id, ..Default::default() }))
        }
        "registry.v1.Registry/BeginMoves" => {
            ask!(RegistryClient.begin_moves(registry::BeginMovesRequest { cluster_id, ..Default::default() }))
        }
        "registry.v1.Registry/PollCopies" => {
            ask!(RegistryClient.poll_copies(registry::PollCopiesRequest { cluster_id, ..Default::default() }))
        }
        "registry.v1.Registry/PollFolds" => {
            ask!(RegistryClient.poll_folds(registry::PollFoldsRequest { cluster_id, ..Default::default() }))
        }
        "registry.v1.Registry/ReadFold" => {
            ask!(RegistryClient.read_fold(registry::ReadFoldRequest { cluster_id, ..Default::default() }))
        }
        "registry.v1.Registry/GetTierRules" => {
            ask!(RegistryClient.get_tier_rules(registry::TierRulesRequest { cluster_id, ..Default::default() }))
        }
        "registry.v1.Registry/GetTicketRules" => {
            ask!(RegistryClient.get_ticket_rules(registry::TicketRulesRequest { cluster, ..Default::default() }))
        }
        "files.v1.Files/PlanChunks" => {
            ask!(FilesClient.plan_chunks(files::PlanChunksRequest { ticket, upload_id, ..Default::default() }))
        }
        // Without a digest nothing is sealed.
        "files.v1.Files/Seal" => {
            ask!(FilesClient.seal(files::SealRequest { ticket, upload_id, size: 1, ..Default::default() }))
        }
        "files.v1.Files/BatchPlanChunks" => {
            let items = vec![files::PlanChunksRequest { ticket, upload_id, ..Default::default() }];
            ask_item!(FilesClient.batch_plan_chunks(files::BatchPlanChunksRequest { items }))
        }
        "files.v1.Files/BatchSeal" => {
            let items = vec![files::SealRequest { ticket, upload_id, size: 1, ..Default::default() }];
            ask_item!(FilesClient.batch_seal(files::BatchSealRequest { items }))
        }
        "files.v1.Files/BatchGetManifest" => {
            let items = vec![manifest(world.version, &caller.read_ticket)];
            ask_item!(FilesClient.batch_get_manifest(files::BatchGetManifestRequest { items }))
        }
        "files.v1.Files/LocateChunk" => {
            ask!(FilesClient.locate_chunk(files::LocateChunkRequest { ticket, upload_id, receipt: None }))
        }
        "files.v1.Files/GetOutcome" => {
            ask!(FilesClient.get_outcome(files::GetOutcomeRequest { ticket, upload_id, wait_millis: 0 }))
        }
        "files.v1.Files/Abandon" => {
            ask!(FilesClient.abandon(files::AbandonRequest { ticket, upload_id }))
        }
        "files.v1.Files/GetManifest" => {
            ask!(FilesClient.get_manifest(manifest(world.version, &caller.read_ticket)))
        }
        "overlay.v1.Overlay/Discover" => ask!(OverlayClient.discover(overlay::DiscoverRequest {})),
        "overlay.v1.Overlay/GetRoute" => {
            ask!(OverlayClient.get_route(overlay::GetRouteRequest {
                ticket: caller.read_ticket.clone().into(),
                ..Default::default()
            }))
        }
        "overlay.v1.Overlay/FindCached" => ask!(OverlayClient.find_cached(overlay::FindCachedRequest {
            ticket: caller.read_ticket.clone().into(),
            ..Default::default()
        })),
        "files.v1.Files/ReportCopies" => ask!(
            FilesClient
                .report_copies(files::ReportCopiesRequest { read_grants: vec![caller.read_grant.clone().into()] })
        ),
        "nodes.v1.Nodes/Heartbeat" => ask!(NodesClient.heartbeat(nodes::HeartbeatRequest {
            cluster_id,
            node_id,
            // The list is too long, so the leader rejects the heartbeat after the permission check.
            dropped_replicas: vec![Bytes::new(); 10_000],
            ..Default::default()
        })),
        "nodes.v1.Nodes/ReportInventory" => {
            ask!(NodesClient.report_inventory(nodes::InventoryRequest { cluster_id, node_id, ..Default::default() }))
        }
        "nodes.v1.Nodes/LeaseCopies" => {
            ask!(NodesClient.lease_copies(nodes::LeaseCopiesRequest { cluster_id, node_id, ..Default::default() }))
        }
        "nodes.v1.Pulls/PullChunk" => {
            ask!(PullsClient.pull_chunk(nodes::PullChunkRequest { leader_id: node_id, ..Default::default() }))
        }
        "nodes.v1.Pulls/FindPulled" => {
            ask!(PullsClient.find_pulled(nodes::FindPulledRequest { leader_id: node_id, ..Default::default() }))
        }
        // These messages name the node as sender. They omit the `vote` field, so they fail after the sender's key is
        // checked.
        "raft.v1.Raft/Vote" => {
            ask!(RaftClient.vote(raft::VoteRequest { envelope, ..Default::default() }))
        }
        "raft.v1.Raft/TransferLead" => {
            ask!(RaftClient.transfer_lead(raft::TransferLeadRequest { envelope, ..Default::default() }))
        }
        "raft.v1.Raft/Append" => {
            let request = raft::AppendRequest { envelope, ..Default::default() };
            let mut replies = RaftClient::new(to).append(caller.request(iter([request]))).await?.into_inner();
            while replies.message().await?.is_some() {}
            Ok(())
        }
        "raft.v1.Raft/SnapshotHeld" => {
            ask!(RaftClient.snapshot_held(raft::SnapshotHeldRequest { envelope, ..Default::default() }))
        }
        "raft.v1.Raft/InstallSnapshot" => {
            let header = raft::SnapshotHeader { envelope, ..Default::default() };
            let part = Some(raft::snapshot_part::Part::Header(header));
            ask!(RaftClient.install_snapshot(iter([raft::SnapshotPart { part }])))
        }
        "raft.v1.Raft/ReadIndex" => ask!(RaftClient.read_index(raft::ReadIndexRequest { envelope, applied: None })),
        "raft.v1.Raft/Inspect" => ask!(RaftClient.inspect(raft::InspectRequest { envelope, digest_index: 0 })),
        "raft.v1.Raft/Announce" => ask!(RaftClient.announce(raft::AnnounceRequest {
            envelope,
            member: world.member.clone(),
            ..Default::default()
        })),
        // These requests name no sender, and fail after the certificate check.
        "raft.v1.Raft/Describe" => ask!(RaftClient.describe(raft::DescribeRequest::default())),
        "raft.v1.Raft/Join" => ask!(RaftClient.join(raft::JoinRequest::default())),
        _ => panic!("write a request for {method} here, so that its callers are checked"),
    }
}

fn envelope(cluster: &Bytes, from_node: u64) -> Option<raft::Envelope> {
    Some(raft::Envelope {
        protocol_version: proto::PROTOCOL_VERSION,
        group: "cluster-alpha".to_owned(),
        cluster_id: cluster.clone(),
        to_node: 0,
        from_node,
        timeline: 0,
    })
}

pub(crate) fn hello() -> names::HelloRequest {
    names::HelloRequest {
        protocol_version_min: proto::PROTOCOL_VERSION_MIN,
        protocol_version_max: proto::PROTOCOL_VERSION,
        agent: "test".to_owned(),
        ..names::HelloRequest::default()
    }
}

pub(crate) fn login(user: &str, password: &str) -> names::LoginRequest {
    names::LoginRequest { user: user.to_owned(), password: password.to_owned() }
}

pub(crate) fn open(time: u64, path: &str, key: [u8; 16]) -> names::OpenUploadRequest {
    names::OpenUploadRequest {
        idempotency_key: key.to_vec().into(),
        key_born_millis: time,
        path: path.to_owned(),
        ..names::OpenUploadRequest::default()
    }
}

pub(crate) fn small_file(time: u64, path: &str, key: [u8; 16]) -> names::FilePut {
    names::FilePut {
        idempotency_key: key.to_vec().into(),
        key_born_millis: time,
        path: path.to_owned(),
        digest: blake3::hash(b"").as_bytes().to_vec().into(),
        ..names::FilePut::default()
    }
}

fn directory(path: &str) -> names::MakeDirectoryRequest {
    names::MakeDirectoryRequest { path: path.to_owned(), ..names::MakeDirectoryRequest::default() }
}

fn manifest(version: u64, ticket: &[u8]) -> files::GetManifestRequest {
    files::GetManifestRequest { ticket: ticket.to_vec().into(), version, ..Default::default() }
}

/// Uses a grant for `operation`. Users present their own grants. For operations between nodes, every caller gets a
/// valid grant and claims to be the node named in that grant.
pub(crate) async fn transfer(world: &World, caller: &Caller, operation: Operation) -> Result<(), Error> {
    let (forwarded, me) = (AttemptId::new(world.epoch, 1), Some(world.data.node));
    let between_nodes = |attempt| world.grant(operation, attempt).seal(&world.key);
    match operation {
        Operation::WritePrimary { .. } => {
            put(world, dialer(world, caller, None), caller.write_grant.clone(), world.planned).await
        }
        Operation::WriteDelegate { .. } => {
            put(world, dialer(world, caller, me), between_nodes(forwarded), forwarded).await
        }
        Operation::Read => get(world, dialer(world, caller, None), caller.read_grant.clone()).await,
        Operation::Copy { .. } => get(world, dialer(world, caller, me), between_nodes(world.stored)).await,
    }
}

impl World {
    /// The operations that need a grant. Operations between nodes use this node at both ends.
    pub(crate) fn operations(&self) -> Vec<Operation> {
        let node = self.data.node;
        // A new operation does not compile until it is added to this sequence.
        let next = |last: &Operation| match last {
            Operation::WritePrimary { .. } => Some(Operation::WriteDelegate { primary: node }),
            Operation::WriteDelegate { .. } => Some(Operation::Read),
            Operation::Read => Some(Operation::Copy { peer: node }),
            Operation::Copy { .. } => None,
        };
        std::iter::successors(Some(Operation::WritePrimary { delegate: None }), next).collect()
    }

    fn grant(&self, operation: Operation, attempt: AttemptId) -> Grant {
        Grant {
            operation,
            node: self.data.node,
            attempt,
            upload: ClusterUploadSeq::new(1),
            version: VersionId::new(self.version),
            index: 0,
            length_max: 5000,
            epoch: self.epoch,
            expires: ClusterTime::from_millis(u64::MAX),
            principal: Principal::NOBODY,
            load_key: None,
        }
    }
}

fn dialer(world: &World, caller: &Caller, claimed: Option<NodeId>) -> Dialer {
    let cluster = ClusterId::try_from(world.cluster.as_ref()).unwrap();
    let tls = std::sync::Arc::clone(&caller.bulk);
    Dialer::new(Network::tcp(None), tls, "alpha", cluster, claimed, Clock::real()).unwrap()
}

/// Reads the first byte of the owner's file.
async fn get(world: &World, dialer: Dialer, grant: Vec<u8>) -> Result<(), Error> {
    let mut connection = dialer.connect(&world.data).await?;
    let request = GetRequest { grant, attempt: world.stored, offset: 0, length: 1, trace: None };
    let mut reading = connection.get(&request).await?;
    let mut buffer = vec![0; DATA_BYTES_MAX];
    while reading.next(&mut buffer).await?.is_some() {}
    Ok(())
}

/// Writes one byte as `attempt`.
async fn put(world: &World, dialer: Dialer, grant: Vec<u8>, attempt: AttemptId) -> Result<(), Error> {
    let mut connection = dialer.connect(&world.data).await?;
    let begin = PutBegin {
        grant,
        delegate_grant: Vec::new(),
        attempt,
        length_hint: None,
        path_hint: String::new(),
        trace: None,
    };
    let mut writing = connection.put(&begin)?;
    writing.send(b"x", &blocks::checksums(attempt, 0, b"x")).await?;
    let mut hasher = ChunkHasher::new(0);
    hasher.update(b"x");
    writing.finish(hasher.finish()).await.map(drop)
}

async fn log_in(to_names: &mut NamesClient, caller: &mut Caller, user: &str, password: &str) {
    caller.token = to_names.login(login(user, password)).await.unwrap().into_inner().token;
}

/// Creates the user `name`, and logs `caller` in as that user.
pub(super) async fn add_user(to_names: &mut NamesClient, admin: &Caller, caller: &mut Caller, name: &str) {
    let user = names::CreateUserRequest { name: name.to_owned(), password: PASSWORD.to_owned(), ..Default::default() };
    to_names.create_user(admin.request(user)).await.unwrap();
    log_in(to_names, caller, name, PASSWORD).await;
}

/// Creates four callers: an administrator, the owner of the objects in the requests, another user, and a disabled user.
async fn accounts(installation: &Installation, to_names: &mut NamesClient) -> [Caller; 4] {
    let all = &["user", "login", "list", "read", "write", "delete", "manage", "owner", "admin"];
    let mut admin = Caller::client(installation, "an administrator", all);
    log_in(to_names, &mut admin, "admin", &installation.admin_password()).await;
    let owned = &[
        "user",
        "login",
        "list",
        "read",
        "write",
        "delete",
        "manage",
        "owner",
        "upload ticket",
        "read ticket",
        "cache ticket",
        "read grant",
        "write grant",
    ];
    let mut owner = Caller::client(installation, "the owner", owned);
    let mut other = Caller::client(installation, "another user", &["user", "login"]);
    let mut revoked = Caller::client(installation, "a user who was disabled", &[]);
    for (caller, name) in [(&mut owner, "owner"), (&mut other, "other"), (&mut revoked, "revoked")] {
        add_user(to_names, &admin, caller, name).await;
    }
    let disable = names::SetUserEnabledRequest { user: "revoked".to_owned(), enabled: false };
    to_names.set_user_enabled(admin.request(disable)).await.unwrap();
    [admin, owner, other, revoked]
}

/// Creates the users, files, uploads and callers.
pub(crate) async fn prepare(installation: &mut Installation) -> (World, Vec<Caller>) {
    let (supernode, node) = (installation.processes[0].control.clone(), installation.processes[1].control.clone());
    let nobody = Caller::client(installation, "nobody", &[]);
    let mut to_names = NamesClient::new(nobody.channel(&supernode, &Role::Supernode));
    let alpha = Role::Chunkserver("alpha".to_owned());
    let to_node = nobody.channel(&node, &alpha);
    let mut to_files = FilesClient::new(to_node.clone());
    let time = to_names.hello(hello()).await.unwrap().into_inner().names_time_millis;
    let [admin, mut owner, mut other, revoked] = accounts(installation, &mut to_names).await;
    let stores = Stores::prepare(nobody.channel(&supernode, &Role::Supernode), to_node, &admin).await;

    // The second upload to a path moves the first version to the trash.
    for path in ["/owner/file", "/owner/occupied", "/owner/occupied", "/owner/full/file"] {
        installation.upload(path, 5000, 1);
    }
    let mut to_trash = TrashClient::new(nobody.channel(&supernode, &Role::Supernode));
    let all = trash::ListRequest { path: "/owner".to_owned(), ..trash::ListRequest::default() };
    let trash = to_trash.list(owner.request(all)).await.unwrap().into_inner().items[0].trash_id;

    let file = names::ResolveRequest { path: "/owner/file".to_owned(), ..names::ResolveRequest::default() };
    let resolved = to_names.resolve(owner.request(file.clone())).await.unwrap().into_inner();
    let version = resolved.entry.unwrap().version;
    owner.read_ticket = resolved.ticket.to_vec();
    let found = to_files.get_manifest(manifest(version, &owner.read_ticket)).await.unwrap().into_inner();
    owner.read_grant = found.chunks[0].replicas[0].grant.to_vec();
    let stored = AttemptId::try_from(found.chunks[0].attempt.as_ref()).unwrap();
    let opened = to_names.open_upload(owner.request(open(time, "/owner/new", [1; 16]))).await.unwrap().into_inner();
    owner.upload_ticket = opened.ticket.to_vec();
    let doomed = to_names.open_upload(owner.request(open(time, "/owner/doomed", [2; 16]))).await.unwrap();
    let others = to_names.open_upload(other.request(open(time, "/other/new", [3; 16]))).await.unwrap().into_inner();
    other.upload_ticket = others.ticket.to_vec();
    other.read_ticket = others.ticket.to_vec();
    let mut plans = Vec::new();
    for (caller, upload_id) in [(&mut owner, opened.upload_id), (&mut other, others.upload_id)] {
        let ticket = caller.upload_ticket.clone().into();
        let chunks = vec![files::ChunkRequest::default()];
        let plan =
            to_files.plan_chunks(files::PlanChunksRequest { ticket, upload_id, chunks, ..Default::default() }).await;
        let plan = plan.unwrap().into_inner().plans.remove(0);
        caller.write_grant = plan.grant.to_vec();
        plans.push(plan);
    }
    other.read_grant = other.write_grant.clone();
    let primary = plans[0].primary.clone().unwrap();
    let identity = installation.data().join("alpha-1/identity");
    let member = Caller::with_identity("a node", &["node", "cluster", "cluster certificate", "named node"], &identity);
    let asked = raft::DescribeRequest { envelope: envelope(&found.cluster_id, 0), ..raft::DescribeRequest::default() };
    let mut to_raft = RaftClient::new(member.channel(&node, &alpha));
    let described = to_raft.describe(asked).await.unwrap().into_inner();
    let further = Caller::process(installation, "a further node", &["cluster certificate"], &alpha);
    let known = join(&node, &further, &installation.scratch().join("a further node"), &found.cluster_id).await;
    let world = World {
        sharing: Sharing::prepare(nobody.channel(&supernode, &Role::Supernode), &admin, &owner).await,
        objects: Objects::prepare(nobody.channel(&supernode, &Role::Supernode), &admin, &owner, version).await,
        mounts: Mounts::prepare(installation, nobody.channel(&supernode, &Role::Supernode), &admin, &owner).await,
        key: DataPlaneKey::new(KeyId::new(known.keys[0].key_id), &known.keys[0].key),
        epoch: Epoch::new(known.epoch),
        data: Target { node: NodeId::new(primary.node_id), address: primary.data },
        cluster: found.cluster_id,
        member: described.leader.map(|leader| raft::Member { level: u32::MAX, ..leader }),
        time,
        upload: opened.upload_id,
        doomed: doomed.into_inner().upload_id,
        version,
        trash,
        planned: AttemptId::try_from(plans[0].attempt.as_ref()).unwrap(),
        stores,
        stored,
        supernode,
        node,
    };
    installation.run(["snapshot", "create", "owner", "kept", "--lock-until", "1d"]).ok();

    let forger = forger(&owner);
    let shared = world.sharing.callers(installation, &world.supernode).await;
    // This check logs in, so it runs while tokens still have their normal lifetime.
    world.objects.check_paths(installation).await;
    let expired = expired_caller(installation, &world, &owner).await;
    owner.read_ticket = renew_read_ticket(installation, &world, &owner, &[]).await;
    let process = |name, rights, role| Caller::process(installation, name, rights, &role);
    let callers = vec![
        process("a supernode", &["supernode"], Role::Supernode),
        process("a gateway", &["gateway"], Role::Gateway),
        member,
        process("a non-member with a certificate of the cluster", &["cluster certificate"], alpha),
        process("a node of another cluster", &[], Role::Chunkserver("beta".to_owned())),
        Caller::with_client_certificate(installation),
        nobody,
        forger,
        revoked,
        other,
        admin,
        owner,
    ];
    // The callers with the owner's access keys run after the owner and reuse the owner's idempotency keys. That reuse
    // must not give these callers access.
    (world, [callers, shared, vec![expired]].concat())
}

/// A caller with damaged copies of the owner's credentials.
fn forger(owner: &Caller) -> Caller {
    let mut forger = Caller { name: "a forger", rights: &[], ..owner.clone() };
    let signature = forger.token.len() - 5;
    let letter = if forger.token[signature..].starts_with('A') { "B" } else { "A" };
    forger.token.replace_range(signature..=signature, letter);
    let Caller { upload_ticket, read_ticket, write_grant, read_grant, .. } = &mut forger;
    for shown in [upload_ticket, read_ticket, write_grant, read_grant] {
        *shown.last_mut().unwrap() ^= 1;
    }
    forger
}

/// Joins `caller` to the cluster as a node without disks. Returns the leader's heartbeat reply.
async fn join(node: &str, caller: &Caller, identity: &Path, cluster: &Bytes) -> nodes::HeartbeatReply {
    let to = || caller.channel(node, &Role::Chunkserver("alpha".to_owned()));
    let key = Identity::load(identity).unwrap().public_key();
    let member = raft::Member {
        control_address: "127.0.0.1:1".to_owned(),
        data_address: "127.0.0.1:1".to_owned(),
        name: "further".to_owned(),
        public_keys: vec![key.bytes().to_vec().into()],
        level: u32::MAX,
        ..raft::Member::default()
    };
    let request = raft::JoinRequest {
        envelope: envelope(cluster, 0),
        nonce: vec![7; 16].into(),
        member: Some(member),
        unencrypted: true,
    };
    let joined = RaftClient::new(to()).join(request).await.unwrap().into_inner();
    let heartbeat = nodes::HeartbeatRequest {
        cluster_id: cluster.clone(),
        node_id: joined.node,
        incarnation: vec![7; 16].into(),
        received_bytes: Some(0),
        ..nodes::HeartbeatRequest::default()
    };
    NodesClient::new(to()).heartbeat(heartbeat).await.unwrap().into_inner()
}

/// Restarts the supernode with `settings`, and returns a ticket of its new epoch, which a route needs.
async fn renew_read_ticket(
    installation: &mut Installation,
    world: &World,
    owner: &Caller,
    settings: &[(&str, &str)],
) -> Vec<u8> {
    installation.restart("supernode-1", settings);
    // The supernode knows the cluster's leader after the cluster's next heartbeat.
    installation.leader_of("alpha");
    let mut to_names = NamesClient::new(owner.channel(&world.supernode, &Role::Supernode));
    let file = names::ResolveRequest { path: "/owner/file".to_owned(), ..names::ResolveRequest::default() };
    to_names.resolve(owner.request(file)).await.unwrap().into_inner().ticket.to_vec()
}

/// Returns the owner as a caller whose token, tickets and grants have expired. Restarts the supernode with short
/// credential lifetimes, so that they expire quickly.
async fn expired_caller(installation: &mut Installation, world: &World, owner: &Caller) -> Caller {
    let short = [
        ("DBFS__SUPERNODE__TIMINGS__TOKEN_LIFETIME", "100ms"),
        ("DBFS__SUPERNODE__TIMINGS__UPLOAD_TICKET_LIFETIME", "100ms"),
        ("DBFS__SUPERNODE__TIMINGS__READ_TICKET_LIFETIME", "100ms"),
    ];
    let read_ticket = renew_read_ticket(installation, world, owner, &short).await;
    let mut to_names = NamesClient::new(owner.channel(&world.supernode, &Role::Supernode));
    let token = to_names.login(login("owner", PASSWORD)).await.unwrap().into_inner().token;
    let upload = to_names.open_upload(owner.request(open(world.time, "/owner/new", [1; 16]))).await.unwrap();
    let expire = |sealed: &[u8]| {
        let (keys, long_ago) = (DataPlaneKeys::new(vec![world.key.clone()]), ClusterTime::default());
        Grant { expires: long_ago, ..Grant::open_anywhere(sealed, &keys, long_ago).unwrap() }.seal(&world.key)
    };
    Caller {
        name: "the owner with expired credentials",
        rights: &[],
        token,
        upload_ticket: upload.into_inner().ticket.to_vec(),
        read_ticket,
        write_grant: expire(&owner.write_grant),
        read_grant: expire(&owner.read_grant),
        ..owner.clone()
    }
}
