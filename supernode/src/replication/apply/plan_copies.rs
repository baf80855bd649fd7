//! Records the leader's observations of clusters and of their copies, and advances the scans that fill the backlog.

use proto::names_log::v1 as log;

use crate::model::apply_context::ApplyContext;
use crate::model::clusters::condition::{self, ClusterCondition};
use crate::model::clusters::location::{self, Location};
use crate::model::clusters::reconcile::Reconciler;
use crate::model::clusters::{policy, scan};

/// Maximum number of versions that one command scans.
const SCAN_MAX: u32 = 1000;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::PlanCopies) -> rusqlite::Result<log::Done> {
    let mut damaged = Vec::new();
    for known in condition::all(at.tables)? {
        let Some(seen) = command.conditions.iter().find(|seen| seen.cluster_id.as_ref() == known.id.bytes()) else {
            continue;
        };
        if (seen.reports, seen.dead, seen.weight > 0) != (known.reports, known.dead, known.weight > 0) {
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
    command.verdicts.iter().try_for_each(|verdict| reconciler.apply_verdict(verdict))?;
    if command.scan_limit > 0 {
        scan::advance(at.tables, &reconciler, command.scan_limit.min(SCAN_MAX))?;
    }
    Ok(log::Done {})
}
