//! Records backups, and applies the steps that follow the rebuild of a group.

use common::ids::VersionId;
use consensus::SpaceUse;
use proto::names_log::v1 as log;
use proto::names_log::v1::recovery::Step;
use proto::names_log::v1::reply::Body as Reply;

use super::adopt;
use crate::model::apply_context::ApplyContext;
use crate::model::backups::{backup, recovery, staged};
use crate::model::clusters::cluster::add_release;
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::counter::TRIAL_TIMELINE;
use crate::model::fields::cluster;
use crate::model::levels;

impl LogCommand for log::Recovery {
    fn declare(&self) -> Declaration<'_> {
        let Self { cluster_id: _, step } = self;
        let level = levels::needed_if(matches!(step, Some(Step::TrialTimeline(_))), levels::TRIAL_TIMELINES);
        Declaration::without_record(level, SpaceUse::Frees, numbers(step).iter().copied(), Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let number = || cluster(at, &self.cluster_id).map(|cluster| cluster.number);
        match &self.step {
            Some(Step::RecordBackup(record)) => backup::record(at.tables, record.clone(), at.now)?,
            Some(Step::ForgetBackup(record)) => backup::forget(at.tables, record.clone())?,
            Some(Step::ClusterTimeline(timeline)) => recovery::raise_cluster_timeline(at.tables, number()?, *timeline)?,
            Some(Step::TrialTimeline(timeline)) => TRIAL_TIMELINE.raise(at.tables, *timeline)?,
            Some(Step::ReleaseUnreferenced(versions)) => {
                let cluster = number()?;
                for id in versions.ids.iter().copied().map(VersionId::new) {
                    // The proposer's check may be outdated, so check again that nothing references the version (P6).
                    if !recovery::is_referenced(at.tables, cluster, id)? {
                        add_release(at.tables, cluster, id)?;
                        staged::remove(at.tables, id)?;
                    }
                }
            }
            Some(Step::AdoptCopies(copies)) => {
                let cluster = number()?;
                copies.versions.iter().try_for_each(|stored| recovery::adopt_copy(at.tables, cluster, stored))?;
            }
            Some(Step::StageAdoptions(found)) => {
                let cluster = number()?;
                found.versions.iter().cloned().try_for_each(|stored| staged::add(at.tables, cluster, stored))?;
            }
            Some(Step::AdoptFiles(files)) => return Ok(Reply::Adopted(adopt::apply(at, files)?)),
            Some(Step::CopyAgain(versions)) => recovery::mark_damaged(at.tables, number()?, &versions.ids)?,
            Some(Step::Confirm(_)) => recovery::confirm(at.tables, at.now)?,
            Some(Step::ClusterDiverged(_)) => recovery::doubt_cluster(at.tables, number()?)?,
            Some(Step::Reopen(_)) => recovery::reopen(at.tables)?,
            None => {}
        }
        Ok(DONE)
    }
}

/// The integers in `step` that are passed to SQLite.
fn numbers(step: &Option<Step>) -> &[u64] {
    match step {
        Some(Step::ClusterTimeline(timeline) | Step::TrialTimeline(timeline)) => std::slice::from_ref(timeline),
        Some(Step::ReleaseUnreferenced(versions) | Step::CopyAgain(versions)) => &versions.ids,
        // The steps that adopt versions check their numbers.
        Some(
            Step::StageAdoptions(_)
            | Step::AdoptFiles(_)
            | Step::AdoptCopies(_)
            | Step::RecordBackup(_)
            | Step::ForgetBackup(_)
            | Step::Reopen(_)
            | Step::ClusterDiverged(_)
            | Step::Confirm(_),
        )
        | None => &[],
    }
}
