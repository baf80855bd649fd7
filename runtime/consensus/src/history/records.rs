//! The divergences that a group has committed. A record stays until an administrator has confirmed it, and until its
//! member has rejoined.

use common::time::{ClusterTime, WallTime};
use proto::backup::v1::Divergence;
use rusqlite::Transaction;

use crate::machine::{DivergenceContext, Machine};
use crate::schema::{Membership, Position, Step};
use crate::timeline::Timeline;

const RECORDS_MAX: usize = 64;
/// Keeps ids exact in JSON, whatever the leader's clock says.
const FIRST_ID_MAX: u64 = 1 << 52;

/// The record that keeps `node` from serving.
pub(crate) fn excluding(records: &[Divergence], node: u64) -> Option<&Divergence> {
    records.iter().find(|record| record.node_id == node && !record.rejoined)
}

/// Returns the record to add for `found`, or `None` if it adds nothing. No record stops a voter that the majority needs
/// (P7): such a finding is recorded for the whole group instead.
pub(crate) fn admit(records: &[Divergence], membership: &Membership, mut found: Divergence) -> Option<Divergence> {
    if found.node_id != 0 && excluding(records, found.node_id).is_some() {
        return None;
    }
    let remains = |node: &&u64| **node != found.node_id && excluding(records, **node).is_none();
    if !membership.configs.iter().all(|voters| voters.nodes.iter().filter(remains).count() * 2 > voters.nodes.len()) {
        found.node_id = 0;
        found.name.clear();
    }
    let is_known = records.iter().any(|record| record.node_id == 0 && record.cause == found.cause);
    let has_room = records.iter().filter(|record| !record.confirmed).count() < RECORDS_MAX;
    (has_room && (found.node_id != 0 || !is_known)).then_some(found)
}

/// Applies the `step` of the entry at `index`.
pub(crate) fn apply(
    machine: &impl Machine,
    tx: &Transaction<'_>,
    position: &mut Position,
    membership: &Membership,
    index: u64,
    step: Step,
) -> rusqlite::Result<()> {
    let Some(history) = &mut position.history else { return Ok(()) };
    let records = &mut history.divergences;
    match step {
        Step::BeginEra(_) => {}
        Step::CompareTables(slice) => history.compared = Some(slice),
        Step::Record(found) => {
            let Some(found) = admit(records, membership, found) else { return Ok(()) };
            let first_id = Timeline::starting_at(WallTime::from_millis(found.wall_millis)).get().min(FIRST_ID_MAX);
            let now = ClusterTime::from_millis(position.cluster_time);
            machine.hold_content(tx, &DivergenceContext { first_id, now })?;
            if records.len() >= RECORDS_MAX {
                records.retain(|record| !record.confirmed);
            }
            records.push(Divergence { index, ..found });
        }
        Step::Confirm(confirmed) => update(records, |record| record.confirmed |= confirmed.ids.contains(&record.id)),
    }
    Ok(())
}

/// Records that `node` has joined with an empty database.
pub(crate) fn record_join(position: &mut Position, node: u64) {
    if let Some(history) = &mut position.history {
        update(&mut history.divergences, |record| record.rejoined |= record.node_id == node);
    }
}

fn update(records: &mut Vec<Divergence>, change: impl FnMut(&mut Divergence)) {
    records.iter_mut().for_each(change);
    records.retain(|record| !record.confirmed || (record.node_id != 0 && !record.rejoined));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::Voters;

    #[test]
    fn records_never_stop_a_majority_and_are_not_repeated() {
        let membership = Membership { configs: vec![Voters { nodes: vec![1, 2, 3] }], ..Membership::default() };
        let mut records = Vec::new();
        for node_id in [2, 2, 3, 1, 4] {
            records.extend(admit(&records, &membership, Divergence { node_id, ..Divergence::default() }));
        }
        let nodes = |records: &[Divergence]| Vec::from_iter(records.iter().map(|record| record.node_id));
        assert_eq!(nodes(&records), [2, 0, 4]);
        update(&mut records, |record| record.rejoined = record.node_id == 2);
        assert_eq!(nodes(&records), [2, 0, 4], "an emptied directory hides nothing");
        update(&mut records, |record| record.confirmed = true);
        assert_eq!(nodes(&records), [4]);
    }
}
