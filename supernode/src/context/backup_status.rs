//! The status of backups and recoveries.

use proto::backup::v1::{BackupStatus, Divergence};
use proto::error::RpcError;

use crate::context::Context;
use crate::model::backups::backup;
use crate::model::clusters::cluster::Cluster;
use crate::model::counter::LOCATIONS_IN_DOUBT;

impl Context {
    /// The name under which a tier holds the backups of this installation.
    pub(crate) fn backup_group(&self) -> String {
        hex::encode(self.group.status().cluster_id.bytes())
    }

    /// The unconfirmed divergences of the supernodes, and of the clusters and stores that have reported.
    pub(crate) async fn divergences(&self) -> Result<Vec<Divergence>, RpcError> {
        let own = self.group.divergences().into_iter();
        let mut all = Vec::from_iter(own.map(|record| Divergence { group: proto::SUPERNODES.to_owned(), ..record }));
        let reports = self.reports.all(self.policy());
        for cluster in self.active_clusters().await? {
            all.extend(reports.get(&cluster.id).into_iter().flat_map(|report| report.status.divergences.clone()));
        }
        Ok(all)
    }

    pub(crate) async fn backup_status(&self) -> Result<BackupStatus, RpcError> {
        let (latest, is_unconfirmed) = self
            .read_local(|tables| Ok((backup::LATEST.get(tables)?, raft_server::recovery::is_unconfirmed(tables)?)))
            .await?;
        let mut unconfirmed = Vec::from_iter(is_unconfirmed.then(|| proto::SUPERNODES.to_owned()));
        let (clusters, reports) = (self.active_clusters().await?, self.reports.all(self.policy()));
        let waits = |one: &Cluster| reports.get(&one.id).is_some_and(|report| report.status.recovery_unconfirmed);
        unconfirmed.extend(clusters.into_iter().filter(waits).map(|cluster| cluster.name));
        // If a rebuilt cluster was retired before its rebuild was confirmed, the confirmation is still needed. The
        // retired cluster is not listed, so report the supernodes as unconfirmed instead.
        if unconfirmed.is_empty() && self.read_local(|tables| Ok(LOCATIONS_IN_DOUBT.get(tables)?)).await? > 0 {
            unconfirmed.push(proto::SUPERNODES.to_owned());
        }
        let age = self.now().as_millis().saturating_sub(latest);
        let interval_millis = self.config.backup.is_scheduled().then(|| self.config.backup.interval.as_millis());
        let overdue = interval_millis.is_some_and(|interval| age / 2 > interval);
        let (age_millis, key_without_backup) = ((latest > 0).then_some(age), self.key_without_backup().await?);
        let problem = self.backups.problem.lock().clone();
        Ok(BackupStatus { age_millis, interval_millis, overdue, unconfirmed, key_without_backup, problem })
    }
}
