//! Begins an era with each leadership and whenever a member falls silent, and commits the leader's findings.
//!
//! Invariant (P7): a finding takes effect only when it is committed. A leader that is itself the odd member sends
//! nothing to the majority, so it commits nothing and is replaced.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::ids::NodeId;
use common::random::Random;
use proto::backup::v1::Divergence;

use crate::engine;
use crate::error::Error;
use crate::history::records;
use crate::propose::log_proposer::LogProposer;
use crate::schema::{self, BeginEra, Step};
use crate::status::Condition;
use crate::transport::{Finding, HistoryCheck};

const PERIOD: Duration = Duration::from_millis(500);

pub(crate) async fn run(proposer: LogProposer, check: Arc<HistoryCheck>, random: Random) {
    let mut term_of_era = None;
    let mut known_silent = BTreeSet::new();
    loop {
        proposer.clock.tick(PERIOD).await;
        let Some(leading) = proposer.member_view.timekeeper.leadership().filter(|_| check.is_enabled()) else {
            continue;
        };
        // A leader that was rolled back with its memory keeps its term. The member that it has just lost may have the
        // lost changes, and may return only after their fingerprints are gone.
        let silent = find_silent_members(&proposer);
        let has_lost_member = !silent.is_subset(&known_silent);
        known_silent = silent;
        if has_lost_member || term_of_era != Some(leading.term) {
            let begin = schema::history(Step::BeginEra(BeginEra { nonce: random.number() }));
            term_of_era = proposer.commit(begin).await.ok().map(|_| leading.term);
            continue;
        }
        for (node, finding) in check.take_findings() {
            if let Err(error) = record(&proposer, &random, node, finding).await {
                tracing::debug!(node, %error, "could not record a divergence; the next inspection finds it again");
            }
        }
        // A record may have been applied after its proposal had timed out.
        end_outdated_epoch(&proposer);
    }
}

fn find_silent_members(proposer: &LogProposer) -> BTreeSet<NodeId> {
    let members = proposer.member_view.reachability().into_iter();
    members.filter(|(_, reach)| reach.condition == Condition::Silent).map(|(node, _)| node).collect()
}

/// Commits a finding about member `node`, or about the whole group if `node` is 0. Returns whether it is new.
pub(crate) async fn record(proposer: &LogProposer, random: &Random, node: u64, found: Finding) -> Result<bool, Error> {
    let state = &proposer.member_view.state;
    let leading = proposer.leadership()?;
    if leading.term != found.term || state.mark().is_none() {
        return Err(Error::retry("the leader has just changed"));
    }
    let name = state.members.borrow().iter().find(|row| row.node == node).map(|row| row.record.name.clone());
    let record = Divergence {
        id: random.number(),
        node_id: node,
        name: name.unwrap_or_default(),
        cause: found.cause.into(),
        detail: found.detail.clone(),
        wall_millis: proposer.clock.wall().as_millis(),
        ..Divergence::default()
    };
    let membership = engine::membership_to_schema(None, state.position.borrow().membership.membership());
    let Some(record) = records::admit(&state.divergences.borrow(), &membership, record) else { return Ok(false) };
    let stamp = proposer.member_view.timekeeper.stamp();
    proposer.commit_at(found.term, stamp, schema::history(Step::Record(record))).await?;
    let group = &proposer.member_view.identity.label;
    tracing::error!(group, node, detail = found.detail, "the metadata has diverged; see `dbfs status`");
    end_outdated_epoch(proposer);
    Ok(true)
}

/// Begins a new epoch after a record, so that the layer discards the ids that it has reserved in memory.
fn end_outdated_epoch(proposer: &LogProposer) {
    let view = &proposer.member_view;
    let latest = view.state.divergences.borrow().last().map_or(0, |record| record.index);
    if view.timekeeper.leadership().is_some_and(|leading| leading.epoch.get() < latest) {
        view.restart_epoch();
    }
}
