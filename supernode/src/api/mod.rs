//! The services of a supernode. They only dispatch each call to its handler in the `api` module of a feature.
//!
//! Every call runs through `server::dispatch`: admission, a request id, a time limit, counters. Generated types stay
//! in the `api` modules.
//!
//! Read `context/call.rs` first.

mod gate;
mod hello;
mod weight;

use std::sync::Arc;

use proto::access::v1 as sharing;
use proto::access::v1::access_server::Access;
use proto::audit::v1 as audit_log;
use proto::audit::v1::audit_server::Audit;
use proto::backup::v1 as backup;
use proto::backup::v1::backups_server::Backups;
use proto::buckets::v1 as bucket;
use proto::buckets::v1::buckets_server::Buckets;
use proto::changes::v1 as feed;
use proto::changes::v1::changes_server::Changes;
use proto::gateway::v1 as gateway;
use proto::gateway::v1::gateways_server::Gateways;
use proto::kv::v1 as kv;
use proto::kv::v1::stores_server::Stores;
use proto::loss::v1 as loss;
use proto::loss::v1::losses_server::Losses;
use proto::machines::v1 as machines;
use proto::machines::v1::machines_server::Machines;
use proto::mounts::v1 as mount;
use proto::mounts::v1::mounts_server::Mounts;
use proto::names::v1 as wire;
use proto::names::v1::names_server::Names;
use proto::objects::v1 as object;
use proto::objects::v1::objects_server::Objects;
use proto::registry::v1 as registry;
use proto::registry::v1::registry_server::Registry;
use proto::replication::v1 as copies;
use proto::replication::v1::replication_server::Replication;
use proto::tier::v1 as tier;
use proto::tier::v1::tiers_server::Tiers;
use proto::trash::v1 as trash;
use proto::trash::v1::trash_server::Trash;
use proto::webhooks::v1 as webhook;
use proto::webhooks::v1::webhooks_server::Webhooks;

use crate::access::api::{
    create_user, get_ticket_rules, list_users, login, logout, set_password, set_quota, set_role, set_user_enabled,
    who_am_i,
};
use crate::clusters::api::{heartbeat, order_node, retire_cluster, set_repair};
use crate::context::call::{Call, serve};
use crate::context::{Context, retries};
use crate::files::api::{
    batch_delete, batch_resolve, batch_stat, delete, list, make_directory, rename, report_cache_use, resolve, stat,
};
use crate::replication::api::poll_copies;
use crate::status::api::gateways;
use crate::trash::api::{empty_trash, forecast, list_trash, restore_trash};
use crate::uploads::api::{abort_upload, batch_open_upload, begin_moves, get_upload, open_upload, publish, put_files};
use crate::{
    access, audit, backups, buckets, changes, delegations, enrollment, folds, mounts, objects, replication, search,
    snapshots, sso, status, stores, tiers, uploads, webhooks,
};

#[derive(Clone, Debug)]
pub(crate) struct NamesService(pub(crate) Arc<Context>);

/// Client requests about deleted and replaced versions.
#[derive(Clone, Debug)]
pub(crate) struct TrashService(pub(crate) Arc<Context>);

#[derive(Clone, Debug)]
pub(crate) struct RegistryService(pub(crate) Arc<Context>);

/// Client requests about buckets, groups, grants, access keys and the audit log.
#[derive(Clone, Debug)]
pub(crate) struct AccessService(pub(crate) Arc<Context>);

/// Requests from administrators about copies across clusters.
#[derive(Clone, Debug)]
pub(crate) struct ReplicationService(pub(crate) Arc<Context>);

/// Requests from administrators about backups and rebuilt groups.
#[derive(Clone, Debug)]
pub(crate) struct BackupsService(pub(crate) Arc<Context>);

/// Requests from administrators about lost content.
#[derive(Clone, Debug)]
pub(crate) struct LossesService(pub(crate) Arc<Context>);

/// Requests about S3 objects (files addressed by key), including versions, copies and multipart uploads.
#[derive(Clone, Debug)]
pub(crate) struct ObjectsService(pub(crate) Arc<Context>);

/// Requests from mounts, and about their leases.
#[derive(Clone, Debug)]
pub(crate) struct MountsService(pub(crate) Arc<Context>);

/// Client requests about the configuration and the snapshots of buckets.
#[derive(Clone, Debug)]
pub(crate) struct BucketsService(pub(crate) Arc<Context>);

/// Client requests for the change feeds of buckets.
#[derive(Clone, Debug)]
pub(crate) struct ChangesService(pub(crate) Arc<Context>);

/// Requests from administrators about S3 tiers.
#[derive(Clone, Debug)]
pub(crate) struct TiersService(pub(crate) Arc<Context>);

/// Requests from administrators about webhooks.
#[derive(Clone, Debug)]
pub(crate) struct WebhooksService(pub(crate) Arc<Context>);

/// Requests from and about the machines of `dbfs server`.
#[derive(Clone, Debug)]
pub(crate) struct MachinesService(pub(crate) Arc<Context>);

/// Requests about the registry of gateways.
#[derive(Clone, Debug)]
pub(crate) struct GatewaysService(pub(crate) Arc<Context>);

/// Requests about key-value stores, from clients and from chunkservers that serve Redis clients.
#[derive(Clone, Debug)]
pub(crate) struct StoresService(pub(crate) Arc<Context>);

/// Requests from the other supernodes.
#[derive(Clone, Debug)]
pub(crate) struct AuditService(pub(crate) Arc<Context>);

/// The `handle` function of a module, or a function given by its path.
macro_rules! handler {
    ($module:ident) => {
        $module::handle
    };
    ($function:path) => {
        $function
    };
}

/// Implements a gRPC service. Each call is counted under its name, admitted to a lane, and answered by a handler
/// function in its module. A call takes one permit of the lane, or as many permits as `$weight` computes from the
/// request. `$gate` is a function of `gate.rs`, and `$retry` is a wrapper of `context/retries.rs`. `$finish` runs
/// after the permits are released.
macro_rules! calls {
    ($service:ident for $server:ident {
        $($call:ident($request:ty) -> $reply:ty = $name:literal $($module:ident)::+ in $lane:ident
            $(* $weight:path)? $(, needs $gate:ident)? $(, retry $retry:ident)?
            $(, then $finish:path)?;)+
    }) => {
        server::calls! { $service for $server(Context) {
            $($call($request) -> $reply = |context, request| Box::pin(async move {
                let lane = &context.$lane;
                $(let lane = &lane.weighted($weight(request.get_ref()));)?
                let handle = handler!($($module)::+);
                $(let handle = move |call: Call, request: $request| retries::$retry(call, request, handle);)?
                $(let handle = move |call: Call, request: $request| async move {
                    gate::$gate(&request).confirm(&call.context).await?;
                    handle(call, request).await
                };)?
                let answer = serve(context, lane, $name, request, handle).await;
                $($finish(context, &answer).await;)?
                answer
            });)+
        }}
    };
}

calls! { Names for NamesService {
    hello(wire::HelloRequest) -> wire::HelloReply = "Hello" hello in lookups;
    login(wire::LoginRequest) -> wire::LoginReply = "Login" login in clients, then login::delay_refusal;
    who_am_i(wire::WhoAmIRequest) -> wire::User = "WhoAmI" who_am_i in lookups;
    create_user(wire::CreateUserRequest) -> wire::User = "CreateUser" create_user in clients, retry replayed;
    list_users(wire::ListUsersRequest) -> wire::ListUsersReply = "ListUsers" list_users in clients;
    set_password(wire::SetPasswordRequest) -> wire::User = "SetPassword" set_password in clients, retry replayed;
    set_user_enabled(wire::SetUserEnabledRequest) -> wire::User
            = "SetUserEnabled" set_user_enabled in clients, retry replayed;
    set_role(wire::SetRoleRequest) -> wire::User = "SetRole" set_role in clients, retry replayed;
    set_quota(wire::SetQuotaRequest) -> wire::User = "SetQuota" set_quota in clients, retry replayed;
    logout(wire::LogoutRequest) -> wire::User = "Logout" logout in clients, retry replayed;
    list_buckets(wire::ListBucketsRequest) -> wire::ListBucketsReply
            = "ListBuckets" buckets::api::compat::list in clients;
    set_bucket(wire::SetBucketRequest) -> wire::Bucket
            = "SetBucket" buckets::api::compat::set_copies in clients, retry replayed;
    retire_cluster(wire::RetireClusterRequest) -> wire::RetireClusterReply
            = "RetireCluster" retire_cluster in clients, retry replayed;
    set_repair(wire::SetRepairRequest) -> wire::SetRepairReply = "SetRepair" set_repair in clients, retry recorded;
    order_node(wire::OrderNodeRequest) -> wire::OrderNodeReply = "OrderNode" order_node in clients, retry recorded;
    open_upload(wire::OpenUploadRequest) -> wire::UploadSession = "OpenUpload" open_upload in changes;
    batch_open_upload(wire::BatchOpenUploadRequest) -> wire::BatchOpenUploadReply
            = "BatchOpenUpload" batch_open_upload in changes * weight::batch_open_upload;
    put_files(wire::PutFilesRequest) -> wire::PutFilesReply = "PutFiles" put_files in changes * weight::put_files;
    get_upload(wire::GetUploadRequest) -> wire::UploadStatus = "GetUpload" get_upload in clients;
    abort_upload(wire::AbortUploadRequest) -> wire::UploadStatus
            = "AbortUpload" abort_upload in changes * weight::abort_upload;
    resolve(wire::ResolveRequest) -> wire::ResolveReply = "Resolve" resolve in lookups;
    report_cache_use(wire::ReportCacheUseRequest) -> wire::ReportCacheUseReply
            = "ReportCacheUse" report_cache_use in lookups;
    stat(wire::StatRequest) -> wire::Entry = "Stat" stat in lookups;
    list(wire::ListRequest) -> wire::ListReply = "List" list in clients;
    search(wire::SearchRequest) -> wire::SearchReply = "Search" search::api::handle in clients;
    make_directory(wire::MakeDirectoryRequest) -> wire::Entry
            = "MakeDirectory" make_directory in changes, needs make_directory, retry replayed;
    rename(wire::RenameRequest) -> wire::Entry = "Rename" rename in changes, retry replayed;
    delete(wire::DeleteRequest) -> wire::DeleteReply = "Delete" delete in changes, retry replayed;
    batch_stat(wire::BatchStatRequest) -> wire::BatchStatReply = "BatchStat" batch_stat in lookups * weight::batch_stat;
    batch_resolve(wire::BatchResolveRequest) -> wire::BatchResolveReply
            = "BatchResolve" batch_resolve in lookups * weight::batch_resolve;
    batch_delete(wire::BatchDeleteRequest) -> wire::BatchDeleteReply
            = "BatchDelete" batch_delete in changes * weight::batch_delete;
    status(wire::StatusRequest) -> wire::StatusReply = "Status" status::api::installation::handle in clients;
} }

calls! { Trash for TrashService {
    list(trash::ListRequest) -> trash::ListReply = "ListTrash" list_trash in clients;
    restore(trash::RestoreRequest) -> wire::Entry = "RestoreTrash" restore_trash in changes, retry replayed;
    empty(trash::EmptyRequest) -> trash::EmptyReply = "EmptyTrash" empty_trash in clients, retry identified;
    forecast(trash::ForecastRequest) -> trash::ForecastReply = "ForecastTrash" forecast in lookups;
} }

calls! { Registry for RegistryService {
    heartbeat(registry::HeartbeatRequest) -> registry::HeartbeatReply = "Heartbeat" heartbeat in clusters;
    publish(registry::PublishRequest) -> registry::PublishReply = "Publish" publish in clusters;
    begin_moves(registry::BeginMovesRequest) -> registry::BeginMovesReply = "BeginMoves" begin_moves in clusters;
    poll_copies(registry::PollCopiesRequest) -> registry::PollCopiesReply = "PollCopies" poll_copies in clusters;
    poll_folds(registry::PollFoldsRequest) -> registry::PollFoldsReply = "PollFolds" folds::api::poll in clusters;
    read_fold(registry::ReadFoldRequest) -> wire::ResolveReply = "ReadFold" folds::api::read in clusters;
    get_tier_rules(registry::TierRulesRequest) -> registry::TierRulesReply
            = "GetTierRules" tiers::api::rules in clusters;
    get_ticket_rules(registry::TicketRulesRequest) -> registry::TicketRules
            = "GetTicketRules" get_ticket_rules in clusters;
} }

calls! {
    Access for AccessService {
        create_bucket(sharing::CreateBucketRequest) -> wire::Bucket
            = "CreateBucket" buckets::api::compat::create in changes, retry replayed;
        delete_bucket(sharing::DeleteBucketRequest) -> sharing::Changed
            = "DeleteBucket" buckets::api::delete::handle in changes;
        remove_user(sharing::RemoveUserRequest) -> sharing::Changed
            = "RemoveUser" access::api::groups::remove_user in changes;
        create_group(sharing::CreateGroupRequest) -> sharing::Changed
            = "CreateGroup" access::api::groups::create in changes;
        delete_group(sharing::DeleteGroupRequest) -> sharing::Changed
            = "DeleteGroup" access::api::groups::delete in changes;
        change_members(sharing::ChangeMembersRequest) -> sharing::Changed
            = "ChangeMembers" access::api::groups::change_members in changes;
        list_groups(sharing::ListGroupsRequest) -> sharing::ListGroupsReply
            = "ListGroups" access::api::groups::list in clients;
        change_grant(sharing::ChangeGrantRequest) -> sharing::Changed
            = "ChangeGrant" access::api::grants::change in changes, needs change_grant;
        list_grants(sharing::ListGrantsRequest) -> sharing::ListGrantsReply
            = "ListGrants" access::api::grants::list in clients;
        explain(sharing::ExplainRequest) -> sharing::ExplainReply = "Explain" access::api::grants::explain in clients;
        create_key(sharing::CreateKeyRequest) -> sharing::CreateKeyReply
            = "CreateKey" access::api::keys::create in changes, retry identified;
        list_keys(sharing::ListKeysRequest) -> sharing::ListKeysReply = "ListKeys" access::api::keys::list in lookups;
        revoke_key(sharing::RevokeKeyRequest) -> sharing::Changed = "RevokeKey" access::api::keys::revoke in changes;
        login_with_key(sharing::LoginWithKeyRequest) -> wire::LoginReply
            = "LoginWithKey" access::api::keys::login in lookups, then login::delay_refusal;
        login_anonymously(sharing::LoginAnonymouslyRequest) -> wire::LoginReply
            = "LoginAnonymously" access::api::public::login in lookups;
        describe_sso(sharing::DescribeSsoRequest) -> sharing::DescribeSsoReply
            = "DescribeSso" sso::api::describe in lookups;
        begin_sso(sharing::BeginSsoRequest) -> sharing::BeginSsoReply = "BeginSso" sso::api::begin in sso_logins;
        finish_sso(sharing::FinishSsoRequest) -> sharing::FinishSsoReply = "FinishSso" sso::api::finish in sso_logins;
        list_identities(sharing::ListIdentitiesRequest) -> sharing::ListIdentitiesReply
            = "ListIdentities" sso::identities::list in clients;
        relink_user(sharing::RelinkUserRequest) -> sharing::Changed = "RelinkUser" sso::identities::relink in changes;
        create_share(sharing::CreateShareRequest) -> sharing::Share
            = "CreateShare" access::api::shares::create in changes, retry replayed;
        list_shares(sharing::ListSharesRequest) -> sharing::ListSharesReply
            = "ListShares" access::api::shares::list in clients;
        list_shares_below(sharing::ListSharesBelowRequest) -> sharing::ListSharesBelowReply
            = "ListSharesBelow" access::api::shares::list_below in clients;
        revoke_share(sharing::RevokeShareRequest) -> sharing::Changed
            = "RevokeShare" access::api::shares::revoke in changes;
        open_share(sharing::OpenShareRequest) -> sharing::OpenShareReply
            = "OpenShare" access::api::shares::open in clients, retry identified;
        save_upload_progress(sharing::SaveUploadProgressRequest) -> sharing::Changed
            = "SaveUploadProgress" uploads::api::progress::save in changes;
        load_upload_progress(sharing::LoadUploadProgressRequest) -> sharing::LoadUploadProgressReply
            = "LoadUploadProgress" uploads::api::progress::load in clients;
        read_audit(sharing::ReadAuditRequest) -> sharing::ReadAuditReply = "ReadAudit" audit::api::read in clients;
    }
}

calls! {
    Objects for ObjectsService {
        authenticate(object::AuthenticateRequest) -> object::AuthenticateReply
            = "Authenticate" objects::api::for_gateways::authenticate in lookups;
        get_cors_rules(object::GetCorsRulesRequest) -> object::CorsRules
            = "GetCorsRules" objects::api::for_gateways::cors_rules in lookups;
        get_bucket_settings(object::GetBucketSettingsRequest) -> object::GetBucketSettingsReply
            = "GetBucketSettings" objects::api::get::bucket_settings in lookups;
        get_object(object::GetObjectRequest) -> object::GetObjectReply
            = "GetObject" objects::api::get::object in lookups;
        batch_get_object(object::BatchGetObjectRequest) -> object::BatchGetObjectReply
            = "BatchGetObject" objects::api::get::batch in lookups * weight::batch_get_object;
        list_objects(object::ListObjectsRequest) -> object::ListObjectsReply
            = "ListObjects" objects::api::list::objects in clients;
        list_multipart_uploads(object::ListMultipartUploadsRequest) -> object::ListMultipartUploadsReply
            = "ListMultipartUploads" objects::api::list::multipart_uploads in clients;
        list_parts(object::ListPartsRequest) -> object::ListPartsReply
            = "ListParts" objects::api::list::parts in clients;
        find_import(object::FindImportRequest) -> object::FindImportReply
            = "FindImport" objects::api::find_import::handle in lookups, needs find_import;
        change_objects(object::ChangeObjectsRequest) -> object::ChangeObjectsReply
            = "ChangeObjects" objects::api::change::handle in changes * weight::change_objects, needs change_objects;
    }
}

calls! {
    Mounts for MountsService {
        // Takes its permit for lookups only after it has waited for pending changes.
        lookup(mount::LookupRequest) -> mount::LookupReply = "Lookup" mounts::api::read::lookup in clients;
        read_directory(mount::ReadDirectoryRequest) -> mount::ReadDirectoryReply
            = "ReadDirectory" mounts::api::read::directory in clients;
        get_space(mount::GetSpaceRequest) -> mount::Space = "GetSpace" mounts::api::read::space in lookups;
        change_files(mount::ChangeFilesRequest) -> mount::ChangeFilesReply
            = "ChangeFiles" mounts::api::change_files::handle in changes * weight::change_files;
        // A renewal must not wait behind the mount's own changes.
        register(mount::RegisterRequest) -> mount::RegisterReply
            = "Register" mounts::api::register::handle in clients, retry replayed;
        list_mounts(mount::ListMountsRequest) -> mount::ListMountsReply
            = "ListMounts" mounts::api::read::mounts in clients;
        break_lease(mount::BreakLeaseRequest) -> mount::BreakLeaseReply
            = "BreakLease" mounts::api::register::break_lease in clients;
        delegate(mount::DelegateRequest) -> mount::DelegateReply = "Delegate" delegations::api::grant in changes;
        poll_delegations(mount::PollDelegationsRequest) -> mount::PollDelegationsReply
            = "PollDelegations" delegations::api::poll in polls;
        return_delegations(mount::ReturnDelegationsRequest) -> mount::ReturnDelegationsReply
            = "ReturnDelegations" delegations::api::give_back in clients;
    }
}

calls! {
    Stores for StoresService {
        create_store(kv::CreateStoreRequest) -> kv::Store
            = "CreateStore" stores::api::change::create in changes, retry replayed;
        update_store(kv::UpdateStoreRequest) -> kv::Store
            = "UpdateStore" stores::api::change::update in changes, retry replayed;
        drop_store(kv::DropStoreRequest) -> kv::DropStoreReply = "DropStore" stores::api::change::delete in changes;
        restore_store(kv::RestoreStoreRequest) -> kv::Store
            = "RestoreStore" stores::api::change::restore in changes, retry replayed;
        purge_store(kv::PurgeStoreRequest) -> kv::DropStoreReply = "PurgeStore" stores::api::change::purge in changes;
        recover_store(kv::RecoverStoreRequest) -> kv::Store
            = "RecoverStore" stores::api::recover::handle in changes, retry recorded;
        list_stores(kv::ListStoresRequest) -> kv::ListStoresReply = "ListStores" stores::api::list::handle in clients;
        open_store(kv::OpenStoreRequest) -> kv::OpenStoreReply = "OpenStore" stores::api::open::handle in lookups;
    }
}

calls! {
    Audit for AuditService {
        append(audit_log::AppendRequest) -> audit_log::AppendReply = "AppendAudit" audit::api::append in clusters;
    }
}

calls! {
    Replication for ReplicationService {
        drain_cluster(copies::DrainClusterRequest) -> wire::ReplicationStatus
            = "DrainCluster" replication::api::admin::drain in clients, retry recorded;
        limit_replication(copies::LimitReplicationRequest) -> wire::ReplicationStatus
            = "LimitReplication" replication::api::admin::limit in clients, retry recorded;
        link_clusters(copies::LinkClustersRequest) -> copies::LinkClustersReply
            = "LinkClusters" replication::api::admin::link in clients, retry replayed;
        get_replication(copies::GetReplicationRequest) -> wire::ReplicationStatus
            = "GetReplication" replication::api::admin::get in clients;
        list_backlog(copies::ListBacklogRequest) -> copies::ListBacklogReply
            = "ListBacklog" replication::api::admin::list_backlog in clients;
    }
}

calls! {
    Buckets for BucketsService {
        list_bucket_configs(bucket::ListBucketConfigsRequest) -> bucket::ListBucketConfigsReply
            = "ListBucketConfigs" buckets::api::list::handle in clients;
        configure_bucket(bucket::ConfigureBucketRequest) -> bucket::ConfigureBucketReply
            = "ConfigureBucket" buckets::api::configure::handle in changes, retry replayed;
        list_snapshots(bucket::ListSnapshotsRequest) -> bucket::ListSnapshotsReply
            = "ListSnapshots" snapshots::api::list in clients;
        change_snapshot(bucket::ChangeSnapshotRequest) -> bucket::ChangeSnapshotReply
            = "ChangeSnapshot" snapshots::api::change in changes;
        diff_snapshots(bucket::DiffSnapshotsRequest) -> bucket::DiffSnapshotsReply
            = "DiffSnapshots" snapshots::api::diff in clients;
    }
}

calls! {
    Changes for ChangesService {
        watch(feed::WatchRequest) -> feed::WatchReply = "Watch" changes::api::watch in watches;
    }
}

calls! {
    Tiers for TiersService {
        change_tiers(tier::ChangeTiersRequest) -> tier::ChangeTiersReply
            = "ChangeTiers" tiers::api::change in clients, retry replayed;
        list_tiers(tier::ListTiersRequest) -> tier::ListTiersReply = "ListTiers" tiers::api::list in clients;
    }
}

calls! {
    Backups for BackupsService {
        read_snapshot(backup::ReadSnapshotRequest) -> backup::SnapshotPiece
            = "ReadSnapshot" backups::api::backup::read in clients;
        record_backup(backup::RecordBackupRequest) -> backup::RecordBackupReply
            = "RecordBackup" backups::api::backup::record in clients;
        list_backups(backup::ListBackupsRequest) -> backup::ListBackupsReply
            = "ListBackups" backups::api::backup::list in clients;
        reconcile(backup::ReconcileRequest) -> backup::ReconcileReply
            = "Reconcile" backups::api::reconcile::reconcile in clients;
        confirm_recovery(backup::ConfirmRecoveryRequest) -> backup::ConfirmRecoveryReply
            = "ConfirmRecovery" backups::api::reconcile::confirm in clients, retry identified;
    }
}

calls! {
    Losses for LossesService {
        list_references(loss::ListReferencesRequest) -> loss::ListReferencesReply
            = "ListReferences" crate::losses::api::list::handle in clients;
        write_off(loss::WriteOffRequest) -> loss::WriteOffReply
            = "WriteOff" crate::losses::api::write_off::handle in clients, retry replayed;
    }
}

calls! {
    Gateways for GatewaysService {
        heartbeat(gateway::HeartbeatRequest) -> gateway::HeartbeatReply
            = "GatewayHeartbeat" gateways::heartbeat in lookups;
        locate(gateway::LocateRequest) -> gateway::LocateReply = "LocateGateway" gateways::locate in lookups;
    }
}

calls! {
    Webhooks for WebhooksService {
        change_webhook(webhook::ChangeWebhookRequest) -> webhook::ChangeWebhookReply
            = "ChangeWebhook" webhooks::api::change in clients, retry replayed;
        list_webhooks(webhook::ListWebhooksRequest) -> webhook::ListWebhooksReply
            = "ListWebhooks" webhooks::api::list in clients;
    }
}

calls! {
    Machines for MachinesService {
        set_authority(machines::SetAuthorityRequest) -> machines::SetAuthorityReply
            = "SetAuthority" enrollment::api::authority::set in clients, retry replayed;
        get_authority(machines::GetAuthorityRequest) -> machines::Authority
            = "GetAuthority" enrollment::api::authority::get in clients;
        invite(machines::InviteRequest) -> machines::InviteReply
            = "Invite" enrollment::api::admin::invite in clients, retry replayed;
        join_machine(machines::JoinMachineRequest) -> machines::Membership
            = "JoinMachine" enrollment::api::join::handle in clients;
        check_in(machines::CheckInRequest) -> machines::CheckInReply
            = "CheckIn" enrollment::api::check_in::handle in clients;
        login_machine(machines::LoginMachineRequest) -> wire::LoginReply
            = "LoginMachine" enrollment::api::login::handle in clients;
        remove_machine(machines::RemoveMachineRequest) -> machines::RemoveMachineReply
            = "RemoveMachine" enrollment::api::admin::remove in clients, retry replayed;
        list_invitations(machines::ListInvitationsRequest) -> machines::ListInvitationsReply
            = "ListInvitations" enrollment::api::admin::list_invitations in clients;
        withdraw_invitation(machines::WithdrawInvitationRequest) -> machines::WithdrawInvitationReply
            = "WithdrawInvitation" enrollment::api::admin::withdraw in clients, retry replayed;
        get_settings(machines::GetSettingsRequest) -> machines::GetSettingsReply
            = "GetSettings" enrollment::api::settings::get in clients;
        change_setting(machines::ChangeSettingRequest) -> machines::ChangeSettingReply
            = "ChangeSetting" enrollment::api::settings::change in clients, retry replayed;
        get_own_settings(machines::GetOwnSettingsRequest) -> machines::GetOwnSettingsReply
            = "GetOwnSettings" enrollment::api::settings::get_own in clients;
    }
}
