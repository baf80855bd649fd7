//! Requests that make and list backups. They are restricted to administrators, because a backup holds every secret
//! (P9).

use common::ids::BucketId;
use proto::audit::v1::Record;
use proto::backup::v1 as wire;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1::recovery::Step;
use raft_server::backup::stored::parse_shard_group;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::refusal::Refusal;
use crate::model::backups::backup;
use crate::model::buckets::{bucket, settings};
use crate::model::versions::multipart;
use crate::objects::core::expiry::Policy;

/// Limit on the combined length of the host name, the path and the key id in a backup record.
const PLACE_BYTES_MAX: usize = 8192;
const EXPIRING_BUCKETS_MAX: usize = 1000;

/// Checks that the caller is an administrator, and that this is the leader.
pub(super) async fn admit(call: &Call) -> Result<(), RpcError> {
    LoginSession::authenticate(call).await?.require_admin(&call.context, "manage backups").await
}

pub(crate) async fn read(call: Call, request: wire::ReadSnapshotRequest) -> Result<wire::SnapshotPiece, RpcError> {
    admit(&call).await?;
    let piece = call.context.read_snapshot(request.clone()).await?;
    if request.offset == 0 && piece.length > 0 {
        let (target, detail) = match parse_shard_group(&request.group) {
            Some((store, shard)) => (format!("/{store}"), format!("shard {shard}")),
            None => (format!("cluster:{}", request.group), String::new()),
        };
        call.trail.commit(Record { target, detail, ..Record::default() }).await?;
    }
    Ok(piece)
}

pub(crate) async fn record(
    call: Call,
    request: wire::RecordBackupRequest,
) -> Result<wire::RecordBackupReply, RpcError> {
    admit(&call).await?;
    let backup = request.backup.filter(|it| it.host.len() + it.path.len() + it.key_id().len() <= PLACE_BYTES_MAX);
    let backup = backup.ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "the record is missing or too long"))?;
    let detail = format!("{}:{}", backup.host, backup.path);
    let backup = wire::BackupRecord { scheduled: false, ..backup };
    call.context.commit_recovery(None, Step::RecordBackup(backup)).await?;
    call.trail.record(Record { detail, ..Record::default() });
    Ok(wire::RecordBackupReply {})
}

pub(crate) async fn list(call: Call, _: wire::ListBackupsRequest) -> Result<wire::ListBackupsReply, RpcError> {
    admit(&call).await?;
    let backups = call.context.read(|tables| Ok(backup::all(tables)?)).await?;
    let clusters = call.context.active_clusters().await?.into_iter().map(|cluster| cluster.name).collect();
    let (encrypted, key_without_backup) =
        (call.context.group.master_keys().is_some(), call.context.key_without_backup().await?);
    let rolled_back = call.context.read_local(|tables| Ok(raft_server::recovery::is_unconfirmed(tables)?)).await?;
    let expiring_buckets = match rolled_back {
        true => call.scan(|tables| Ok(find_expiring_buckets(tables)?)).await?,
        false => Vec::new(),
    };
    let timeline = call.context.group.timeline().get();
    Ok(wire::ListBackupsReply {
        backups,
        clusters,
        encrypted,
        key_without_backup,
        rolled_back,
        expiring_buckets,
        timeline,
    })
}

/// The buckets in which timers delete more than the trash.
fn find_expiring_buckets(tables: &Connection) -> rusqlite::Result<Vec<String>> {
    let mut names = Vec::new();
    let mut last = BucketId::new(0);
    while names.len() < EXPIRING_BUCKETS_MAX
        && let Some(found) = settings::next_after(tables, last)?
    {
        last = found.bucket;
        let has_schedule = found.settings.0.snapshots.is_some_and(|schedule| schedule.periods().next().is_some());
        let has_rules = !Policy::new(found.settings.0.history_limits, found.rules.0.lifecycle).is_empty();
        if has_schedule || has_rules || multipart::next(tables, last, "", 0)?.is_some() {
            names.extend(bucket::by_id(tables, last)?.map(|bucket| bucket.name));
        }
    }
    Ok(names)
}
