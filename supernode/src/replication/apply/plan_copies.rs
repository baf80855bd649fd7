//! Records the leader's observations of clusters and of their copies, and advances the scans that fill the backlog.

use common::ids::VersionId;
use consensus::SpaceUse;
use proto::names_log::v1 as log;

use crate::model::apply_context::ApplyContext;
use crate::model::clusters::condition::{self, ClusterCondition};
use crate::model::clusters::location::{self, Location};
use crate::model::clusters::reconcile::Reconciler;
use crate::model::clusters::{observation, policy, scan};
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::levels;

/// Maximum number of versions that one command scans.
const SCAN_MAX: u32 = 1000;

impl LogCommand for log::PlanCopies {
    fn declare(&self) -> Declaration<'_> {
        // `location.rs` checks the ids of damaged files.
        let Self { conditions, scan_limit: _, verdicts, tiered_versions, untiered_versions, rebalances } = self;
        let moving =
            rebalances.iter().map(|it| it.version).chain(tiered_versions.iter().chain(untiered_versions).copied());
        let verifies = !verdicts.is_empty() || conditions.iter().any(|seen| seen.dead);
        let moves =
            moving.clone().next().is_some() || conditions.iter().any(|it| it.layout.is_some() || it.nearly_full);
        let level = levels::needed_if(verifies, levels::VERIFIED_COPIES).max(levels::needed_if(moves, levels::SITES));
        let versions = verdicts.iter().map(|it| it.version).chain(moving);
        Declaration::without_record(level, SpaceUse::Concludes, versions, Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let mut damaged = Vec::new();
        for known in condition::all(at.tables)? {
            let Some(seen) = self.conditions.iter().find(|seen| seen.cluster_id.as_ref() == known.id.bytes()) else {
                continue;
            };
            let has_other_layout = observation::record(at.tables, known.number, seen, at.now)?;
            if has_other_layout
                || (seen.reports, seen.dead, seen.weight > 0) != (known.reports, known.dead, known.weight > 0)
            {
                scan::restart_backlog(at.tables)?;
            }
            if seen.dead != known.dead && policy::count_replicated(at.tables)? > 0 {
                scan::restart(at.tables)?;
            }
            for stored_as in &seen.damaged {
                if let Some(found) = location::newly_damaged(at.tables, known.number, *stored_as)? {
                    location::set(at.tables, Location { damaged: true, ..found })?;
                    damaged.push(found.version);
                }
            }
            let changed = ClusterCondition { reports: seen.reports, dead: seen.dead, weight: seen.weight, ..known };
            condition::set(at.tables, &changed)?;
        }
        let reconciler = Reconciler::new(at.tables, at.now)?;
        damaged.into_iter().try_for_each(|version| reconciler.reconcile(version).map(drop))?;
        self.verdicts.iter().try_for_each(|verdict| reconciler.apply_verdict(verdict))?;
        self.tiered_versions.iter().try_for_each(|id| reconciler.apply_survey(VersionId::new(*id), true))?;
        self.untiered_versions.iter().try_for_each(|id| reconciler.apply_survey(VersionId::new(*id), false))?;
        self.rebalances.iter().try_for_each(|order| reconciler.begin_rebalancing(order))?;
        if self.scan_limit > 0 {
            scan::advance(at.tables, &reconciler, self.scan_limit.min(SCAN_MAX))?;
        }
        Ok(DONE)
    }
}
