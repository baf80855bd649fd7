//! Asks the clusters to read the copies that remain of versions with a surplus copy, and commits their verdicts.
//!
//! Invariant (P6): a copy is intact only if its cluster has read it since the version was found to have a surplus copy.
//! A cluster that does not answer leaves the version unchanged. A copy that replaces another must survive as many
//! failures, so the clusters first measure the copies that are replaced.
//!
//! Each step asks about one page of the pending verifications. The page begins at the oldest version that is being
//! read, so versions that cannot be read now delay no others, and are tried again in the next pass.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::{Epoch, VersionId};
use proto::backup::v1::cluster_request::Question;
use proto::backup::v1::{VerifyVersions, VersionToVerify};
use proto::erasure::v1::Tolerance;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;
use server::background::Step;

use crate::context::Context;
use crate::model::clusters::backlog::{self, Position, TaskKind};
use crate::model::clusters::cluster::{self, Cluster};
use crate::model::clusters::location::Location;
use crate::model::clusters::reconcile::{Reconciler, Verification};
use crate::replication::measure::{self, Measurements};

/// Versions per question and per command.
const PAGE_VERSIONS: u32 = 500;

/// A version that waits for its verification.
struct Pending {
    position: Position,
    /// Without locations if the version's task is out of date.
    needs: Verification,
}

/// A cluster's answer about its copy. There is none if it cannot read the copy now.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Intact,
    Reading,
    Damaged,
    /// It survives fewer failures than the copy that it replaces.
    Weaker,
}

/// By the id under which the cluster stores the version.
type Answers = BTreeMap<VersionId, Answer>;

impl Pending {
    fn answered(&self, answers: &Answers, wanted: Answer) -> Vec<u64> {
        let ids = self.needs.kept.iter().map(|location| location.stored_as);
        ids.filter(|id| answers.get(id) == Some(&wanted)).map(VersionId::get).collect()
    }

    /// The failures that the replacing copies must survive. `None` if a cluster has not measured a replaced one.
    fn tolerance_min(&self, measurements: &Measurements) -> Option<Tolerance> {
        let mut least = Tolerance::default();
        for location in self.locations_to_measure() {
            least = least.max_each(measurements.get(&location.stored_as)?.tolerance.unwrap_or_default());
        }
        Some(least)
    }

    fn locations_to_measure(&self) -> &[Location] {
        if self.needs.replacing.is_empty() { &[] } else { &self.needs.replaced }
    }

    fn verdict(&self, answers: &Answers) -> Option<log::CopyVerdict> {
        let intact = self.answered(answers, Answer::Intact);
        let damaged = self.answered(answers, Answer::Damaged);
        let lowers_tolerance = !self.answered(answers, Answer::Weaker).is_empty();
        let is_decided =
            intact.len() == self.needs.kept.len() || !damaged.is_empty() || (lowers_tolerance && !self.needs.is_weaker);
        let replaced = self.needs.replaced.iter().map(|location| location.stored_as.get()).collect();
        let version = self.position.version.get();
        is_decided.then_some(log::CopyVerdict { version, intact, damaged, replaced, lowers_tolerance })
    }

    fn is_being_read(&self, answers: &Answers) -> bool {
        let may_pass = |location: &Location| answers.get(&location.stored_as).is_some_and(|it| *it != Answer::Weaker);
        self.needs.kept.iter().all(may_pass) && self.verdict(answers).is_none()
    }
}

pub(crate) async fn advance(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    if context.copies.overview.lock().as_ref().is_none_or(|overview| overview.files(TaskKind::Verify) == 0) {
        return Ok(Step::Idle);
    }
    let (first, now) = (*context.copies.verifying_from.lock(), context.now());
    let read = move |tables: &Connection| {
        let reconciler = Reconciler::new(tables, now)?;
        let mut page = Vec::new();
        for task in backlog::of_kind(tables, TaskKind::Verify, first, PAGE_VERSIONS)? {
            let position = Position { since: task.since, version: task.version };
            page.push(Pending { position, needs: reconciler.verification(task.version)? });
        }
        Ok((page, cluster::all(tables)?))
    };
    let (page, clusters) = context.scan_local(read).await?;
    let replaced = Vec::from_iter(page.iter().flat_map(Pending::locations_to_measure).copied());
    let measurements = measure::ask_all(&context, &clusters, &replaced).await;
    let mut answers = Answers::new();
    for cluster in &clusters {
        match ask(&context, cluster, &page, &measurements).await {
            Ok(mut found) => answers.append(&mut found),
            Err(error) => tracing::warn!(cluster = cluster.name, %error, "cannot verify copies; retrying"),
        }
    }
    *context.copies.verifying_from.lock() = next_position(&page, &answers);
    let verdicts = Vec::from_iter(page.iter().filter_map(|pending| pending.verdict(&answers)));
    if verdicts.is_empty() {
        return Ok(Step::Idle);
    }
    context.propose_in(epoch, Command::PlanCopies(log::PlanCopies { verdicts, ..Default::default() })).await?;
    context.copies.backlog_changed.notify_waiters();
    Ok(Step::More)
}

fn next_position(page: &[Pending], answers: &Answers) -> Position {
    let last_of_full_page = page.last().filter(|_| page.len() == PAGE_VERSIONS as usize);
    let next = page.iter().find(|pending| pending.is_being_read(answers)).or(last_of_full_page);
    next.map(|pending| pending.position).unwrap_or_default()
}

async fn ask(
    context: &Context,
    cluster: &Cluster,
    page: &[Pending],
    measurements: &Measurements,
) -> Result<Answers, RpcError> {
    let question = |pending: &Pending| {
        let location = pending.needs.kept.iter().find(|location| location.cluster == cluster.number)?;
        let tolerance_min = pending.tolerance_min(measurements)?;
        Some(VersionToVerify {
            id: location.stored_as.get(),
            decided_millis: pending.position.since.as_millis(),
            tolerance_min: pending.needs.replacing.contains(&cluster.number).then_some(tolerance_min),
        })
    };
    let versions = Vec::from_iter(page.iter().filter_map(question));
    if versions.is_empty() || !measure::can_answer(context, cluster.id) {
        return Ok(Answers::new());
    }
    let asked = Vec::from_iter(versions.iter().map(|version| version.id));
    let reply = context.ask_cluster(cluster, Question::Verify(VerifyVersions { versions })).await?;
    // An undecided copy has a chunk without an intact replica. Another cluster's copy is better, even if repair could
    // still piece this one together.
    let lists = [
        (reply.verified, Answer::Intact),
        (reply.reading, Answer::Reading),
        (reply.weaker, Answer::Weaker),
        (reply.undecided, Answer::Damaged),
        (reply.unreadable, Answer::Damaged),
    ];
    let mut answers = Answers::new();
    for (ids, answer) in lists {
        answers.extend(ids.into_iter().filter(|id| asked.contains(id)).map(|id| (VersionId::new(id), answer)));
    }
    Ok(answers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::clusters::cluster::ClusterNumber;

    /// The version is kept in two clusters, which store it as `10 * id + 1` and `10 * id + 2`. The second
    /// replaces a third.
    fn pending(id: u64) -> Pending {
        let version = VersionId::new(id);
        let location = |number| Location {
            version,
            cluster: ClusterNumber::new(number),
            stored_as: VersionId::new(10 * id + number),
            damaged: false,
        };
        let needs = Verification {
            kept: vec![location(1), location(2)],
            replaced: vec![location(3)],
            replacing: vec![ClusterNumber::new(2)],
            is_weaker: false,
        };
        Pending { position: Position { version, ..Position::default() }, needs }
    }

    #[test]
    fn replacement_is_compared_with_the_measured_copy_and_reported_once_if_weaker() {
        let mut pending = pending(1);
        assert_eq!(pending.tolerance_min(&Measurements::new()), None);
        let tolerance = Some(Tolerance { nodes: 2, hosts: 1, zones: 0 });
        let measured = proto::backup::v1::Measurement { id: 13, tolerance, ..Default::default() };
        assert_eq!(pending.tolerance_min(&Measurements::from([(VersionId::new(13), measured)])), tolerance);

        let answers = Answers::from([(VersionId::new(11), Answer::Intact), (VersionId::new(12), Answer::Weaker)]);
        assert!(pending.verdict(&answers).unwrap().lowers_tolerance);
        pending.needs.is_weaker = true;
        assert!(pending.verdict(&answers).is_none() && !pending.is_being_read(&answers));
    }

    #[test]
    fn versions_that_cannot_be_read_delay_no_others_and_get_no_verdict() {
        let page = Vec::from_iter((1..=PAGE_VERSIONS.into()).map(pending));
        let answers = [(11, Answer::Intact), (21, Answer::Reading), (31, Answer::Intact), (32, Answer::Reading)];
        let answers = Answers::from(answers.map(|(id, answer)| (VersionId::new(id), answer)));
        assert!(page.iter().all(|pending| pending.verdict(&answers).is_none()));
        assert_eq!(next_position(&page, &answers).version.get(), 3);
        assert_eq!(next_position(&page, &Answers::new()).version.get(), u64::from(PAGE_VERSIONS));
        assert_eq!(next_position(&page[..2], &answers).version.get(), 0);
    }
}
