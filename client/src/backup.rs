//! The state of backups, and the calls behind `dbfs backup`.

use std::time::Duration;

use proto::backup::v1 as wire;
use proto::kv::v1::ListStoresRequest;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Backups;
use crate::routing::CallSpec;

/// The timeout of a backup call. It allows time for the supernodes' leader to find the leader of a cluster.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// The state of backups and recoveries.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct BackupStatus {
    /// Time since the latest backup; null if there is none.
    pub age_millis: Option<u64>,
    /// Time between scheduled backups; null without a schedule.
    pub interval_millis: Option<u64>,
    /// Whether no backup has succeeded for twice the interval.
    pub overdue: bool,
    /// The names of the groups that were recovered or restored, and that reclaim no data until `backup confirm`.
    pub unconfirmed: Vec<String>,
    /// The id of the supernodes' current master key if no complete backup has it; otherwise null.
    pub key_without_backup: Option<String>,
    /// Why the latest scheduled backup could not be stored; otherwise null.
    pub problem: Option<String>,
}

/// A contradiction in the metadata of a Raft group, for example after a server was rolled back.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Divergence {
    /// `supernodes`, the name of a cluster, or `kv.STORE.SHARD`.
    pub group: String,
    /// The server that differs from the majority, and has stopped serving the group. Null if the finding concerns the
    /// whole group.
    pub member: Option<String>,
    /// The evidence.
    pub detail: String,
    /// When it was found, in milliseconds since 1970.
    pub found_wall_millis: u64,
}

impl From<wire::Divergence> for Divergence {
    fn from(wire: wire::Divergence) -> Self {
        let member = (wire.node_id != 0).then_some(wire.name);
        Self { group: wire.group, member, detail: wire.detail, found_wall_millis: wire.wall_millis }
    }
}

impl std::fmt::Display for Divergence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text = match &self.member {
            Some(member) => format!("{member} has diverged from group {}: {}", self.group, self.detail),
            None => format!("the metadata of group {} has diverged: {}", self.group, self.detail),
        };
        f.write_str(&text.replace(char::is_control, " "))
    }
}

/// The warning for [`BackupStatus::key_without_backup`].
#[doc(hidden)]
pub fn describe_key_without_backup(key: &str) -> String {
    format!("no complete backup has the current master key {}", key.replace(char::is_control, " "))
}

impl From<wire::BackupStatus> for BackupStatus {
    fn from(wire: wire::BackupStatus) -> Self {
        Self {
            age_millis: wire.age_millis,
            interval_millis: wire.interval_millis,
            overdue: wire.overdue,
            unconfirmed: wire.unconfirmed,
            key_without_backup: wire.key_without_backup,
            problem: Some(wire.problem).filter(|problem| !problem.is_empty()),
        }
    }
}

impl Backups<'_> {
    /// Confirms a recovery. Has an idempotency key, because a page of adopted files is reported only once.
    pub async fn confirm_recovery(
        self,
        request: wire::ConfirmRecoveryRequest,
    ) -> Result<wire::ConfirmRecoveryReply, Error> {
        self.0.change_with(CallSpec::leader("backup", self.0.0.supernodes()).within(CALL_TIMEOUT), request).await
    }

    /// The name and the number of shards of each key-value store.
    pub async fn stores_to_back_up(self) -> Result<Vec<(String, u32)>, Error> {
        let stores = self.0.ask_leader("backup", ListStoresRequest::default()).await?.stores;
        Ok(stores.into_iter().filter_map(|store| store.definition).map(|store| (store.name, store.shards)).collect())
    }
}

/// Declares one method per call of `backup.proto`.
macro_rules! calls {
    ($($call:ident($request:ident) -> $reply:ident;)+) => {
        impl Backups<'_> {$(
            #[doc = concat!("Sends a `", stringify!($request), "` to the leader.")]
            pub async fn $call(self, request: wire::$request) -> Result<wire::$reply, Error> {
                let spec = CallSpec::leader("backup", self.0.0.supernodes()).within(CALL_TIMEOUT);
                self.0.0.ask(spec, request).await
            }
        )+}
    };
}

calls! {
    read_snapshot(ReadSnapshotRequest) -> SnapshotPiece;
    record(RecordBackupRequest) -> RecordBackupReply;
    list(ListBackupsRequest) -> ListBackupsReply;
    reconcile(ReconcileRequest) -> ReconcileReply;
}
