//! Records which timeline of each group may write to a tier.
//!
//! Invariant (P14): a rebuilt group may be a copy whose original still uses the tier. Its timeline is later than any
//! that its tables record as an owner, so the tier is read-only from the first start. The rebuild itself sets no flag,
//! so this also holds if an older build made it.

use proto::tier::v1::Owner;
use raft_server::recovery::TIMELINE;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::backups::recovery::cluster_timeline;
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::TIER_TAKEOVER);

/// Stands for the supernodes in a list of groups.
pub(crate) const SUPERNODES: ClusterNumber = ClusterNumber::NONE;

/// A group, and its current timeline.
pub(crate) type GroupTimeline = (ClusterNumber, u64);

pub(crate) fn owning_timeline(tables: &Connection, tier: u64, group: ClusterNumber) -> rusqlite::Result<u64> {
    let query = "SELECT timeline FROM tier_owners WHERE tier_id = ?1 AND cluster = ?2";
    Ok(row::first(tables, query, (sql(tier), sql(group)))?.unwrap_or(0))
}

/// The owner to send to `cluster`; `None` if it has the default value.
pub(super) fn owner(tables: &Connection, tier: u64, cluster: ClusterNumber) -> rusqlite::Result<Option<Owner>> {
    let names_timeline = owning_timeline(tables, tier, SUPERNODES)?;
    let owner = Owner { names_timeline, cluster_timeline: owning_timeline(tables, tier, cluster)? };
    Ok((owner != Owner::default()).then_some(owner))
}

/// The groups that were rebuilt since the last takeover of `tier`. The tier is read-only unless there are none.
pub(crate) fn rebuilt_groups(tables: &Connection, tier: u64) -> rusqlite::Result<Vec<GroupTimeline>> {
    let (mut groups, mut rebuilt) = (vec![(SUPERNODES, TIMELINE.get(tables)?)], Vec::new());
    for cluster in cluster::all(tables)?.iter().filter(|cluster| !cluster.retired) {
        groups.push((cluster.number, cluster_timeline(tables, cluster.number)?));
    }
    for (group, timeline) in groups {
        rebuilt.extend((timeline > owning_timeline(tables, tier, group)?).then_some((group, timeline)));
    }
    Ok(rebuilt)
}

/// The owner that the object of `group` names after a takeover by this installation.
pub(crate) fn own_timelines(tables: &Connection, group: ClusterNumber) -> rusqlite::Result<Owner> {
    let names_timeline = TIMELINE.get(tables)?;
    let cluster_timeline = if group == SUPERNODES { 0 } else { cluster_timeline(tables, group)? };
    Ok(Owner { names_timeline, cluster_timeline })
}

pub(crate) fn take_over(tables: &Connection, tier: u64) -> rusqlite::Result<()> {
    let statement = "INSERT OR REPLACE INTO tier_owners (tier_id, cluster, timeline) VALUES (?1, ?2, ?3)";
    let record =
        |(group, timeline): GroupTimeline| row::execute(tables, statement, (sql(tier), sql(group), sql(timeline)));
    rebuilt_groups(tables, tier)?.into_iter().try_for_each(record)
}

pub(crate) fn forget(tables: &Connection, tier: u64) -> rusqlite::Result<()> {
    TABLES.execute(tables, "DELETE FROM tier_owners WHERE tier_id = ?1", [sql(tier)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::counter::LOCATIONS_IN_DOUBT;
    use crate::model::upgrade::migrations;

    #[test]
    fn upgrade_keeps_a_tier_writable_only_if_the_rebuild_was_confirmed() {
        for is_confirmed in [true, false] {
            let tables = Connection::open_in_memory().unwrap();
            migrations::create_at(&tables, old_levels::TRASH_RULES).unwrap();
            tables.execute_batch("INSERT INTO tiers VALUES (1, 'cold', x'', zeroblob(32), 0, 0)").unwrap();
            TIMELINE.set(&tables, 100).unwrap();
            LOCATIONS_IN_DOUBT.set(&tables, u64::from(!is_confirmed)).unwrap();
            migrations::raise_level(&tables, old_levels::TRASH_RULES, old_levels::TIER_TAKEOVER).unwrap();
            assert_eq!(rebuilt_groups(&tables, 1).unwrap().is_empty(), is_confirmed);

            take_over(&tables, 1).unwrap();
            assert_eq!(rebuilt_groups(&tables, 1).unwrap(), []);
            TIMELINE.set(&tables, 200).unwrap();
            assert_eq!(rebuilt_groups(&tables, 1).unwrap(), [(SUPERNODES, 200)]);
        }
    }
}
