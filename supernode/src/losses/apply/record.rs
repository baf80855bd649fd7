//! Records the clusters' answers about blobs, and the progress of a check.

use common::ids::VersionId;
use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;

use crate::model::apply_context::ApplyContext;
use crate::model::clusters::cluster;
use crate::model::clusters::reconcile::StoredFile;
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::delegations;
use crate::model::safeguard::successors;
use crate::model::versions::loss::{self, Cause};
use crate::model::versions::loss_check::{self, Check};
use crate::model::versions::version;

impl LogCommand for log::RecordLosses {
    fn declare(&self) -> Declaration<'_> {
        let Self { findings, check } = self;
        // The ids of the locations and the round are only compared.
        let versions = findings.iter().map(|log::LossFinding { version, stored_as: _, cause: _ }| *version);
        let position = check.as_ref().map(|log::LossCheck { cluster_id: _, round: _, position }| *position);
        let numbers = versions.chain(position);
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Concludes, numbers, Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let tables = at.tables;
        for finding in &self.findings {
            let id = VersionId::new(finding.version);
            let is_current = |file: &StoredFile| {
                !file.held
                    && file.locations.iter().map(|location| location.stored_as.get()).eq(finding.stored_as.clone())
            };
            let Some(file) = StoredFile::find(tables, id)?.filter(is_current) else { continue };
            let before = loss::of_blob(tables, id)?;
            let after = Cause::next(before, Cause::from_wire(finding.cause()));
            // Entries show whether their content is lost.
            if before.is_some() != after.is_some()
                && let Some(row) = version::by_id(tables, id)?
            {
                delegations::table::recall_bucket(tables, row.bucket)?;
            }
            if before.is_some_and(Cause::is_loss) != after.is_some_and(Cause::is_loss) {
                loss::announce_change(tables)?;
            }
            match after {
                Some(cause) => {
                    loss::set(tables, id, file.size_bytes, cause)?;
                    successors::record_unreadable(tables, id)?;
                }
                None => loss::clear(tables, id)?,
            }
        }
        // `fields::cluster` would refuse a retired cluster.
        if let Some(log::LossCheck { cluster_id, round, position }) = &self.check
            && let Ok(id) = cluster_id.as_ref().try_into()
            && let Some(cluster) = cluster::number_of(tables, id)?
        {
            match *round {
                Some(round) => loss_check::advance(tables, Check { cluster, round, position: *position })?,
                None => loss_check::restart(tables, cluster)?,
            }
        }
        Ok(DONE)
    }
}
