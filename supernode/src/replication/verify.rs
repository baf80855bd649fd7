//! Asks the clusters to read the copies that remain of versions with a surplus copy, and commits their verdicts.
//!
//! Invariant (P6): a copy is intact only if its cluster has read it since the version was found to have a surplus copy.
//! A cluster that does not answer leaves the version unchanged.
//!
//! Each step asks about one page of the pending verifications. The page begins at the oldest version that is being
//! read, so versions that cannot be read now delay no others, and are tried again in the next pass.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::{Epoch, VersionId};
use proto::backup::v1::cluster_request::Question;
use proto::backup::v1::{VerifyVersions, VersionToVerify};
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use raft_server::cluster_levels;
use rusqlite::Connection;
use server::background::Step;

use crate::context::Context;
use crate::model::clusters::backlog::{self, Position, TaskKind};
use crate::model::clusters::cluster::{self, Cluster};
use crate::model::clusters::location::Location;
use crate::model::clusters::reconcile::Reconciler;

/// Versions per question and per command.
const PAGE_VERSIONS: u32 = 500;

/// A version that waits for its verification.
struct Pending {
    position: Position,
    /// Empty if the version's task is out of date.
    kept: Vec<Location>,
}

/// A cluster's answer about its copy. There is none if it cannot read the copy now.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Intact,
    Reading,
    Damaged,
}

/// By the id under which the cluster stores the version.
type Answers = BTreeMap<VersionId, Answer>;

impl Pending {
    fn answered(&self, answers: &Answers, wanted: Answer) -> Vec<u64> {
        let ids = self.kept.iter().map(|location| location.stored_as);
        ids.filter(|id| answers.get(id) == Some(&wanted)).map(VersionId::get).collect()
    }

    fn verdict(&self, answers: &Answers) -> Option<log::CopyVerdict> {
        let intact = self.answered(answers, Answer::Intact);
        let damaged = self.answered(answers, Answer::Damaged);
        let is_decided = intact.len() == self.kept.len() || !damaged.is_empty();
        is_decided.then(|| log::CopyVerdict { version: self.position.version.get(), intact, damaged })
    }

    fn is_being_read(&self, answers: &Answers) -> bool {
        self.kept.iter().all(|location| answers.contains_key(&location.stored_as)) && self.verdict(answers).is_none()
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
        for task in backlog::verifications(tables, first, PAGE_VERSIONS)? {
            let position = Position { since: task.since, version: task.version };
            page.push(Pending { position, kept: reconciler.locations_to_verify(task.version)? });
        }
        Ok((page, cluster::all(tables)?))
    };
    let (page, clusters) = context.scan_local(read).await?;
    let mut answers = Answers::new();
    for cluster in &clusters {
        match ask(&context, cluster, &page).await {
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

async fn ask(context: &Context, cluster: &Cluster, page: &[Pending]) -> Result<Answers, RpcError> {
    let question = |pending: &Pending| {
        let location = pending.kept.iter().find(|location| location.cluster == cluster.number)?;
        Some(VersionToVerify { id: location.stored_as.get(), decided_millis: pending.position.since.as_millis() })
    };
    let versions = Vec::from_iter(page.iter().filter_map(question));
    let reports = context.reports.all(context.policy());
    let is_upgraded = reports.get(&cluster.id).is_some_and(|report| report.level >= cluster_levels::VERIFIED_COPIES);
    if versions.is_empty() || !is_upgraded {
        return Ok(Answers::new());
    }
    let asked = Vec::from_iter(versions.iter().map(|version| version.id));
    let reply = context.ask_cluster(cluster, Question::Verify(VerifyVersions { versions })).await?;
    // An undecided copy has a chunk without an intact replica. Another cluster's copy is better, even if repair could
    // still piece this one together.
    let lists = [
        (reply.verified, Answer::Intact),
        (reply.reading, Answer::Reading),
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

    /// The version is kept in two clusters, which store it as `10 * id + 1` and `10 * id + 2`.
    fn pending(id: u64) -> Pending {
        let version = VersionId::new(id);
        let location = |number| Location {
            version,
            cluster: ClusterNumber::new(number),
            stored_as: VersionId::new(10 * id + number),
            damaged: false,
        };
        Pending { position: Position { version, ..Position::default() }, kept: vec![location(1), location(2)] }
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
