//! Keeps the backups restorable when the master key changes: after a rotation, the earlier backups need a key that the
//! operator is about to remove.

use std::time::Duration;

use proto::backup::v1::BackupRecord;
use proto::error::RpcError;
use proto::kv::v1::{ReplicaState, ShardStatus};

use crate::context::Context;
use crate::model::backups::backup;

/// A cluster must have reported for this long, so that the other clusters of a new installation can register.
const SETTLE: Duration = Duration::from_secs(2);
/// How long the first backup with a new key waits for stores without a leader.
const STORES_WAIT_MAX: Duration = Duration::from_secs(60);
/// The wait before a backup with a new key is repeated because it lacks a store.
const COMPLETE_AFTER: Duration = Duration::from_secs(600);

impl Context {
    /// The id of this supernode's master key, if no recorded backup has both that key and all stores.
    pub(crate) async fn key_without_backup(&self) -> Result<Option<String>, RpcError> {
        let key = self.master_key_id();
        if key.is_empty() {
            return Ok(None);
        }
        let history = self.read_local(|tables| Ok(backup::all(tables)?)).await?;
        Ok((!has_complete(&history, &key)).then_some(key))
    }

    /// Whether a scheduled backup should be written now because of the master key. `age` is that of the latest one.
    pub(crate) async fn is_due_for_key(&self, age: Duration) -> Result<bool, RpcError> {
        let (key, history) = (self.master_key_id(), self.read_local(|tables| Ok(backup::all(tables)?)).await?);
        let has_changed = has_changed(&history, &key);
        if !has_changed && (key.is_empty() || has_complete(&history, &key) || age < COMPLETE_AFTER) {
            return Ok(false);
        }
        // A key changes at a restart. Wait for the clusters, because a backup without them would fail.
        let (clusters, reports) = (self.active_clusters().await?, self.reports.all(self.policy()));
        let stores = self.kv_stores().await?;
        let is_led = |shard: &ShardStatus| shard.replicas.iter().any(|it| it.state() == ReplicaState::Leader);
        let are_stores_led = stores.iter().all(|store| {
            let mut reported = reports.get(&store.cluster_id).into_iter().flat_map(|report| &report.status.stores);
            reported.any(|status| status.store_id == store.id && status.shards.iter().all(is_led))
        });
        let wait = if are_stores_led { SETTLE } else { STORES_WAIT_MAX };
        let recent = |id| reports.get(id).filter(|report| report.age <= self.policy().silence_max);
        let are_clusters_up = clusters.iter().all(|it| recent(&it.id).is_some_and(|it| it.reporting_for >= wait));
        Ok(!clusters.is_empty() && are_clusters_up && (has_changed || are_stores_led))
    }

    /// Empty without encryption.
    fn master_key_id(&self) -> String {
        self.group.master_keys().map(|keys| keys.current().to_string()).unwrap_or_default()
    }
}

fn has_complete(history: &[BackupRecord], key: &str) -> bool {
    history.iter().any(|backup| backup.key_id.as_deref() == Some(key) && !backup.lacks_stores)
}

/// Whether the latest scheduled backup has another key. An earlier one does not count, because a restore takes the
/// latest.
fn has_changed(history: &[BackupRecord], key: &str) -> bool {
    let latest = history.iter().rfind(|backup| backup.scheduled);
    latest.and_then(|backup| backup.key_id.as_deref()).unwrap_or_default() != key
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scheduled(key: Option<&str>) -> BackupRecord {
        BackupRecord { scheduled: true, key_id: key.map(str::to_owned), ..BackupRecord::default() }
    }

    #[test]
    fn backup_is_due_unless_the_latest_scheduled_one_has_the_key() {
        let [unknown, plain, old, new] = [None, Some(""), Some("old"), Some("new")].map(scheduled);
        let manual = BackupRecord { scheduled: false, ..new.clone() };
        for history in [vec![], vec![unknown.clone()], vec![plain], vec![new.clone(), old.clone()], vec![manual]] {
            assert!(has_changed(&history, "new"), "{history:?}");
        }
        assert!(!has_changed(&[old, new], "new") && !has_changed(&[], "") && !has_changed(&[unknown], ""));
    }

    #[test]
    fn backup_that_lacks_a_store_does_not_cover_its_key() {
        let history = [scheduled(Some("old")), BackupRecord { lacks_stores: true, ..scheduled(Some("new")) }];
        assert_eq!(["old", "new"].map(|key| has_complete(&history, key)), [true, false]);
    }
}
