//! The table of a supernode's RPCs. A row says everything about its RPC that is not in the handler, which is in the
//! `api` module of a feature. An RPC without a row does not compile, and neither does a row without its first three
//! clauses.
//!
//! A row begins with `method(Request) = handler in lane`. A call takes one permit of that admission lane. With `per
//! FIELD`, it is weighted by the number of items in that field, and with `* WEIGHT` by a constant (`weight.rs`). With
//! `on FIELD`, its load counts for the bucket that the field names, and with `on FIELD | OTHER` the first field that
//! names one. The items of `per` name their own (`context/call_load.rs`). The clauses follow in this order:
//!
//! | clause | meaning |
//! |---|---|
//! | `audit "ACTION"` | The action of the audit records that no command writes, such as reads and early denials |
//! | `public_read VARIANT` | The callers for whom grants to everyone count: see [`PublicRead`] |
//! | `secrets [FIELD, ...]` | The fields that the stored digest of a request would help to guess. It omits them. |
//! | or `secrets (FUNCTION)` | The same for nested fields, or for a request with a map (`identity.rs`) |
//! | `retry WRAPPER` | A wrapper of `context/retries.rs`. `unless FIELD` names the field that asks for a dry run. |
//! | `needs LEVEL for "SUBJECT"` | Refuses the call below that level (P12), or only `if` a condition holds |
//! | `name "NAME"` | The name in metrics and logs, if the method's own is ambiguous |
//! | `is_poll true` | Idle clients repeat the call, so its caller does not count as an active user |
//! | `then FUNCTION` | Runs before the answer is sent, after the permits are released |
//!
//! Every call runs through `context/call.rs` and `server::dispatch`: admission, a request id, a time limit, counters.

mod hello;
mod identity;
mod weight;

use std::sync::Arc;

use prost::bytes::Bytes;
use proto::access::v1::access_server::{Access, AccessServer};
use proto::account::owning_group;
use proto::audit::v1::audit_server::{Audit, AuditServer};
use proto::backup::v1::backups_server::{Backups, BackupsServer};
use proto::buckets::v1::buckets_server::{Buckets, BucketsServer};
use proto::changes::v1::changes_server::{Changes, ChangesServer};
use proto::control::Rpc;
use proto::gateway::v1::gateways_server::{Gateways, GatewaysServer};
use proto::kv::v1::stores_server::{Stores, StoresServer};
use proto::load::v1::load_server::{Load, LoadServer};
use proto::loss::v1::losses_server::{Losses, LossesServer};
use proto::machines::uses_sites;
use proto::machines::v1::machines_server::{Machines, MachinesServer};
use proto::mounts::v1::mounts_server::{Mounts, MountsServer};
use proto::names::v1::names_server::{Names, NamesServer};
use proto::objects::v1::objects_server::{Objects, ObjectsServer};
use proto::registry::v1::registry_server::{Registry, RegistryServer};
use proto::replication::v1::replication_server::{Replication, ReplicationServer};
use proto::tier::v1::tiers_server::{Tiers, TiersServer};
use proto::trash::v1::trash_server::{Trash, TrashServer};
use proto::webhooks::v1::webhooks_server::{Webhooks, WebhooksServer};
use server::control::Routes;

use crate::context::Context;
use crate::context::call::{Call, serve};
use crate::context::call_load::Subjects;
use crate::context::retries::{self, Keyed};
use crate::context::row::{PublicRead, Row};
use crate::model::buckets::catalog;
use crate::model::levels;
use crate::objects::apply::remembers_imports;

/// Implements every service of the table.
pub(crate) struct Service(pub(crate) Arc<Context>);

pub(crate) fn routes(context: &Arc<Context>) -> Routes {
    let service = || Service(Arc::clone(context));
    Routes::new()
        .with(NamesServer::new(service()))
        .with(TrashServer::new(service()))
        .with(AccessServer::new(service()))
        .with(ObjectsServer::new(service()))
        .with(MountsServer::new(service()))
        .with(StoresServer::new(service()))
        .with(ReplicationServer::new(service()))
        .with(BucketsServer::new(service()))
        .with(ChangesServer::new(service()))
        .with(TiersServer::new(service()))
        .with(BackupsServer::new(service()))
        .with(LossesServer::new(service()))
        .with(GatewaysServer::new(service()))
        .with(LoadServer::new(service()))
        .with(WebhooksServer::new(service()))
        .with(MachinesServer::new(service()))
        .with_internal(RegistryServer::new(service()))
        .with_internal(AuditServer::new(service()))
}

/// Encodes `$request` as its clause `secrets` says.
macro_rules! encode_without {
    ([], $request:expr) => {
        $request.encode_request()
    };
    ([$($secret:ident),+], $request:expr) => {{
        let mut masked = $request.clone();
        $(identity::mask(&mut masked.$secret);)+
        masked.encode_request()
    }};
    (($function:path), $request:expr) => {
        $function($request)
    };
}

/// Implements the gRPC `$service` of `proto::$package` from its rows.
macro_rules! calls {
    ($service:ident in $package:ident {$(
        $method:ident($request:ident) = $($handler:ident)::+ in $lane:ident
        $(on $($about:ident)|+)? $(per $items:ident)? $(* $weight:path)?,
        audit $action:literal, public_read $public_read:ident, secrets $secrets:tt
        $(, retry $retry:ident $(unless $dry_run:ident)?)?
        $(, needs $level:ident for $subject:literal $(if |$asked:ident| $condition:expr)?)?
        $(, name $name:literal)?
        $(, is_poll $is_poll:literal)?
        $(, then $($finish:ident)::+)?;
    )+}) => {
        const _: () = {
            use proto::$package::v1::{$($request),+};

            $(impl Keyed for $request {
                fn identity(&self) -> Bytes {
                    encode_without!($secrets, self)
                }

                $($(fn is_dry_run(&self) -> bool {
                    self.$dry_run
                })?)?
            })+

            server::calls! { $service for Service(Context) {
                $($method($request) -> <$request as Rpc>::Reply = |context, request| Box::pin(async move {
                    const ROW: Row = Row {
                        $(name: $name,)?
                        $(is_poll: $is_poll,)?
                        ..Row::new(<$request as Rpc>::PATH, $action, PublicRead::$public_read)
                    };
                    let lane = &context.$lane;
                    $(let lane = &lane.weighted(weight::$lane(request.get_ref().$items.len()));)?
                    $(let lane = &lane.weighted($weight);)?
                    let handle = crate::$($handler)::+;
                    $(let handle = move |call: Call, request: $request| retries::$retry(call, request, handle);)?
                    $(let handle = move |call: Call, request: $request| async move {
                        $(if matches!(&request, $asked if $condition))? {
                            call.context.confirm_level(levels::$level, $subject).await?;
                        }
                        handle(call, request).await
                    };)?
                    let subjects = Subjects::none()
                        $($(.or(&request.get_ref().$about))+)?
                        $(.per(request.get_ref().$items.as_slice()))?;
                    let answer = serve(context, lane, &ROW, subjects, request, handle).await;
                    $(crate::$($finish)::+(context, &answer).await;)?
                    answer
                });)+
            }}
        };
    };
}

calls! { Names in names {
    hello(HelloRequest) = api::hello::handle in lookups,
        audit "hello", public_read No, secrets [];
    login(LoginRequest) = access::api::login::handle in clients,
        audit "login", public_read No, secrets [password], then access::api::login::delay_refusal;
    who_am_i(WhoAmIRequest) = access::api::who_am_i::handle in lookups,
        audit "whoami", public_read Anonymous, secrets [];
    create_user(CreateUserRequest) = access::api::create_user::handle in clients,
        audit "user.add", public_read No, secrets [password, password_hash], retry replayed;
    list_users(ListUsersRequest) = access::api::list_users::handle in clients,
        audit "user.list", public_read No, secrets [];
    set_password(SetPasswordRequest) = access::api::set_password::handle in clients,
        audit "user.password", public_read No, secrets [password], retry replayed;
    set_user_enabled(SetUserEnabledRequest) = access::api::set_user_enabled::handle in clients,
        audit "user.enable", public_read No, secrets [], retry replayed;
    set_role(SetRoleRequest) = access::api::set_role::handle in clients,
        audit "user.role", public_read No, secrets [], retry replayed;
    set_quota(SetQuotaRequest) = access::api::set_quota::handle in clients,
        audit "user.quota", public_read No, secrets [], retry replayed;
    logout(LogoutRequest) = access::api::logout::handle in clients,
        audit "logout", public_read No, secrets [], retry replayed;
    list_buckets(ListBucketsRequest) = buckets::api::compat::list in clients,
        audit "bucket.list", public_read No, secrets [];
    set_bucket(SetBucketRequest) = buckets::api::compat::set_copies in clients on name,
        audit "bucket.set", public_read No, secrets [], retry replayed;
    retire_cluster(RetireClusterRequest) = clusters::api::retire_cluster::handle in clients,
        audit "cluster.retire", public_read No, secrets [], retry replayed;
    set_repair(SetRepairRequest) = clusters::api::set_repair::handle in clients,
        audit "cluster.repair", public_read No, secrets [], retry recorded;
    order_node(OrderNodeRequest) = clusters::api::order_node::handle in clients,
        audit "node.order", public_read No, secrets [], retry recorded unless dry_run;
    open_upload(OpenUploadRequest) = uploads::api::open_upload::handle in changes on path,
        audit "upload", public_read No, secrets [];
    batch_open_upload(BatchOpenUploadRequest) = uploads::api::batch_open_upload::handle in changes per items,
        audit "upload", public_read No, secrets [];
    put_files(PutFilesRequest) = uploads::api::put_files::handle in changes per files,
        audit "upload", public_read No, secrets [];
    get_upload(GetUploadRequest) = uploads::api::get_upload::handle in clients,
        audit "upload", public_read No, secrets [];
    abort_upload(AbortUploadRequest) = uploads::api::abort_upload::handle in changes * weight::ABORT,
        audit "upload", public_read No, secrets [];
    resolve(ResolveRequest) = files::api::resolve::handle in lookups on path,
        audit "download", public_read Anonymous, secrets [];
    report_cache_use(ReportCacheUseRequest) = files::api::report_cache_use::handle in lookups,
        audit "reportcacheuse", public_read Anonymous, secrets [];
    stat(StatRequest) = files::api::stat::handle in lookups on path,
        audit "stat", public_read Anonymous, secrets [];
    list(ListRequest) = files::api::list::handle in clients on path,
        audit "list", public_read Anonymous, secrets [];
    search(SearchRequest) = search::api::handle in clients on path,
        audit "search", public_read Users, secrets [];
    sum_tree(SumTreeRequest) = search::api::sum_tree in clients on path,
        audit "list", public_read Users, secrets [], needs LEVEL_22 for "sums by user and by age";
    make_directory(MakeDirectoryRequest) = files::api::make_directory::handle in changes on path,
        audit "mkdir", public_read No, secrets (identity::of_new_directory), retry replayed,
        needs FULL_RESTORES for "options for existing directories" if |request| request.existing != 0;
    rename(RenameRequest) = files::api::rename::handle in changes on from,
        audit "move", public_read No, secrets [], retry replayed;
    delete(DeleteRequest) = files::api::delete::handle in changes on path,
        audit "delete", public_read No, secrets [], retry replayed;
    batch_stat(BatchStatRequest) = files::api::batch_stat::handle in lookups per items,
        audit "stat", public_read Anonymous, secrets [];
    batch_resolve(BatchResolveRequest) = files::api::batch_resolve::handle in lookups per items,
        audit "download", public_read Anonymous, secrets [];
    batch_delete(BatchDeleteRequest) = files::api::batch_delete::handle in changes per items,
        audit "delete", public_read No, secrets [];
    status(StatusRequest) = status::api::installation::handle in clients,
        audit "status", public_read No, secrets [];
} }

calls! { Trash in trash {
    list(ListRequest) = trash::api::list_trash::handle in clients on path,
        audit "trash.list", public_read No, secrets [], name "ListTrash";
    restore(RestoreRequest) = trash::api::restore_trash::handle in changes on to,
        audit "trash.restore", public_read No, secrets [], retry replayed, name "RestoreTrash";
    empty(EmptyRequest) = trash::api::empty_trash::handle in clients on path,
        audit "trash.empty", public_read No, secrets [], retry identified, name "EmptyTrash";
    forecast(ForecastRequest) = trash::api::forecast::handle in lookups on path,
        audit "stat", public_read No, secrets [], name "ForecastTrash";
} }

calls! { Registry in registry {
    heartbeat(HeartbeatRequest) = clusters::api::heartbeat::handle in clusters,
        audit "heartbeat", public_read No, secrets [];
    publish(PublishRequest) = uploads::api::publish::handle in clusters,
        audit "publish", public_read No, secrets [];
    begin_moves(BeginMovesRequest) = uploads::api::begin_moves::handle in clusters,
        audit "beginmoves", public_read No, secrets [];
    poll_copies(PollCopiesRequest) = replication::api::poll_copies::handle in clusters,
        audit "pollcopies", public_read No, secrets [];
    poll_folds(PollFoldsRequest) = folds::api::poll in clusters,
        audit "pollfolds", public_read No, secrets [];
    read_fold(ReadFoldRequest) = folds::api::read in clusters,
        audit "readfold", public_read No, secrets [];
    get_tier_rules(TierRulesRequest) = tiers::api::rules in clusters,
        audit "gettierrules", public_read No, secrets [];
    get_ticket_rules(TicketRulesRequest) = access::api::get_ticket_rules::handle in clusters,
        audit "getticketrules", public_read No, secrets [];
} }

calls! { Access in access {
    create_bucket(CreateBucketRequest) = buckets::api::compat::create in changes on name,
        audit "bucket.create", public_read No, secrets [], retry replayed;
    delete_bucket(DeleteBucketRequest) = buckets::api::delete::handle in changes on name,
        audit "bucket.delete", public_read No, secrets [];
    remove_user(RemoveUserRequest) = access::api::groups::remove_user in changes,
        audit "user.remove", public_read No, secrets [];
    hand_over_user(HandOverUserRequest) = access::api::hand_over::handle in changes,
        audit "user.remove", public_read No, secrets [], retry replayed unless dry_run,
        needs HEIRS for "handovers of a user's files";
    set_user_defaults(SetUserDefaultsRequest) = access::api::set_quota::set_default in changes,
        audit "user.defaults", public_read No, secrets [], needs USER_DEFAULTS for "default quotas";
    create_group(CreateGroupRequest) = access::api::groups::create in changes,
        audit "group.create", public_read No, secrets [];
    delete_group(DeleteGroupRequest) = access::api::groups::delete in changes,
        audit "group.delete", public_read No, secrets [];
    change_members(ChangeMembersRequest) = access::api::groups::change_members in changes,
        audit "group.members", public_read No, secrets [];
    list_groups(ListGroupsRequest) = access::api::groups::list in clients,
        audit "group.list", public_read No, secrets [];
    change_grant(ChangeGrantRequest) = access::api::grants::change in changes on path,
        audit "grant.change", public_read No, secrets [],
        needs ENTRY_GRANTS for "shares that belong to a file or directory" if |request| request.kind != 0;
    list_grants(ListGrantsRequest) = access::api::grants::list in clients on path,
        audit "grant.list", public_read Users, secrets [];
    explain(ExplainRequest) = access::api::grants::explain in clients on path,
        audit "grant.explain", public_read Users, secrets [];
    create_key(CreateKeyRequest) = access::api::keys::create in changes,
        audit "key.create", public_read No, secrets [secret_access_key], retry identified;
    list_keys(ListKeysRequest) = access::api::keys::list in lookups,
        audit "key.list", public_read No, secrets [];
    revoke_key(RevokeKeyRequest) = access::api::keys::revoke in changes,
        audit "key.revoke", public_read No, secrets [];
    login_with_key(LoginWithKeyRequest) = access::api::keys::login in lookups,
        audit "login", public_read No, secrets [secret_access_key], then access::api::login::delay_refusal;
    login_anonymously(LoginAnonymouslyRequest) = access::api::public::login in lookups,
        audit "loginanonymously", public_read No, secrets [];
    describe_sso(DescribeSsoRequest) = sso::api::describe in lookups,
        audit "describesso", public_read No, secrets [];
    begin_sso(BeginSsoRequest) = sso::api::begin in sso_logins,
        audit "beginsso", public_read No, secrets [];
    finish_sso(FinishSsoRequest) = sso::api::finish in sso_logins,
        audit "login", public_read No, secrets [attempt, code];
    list_identities(ListIdentitiesRequest) = sso::identities::list in clients,
        audit "user.list", public_read No, secrets [];
    relink_user(RelinkUserRequest) = sso::identities::relink in changes,
        audit "user.relink", public_read No, secrets [];
    create_share(CreateShareRequest) = access::api::shares::create in changes on path,
        audit "share.create", public_read No, secrets [password], retry replayed;
    list_shares(ListSharesRequest) = access::api::shares::list in clients,
        audit "share.list", public_read No, secrets [];
    list_shares_below(ListSharesBelowRequest) = access::api::shares::list_below in clients on path,
        audit "share.list", public_read No, secrets [];
    revoke_share(RevokeShareRequest) = access::api::shares::revoke in changes,
        audit "share.revoke", public_read No, secrets [];
    open_share(OpenShareRequest) = access::api::shares::open in clients,
        audit "share.open", public_read No, secrets [secret, password, unlock], retry identified;
    save_upload_progress(SaveUploadProgressRequest) = uploads::api::progress::save in changes,
        audit "upload", public_read No, secrets [];
    load_upload_progress(LoadUploadProgressRequest) = uploads::api::progress::load in clients,
        audit "upload", public_read No, secrets [];
    read_audit(ReadAuditRequest) = audit::api::read in clients,
        audit "audit.read", public_read No, secrets [];
} }

calls! { Objects in objects {
    authenticate(AuthenticateRequest) = objects::api::for_gateways::authenticate in lookups,
        audit "login", public_read No, secrets [];
    get_cors_rules(GetCorsRulesRequest) = objects::api::for_gateways::cors_rules in lookups on bucket,
        audit "bucket.list", public_read No, secrets [];
    get_bucket_settings(GetBucketSettingsRequest) = objects::api::get::bucket_settings in lookups on bucket,
        audit "bucket.list", public_read Anonymous, secrets [];
    get_object(GetObjectRequest) = objects::api::get::object in lookups on path | bucket,
        audit "download", public_read Anonymous, secrets [];
    batch_get_object(BatchGetObjectRequest) = objects::api::get::batch in lookups per items,
        audit "download", public_read Anonymous, secrets [];
    list_objects(ListObjectsRequest) = objects::api::list::objects in clients on path | bucket,
        audit "list", public_read Anonymous, secrets [];
    list_multipart_uploads(ListMultipartUploadsRequest) = objects::api::list::multipart_uploads in clients on bucket,
        audit "list", public_read No, secrets [];
    list_parts(ListPartsRequest) = objects::api::list::parts in clients on bucket,
        audit "list", public_read Anonymous, secrets [];
    find_import(FindImportRequest) = objects::api::find_import::handle in lookups on bucket,
        audit "list", public_read No, secrets [], needs PAST_IMPORTS for "records of imports";
    change_objects(ChangeObjectsRequest) = objects::api::change::handle in changes per changes,
        audit "object.change", public_read No, secrets [],
        needs PAST_IMPORTS for "records of imports" if |request| remembers_imports(&request.changes);
} }

calls! { Mounts in mounts {
    // Takes its permit for lookups only after it has waited for pending changes.
    lookup(LookupRequest) = mounts::api::read::lookup in clients on path | place,
        audit "download", public_read Users, secrets [];
    read_directory(ReadDirectoryRequest) = mounts::api::read::directory in clients on directory,
        audit "list", public_read Users, secrets [];
    get_space(GetSpaceRequest) = mounts::api::read::space in lookups on directory,
        audit "stat", public_read Users, secrets [];
    change_files(ChangeFilesRequest) = mounts::api::change_files::handle in changes per changes,
        audit "mount.change", public_read No, secrets [];
    // A renewal must not wait behind the mount's own changes.
    register(RegisterRequest) = mounts::api::register::handle in clients,
        audit "mount.begin", public_read Users, secrets [], retry replayed;
    list_mounts(ListMountsRequest) = mounts::api::read::mounts in clients on locks_at,
        audit "lease.list", public_read No, secrets [];
    break_lease(BreakLeaseRequest) = mounts::api::register::break_lease in clients,
        audit "lease.break", public_read No, secrets [];
    delegate(DelegateRequest) = delegations::api::grant in changes on directory,
        audit "mount.delegation", public_read No, secrets [];
    poll_delegations(PollDelegationsRequest) = delegations::api::poll in polls,
        audit "mount.delegation", public_read No, secrets [], is_poll true;
    return_delegations(ReturnDelegationsRequest) = delegations::api::give_back in clients,
        audit "mount.delegation", public_read No, secrets [];
} }

calls! { Stores in kv {
    create_store(CreateStoreRequest) = stores::api::change::create in changes,
        audit "kv.create", public_read No, secrets [], retry replayed,
        needs GROUP_OWNERS for "stores of groups" if |request| owning_group(&request.owner).is_some();
    update_store(UpdateStoreRequest) = stores::api::change::update in changes,
        audit "kv.set", public_read No, secrets [], retry replayed;
    drop_store(DropStoreRequest) = stores::api::change::delete in changes,
        audit "kv.drop", public_read No, secrets [];
    restore_store(RestoreStoreRequest) = stores::api::change::restore in changes,
        audit "kv.restore", public_read No, secrets [], retry replayed;
    purge_store(PurgeStoreRequest) = stores::api::change::purge in changes,
        audit "kv.purge", public_read No, secrets [];
    recover_store(RecoverStoreRequest) = stores::api::recover::handle in changes,
        audit "kv.recover", public_read No, secrets [], retry recorded;
    list_stores(ListStoresRequest) = stores::api::list::handle in clients,
        audit "kv.list", public_read No, secrets [];
    open_store(OpenStoreRequest) = stores::api::open::handle in lookups on name,
        audit "kv.open", public_read No, secrets [];
} }

calls! { Audit in audit {
    append(AppendRequest) = audit::api::append in clusters,
        audit "appendaudit", public_read No, secrets [], name "AppendAudit";
} }

calls! { Replication in replication {
    drain_cluster(DrainClusterRequest) = replication::api::admin::drain in clients,
        audit "cluster.drain", public_read No, secrets [], retry recorded unless dry_run;
    limit_replication(LimitReplicationRequest) = replication::api::admin::limit in clients,
        audit "replication.limit", public_read No, secrets [], retry recorded;
    link_clusters(LinkClustersRequest) = replication::api::admin::link in clients,
        audit "cluster.link", public_read No, secrets [], retry replayed unless dry_run;
    set_cluster_site(SetClusterSiteRequest) = replication::api::admin::set_site in clients,
        audit "cluster.set", public_read No, secrets [], retry replayed unless dry_run,
        needs SITES for "commands that set a site";
    get_replication(GetReplicationRequest) = replication::api::admin::get in clients,
        audit "replication.status", public_read No, secrets [];
    list_backlog(ListBacklogRequest) = replication::api::admin::list_backlog in clients,
        audit "replication.status", public_read No, secrets [];
} }

calls! { Buckets in buckets {
    list_bucket_configs(ListBucketConfigsRequest) = buckets::api::list::handle in clients,
        audit "bucket.list", public_read No, secrets [];
    configure_bucket(ConfigureBucketRequest) = buckets::api::configure::handle in changes on name,
        audit "bucket.set", public_read No, secrets [], retry replayed unless dry_run,
        needs LATEST for "these settings of a bucket"
            if |request| catalog::level_of(request.config.as_ref()) > levels::PREVIOUS_LEVEL
                || request.config.as_ref().is_some_and(|config| owning_group(config.owner()).is_some());
    set_path_quota(SetPathQuotaRequest) = quotas::api::set in changes on path,
        audit "quota.set", public_read No, secrets [], retry replayed unless dry_run,
        needs DIRECTORY_QUOTAS for "quotas of paths";
    list_path_quotas(ListPathQuotasRequest) = quotas::api::list in clients on path,
        audit "quota.list", public_read No, secrets [];
    get_room(GetRoomRequest) = quotas::api::room in lookups on path,
        audit "quota.room", public_read No, secrets [];
    list_snapshots(ListSnapshotsRequest) = snapshots::api::list in clients on bucket,
        audit "snapshot.list", public_read No, secrets [];
    change_snapshot(ChangeSnapshotRequest) = snapshots::api::change in changes on bucket,
        audit "snapshot.change", public_read No, secrets [];
    diff_snapshots(DiffSnapshotsRequest) = snapshots::api::diff in clients on bucket,
        audit "snapshot.diff", public_read No, secrets [];
} }

calls! { Changes in changes {
    watch(WatchRequest) = changes::api::watch in watches on path,
        audit "watch", public_read No, secrets [], is_poll true;
} }

calls! { Tiers in tier {
    change_tiers(ChangeTiersRequest) = tiers::api::change in clients,
        audit "tier.change", public_read No, secrets (identity::of_tier_change), retry replayed unless dry_run;
    list_tiers(ListTiersRequest) = tiers::api::list in clients,
        audit "tier.list", public_read No, secrets [];
} }

calls! { Backups in backup {
    read_snapshot(ReadSnapshotRequest) = backups::api::backup::read in clients,
        audit "backup.read", public_read No, secrets [];
    record_backup(RecordBackupRequest) = backups::api::backup::record in clients,
        audit "backup.create", public_read No, secrets [];
    list_backups(ListBackupsRequest) = backups::api::backup::list in clients,
        audit "backup.list", public_read No, secrets [];
    reconcile(ReconcileRequest) = backups::api::reconcile::reconcile in clients,
        audit "backup.report", public_read No, secrets [];
    confirm_recovery(ConfirmRecoveryRequest) = backups::api::reconcile::confirm in clients,
        audit "backup.confirm", public_read No, secrets [], retry identified;
} }

calls! { Losses in loss {
    list_references(ListReferencesRequest) = losses::api::list::handle in clients,
        audit "heal.status", public_read No, secrets [];
    write_off(WriteOffRequest) = losses::api::write_off::handle in clients,
        audit "heal.write-off", public_read No, secrets [], retry replayed;
} }

calls! { Gateways in gateway {
    heartbeat(HeartbeatRequest) = status::api::gateways::heartbeat in lookups,
        audit "gatewayheartbeat", public_read No, secrets [], name "GatewayHeartbeat";
    locate(LocateRequest) = status::api::gateways::locate in lookups,
        audit "status", public_read No, secrets [], name "LocateGateway";
} }

calls! { Load in load {
    get_load(GetLoadRequest) = load::api::handle in load_queries,
        audit "status", public_read Users, secrets [], is_poll true;
    report_unix_users(ReportUnixUsersRequest) = load::unix_users::report in lookups,
        audit "status", public_read No, secrets [], is_poll true;
    get_unix_names(GetUnixNamesRequest) = load::unix_users::get_names in clients,
        audit "status", public_read No, secrets [];
} }

calls! { Webhooks in webhooks {
    change_webhook(ChangeWebhookRequest) = webhooks::api::change in clients,
        audit "webhook.change", public_read No, secrets (identity::of_webhook_change), retry replayed unless dry_run;
    list_webhooks(ListWebhooksRequest) = webhooks::api::list in clients,
        audit "webhook.list", public_read No, secrets [];
} }

calls! { Machines in machines {
    // A private key cannot be guessed from its digest.
    set_authority(SetAuthorityRequest) = enrollment::api::authority::set in clients,
        audit "ca.upload", public_read No, secrets [], retry replayed;
    get_authority(GetAuthorityRequest) = enrollment::api::authority::get in clients,
        audit "ca.download", public_read No, secrets [];
    invite(InviteRequest) = enrollment::api::admin::invite in clients,
        audit "machine.invite", public_read No, secrets [], retry replayed,
        needs SITES for "invitations with a site, a new cluster or no cluster" if |request| uses_sites(request);
    // The secrets of invitations and machines are random, so they cannot be guessed from a digest.
    join_machine(JoinMachineRequest) = enrollment::api::join::handle in clients,
        audit "joinmachine", public_read No, secrets [],
        needs SITES for "sites and further roles of machines"
            if |request| request.adds_roles || !request.site.is_empty();
    check_in(CheckInRequest) = enrollment::api::check_in::handle in clients,
        audit "checkin", public_read No, secrets [];
    login_machine(LoginMachineRequest) = enrollment::api::login::handle in clients,
        audit "login", public_read No, secrets [];
    remove_machine(RemoveMachineRequest) = enrollment::api::admin::remove in clients,
        audit "machine.remove", public_read No, secrets [], retry replayed;
    set_machine(SetMachineRequest) = enrollment::api::roles::set in clients,
        audit "machine.set", public_read No, secrets [], retry replayed unless dry_run,
        needs SITES for "changes of machines";
    list_invitations(ListInvitationsRequest) = enrollment::api::admin::list_invitations in clients,
        audit "machine.invitations", public_read No, secrets [];
    withdraw_invitation(WithdrawInvitationRequest) = enrollment::api::admin::withdraw in clients,
        audit "machine.withdraw", public_read No, secrets [], retry replayed;
    get_settings(GetSettingsRequest) = enrollment::api::settings::get in clients,
        audit "config.get", public_read No, secrets [];
    // The table of settings has the value itself, so it is no secret.
    change_setting(ChangeSettingRequest) = enrollment::api::settings::change in clients,
        audit "config.set", public_read No, secrets [], retry replayed;
    get_own_settings(GetOwnSettingsRequest) = enrollment::api::settings::get_own in clients,
        audit "config.get", public_read No, secrets [];
} }
