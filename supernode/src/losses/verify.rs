//! Asks the clusters whether they can deliver blobs, and commits the answers that differ from the recorded state.
//!
//! Invariant (P14): a blob is lost only if each of its locations is retired or has answered. A cluster that does not
//! answer leaves the state unchanged. The command names the locations that were asked, so a blob that moves or is
//! released meanwhile never looks lost.

use std::collections::{BTreeMap, BTreeSet};

use common::error::Kind;
use common::ids::VersionId;
use proto::backup::v1::Versions;
use proto::backup::v1::cluster_request::Question;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use crate::context::Context;
use crate::model::clusters::cluster::{self, Cluster, ClusterNumber};
use crate::model::clusters::location::{self, Location};
use crate::model::clusters::reconcile::StoredFile;
use crate::model::versions::loss::{self, Cause};

/// Limit on the blobs in one question to a cluster, and in one command.
pub(super) const BLOBS_MAX: u32 = 1000;
/// Limit on the total size of the blobs in one question, because the cluster may have to examine each chunk.
const QUESTION_BYTES_MAX: u64 = 64 << 30;

/// The answer about one location, best first. A blob has the state of its best location.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Answer {
    Readable,
    /// The cluster has not answered, or does not know yet.
    Unknown,
    Offline,
    Damaged,
    Missing,
    Retired,
}

struct Blob {
    id: VersionId,
    size_bytes: u64,
    locations: Vec<Location>,
    recorded: Option<Cause>,
    best: Answer,
}

#[derive(Default)]
pub(super) struct Verdicts {
    /// The blobs that are lost or offline.
    pub(super) causes: BTreeMap<VersionId, Cause>,
    /// The number of blobs whose state is unknown.
    pub(super) unknown: u64,
    /// The clusters that were asked in vain.
    pub(super) failures: BTreeMap<ClusterNumber, RpcError>,
}

impl Verdicts {
    /// Errors: the state of a blob is unknown, and a cluster has not answered.
    pub(super) fn require_answers(mut self) -> Result<Self, RpcError> {
        match self.failures.pop_first() {
            Some((_, error)) if self.unknown > 0 => Err(error),
            _ => Ok(self),
        }
    }
}

/// Verifies the blobs among `ids`. With `within`, verifies only those that have a location in that cluster.
pub(super) async fn verify(
    context: &Context,
    ids: Vec<VersionId>,
    within: Option<ClusterNumber>,
) -> Result<Verdicts, RpcError> {
    let mut verdicts = Verdicts::default();
    if ids.is_empty() {
        return Ok(verdicts);
    }
    let read = move |tables: &Connection| Ok((read_blobs(tables, ids, within)?, cluster::all(tables)?));
    let (mut blobs, clusters) = context.scan_local(read).await?;
    for cluster in clusters.iter().filter(|cluster| !cluster.retired) {
        if let Some(error) = ask(context, cluster, &mut blobs).await {
            verdicts.failures.insert(cluster.number, error);
        }
    }
    let mut findings = Vec::new();
    for Blob { id, locations, recorded, best, .. } in blobs {
        let found = match best {
            Answer::Readable => None,
            Answer::Unknown => recorded,
            Answer::Offline => Some(Cause::Offline),
            Answer::Damaged => Some(Cause::Damaged),
            Answer::Missing => Some(Cause::Missing),
            Answer::Retired => Some(Cause::Retired),
        };
        let cause = Cause::next(recorded, found);
        verdicts.unknown += u64::from(best == Answer::Unknown);
        verdicts.causes.extend(cause.map(|cause| (id, cause)));
        if cause != recorded {
            let stored_as = locations.iter().map(|location| location.stored_as.get()).collect();
            findings.push(log::LossFinding { version: id.get(), stored_as, cause: Cause::to_wire(cause).into() });
        }
    }
    for findings in findings.chunks(BLOBS_MAX as usize) {
        let command = log::RecordLosses { findings: findings.to_vec(), check: None };
        context.propose(Command::RecordLosses(command), None).await?;
        tracing::warn!(
            versions = findings.len(),
            "the set of unreadable files has changed; see `dbfs heal status --files`"
        );
    }
    Ok(verdicts)
}

/// Verifies the blobs that a cluster stores under the ids `stored_as`: either the recorded ones,
/// or the others.
pub(crate) async fn verify_stored(context: &Context, stored_as: Vec<u64>, is_recorded: bool) -> Result<(), RpcError> {
    if stored_as.is_empty() {
        return Ok(());
    }
    let select = move |tables: &Connection| {
        let mut blobs = Vec::new();
        for id in stored_as.into_iter().filter(|id| *id <= NUMBER_MAX) {
            let blob = location::version_of(tables, VersionId::new(id))?;
            if loss::of_blob(tables, blob)?.is_some() == is_recorded {
                blobs.push(blob);
            }
        }
        Ok(blobs)
    };
    verify(context, context.scan_local(select).await?, None).await.map(drop)
}

fn read_blobs(tables: &Connection, ids: Vec<VersionId>, within: Option<ClusterNumber>) -> rusqlite::Result<Vec<Blob>> {
    let mut blobs = Vec::new();
    for id in BTreeSet::from_iter(ids) {
        if let Some(StoredFile { size_bytes, locations, held: false, .. }) = StoredFile::find(tables, id)?
            && within.is_none_or(|cluster| locations.iter().any(|location| location.cluster == cluster))
        {
            blobs.push(Blob { id, size_bytes, locations, recorded: loss::of_blob(tables, id)?, best: Answer::Retired });
        }
    }
    Ok(blobs)
}

/// Adds the answers of `cluster` to `blobs`. Returns the error if the cluster has not answered every question.
async fn ask(context: &Context, cluster: &Cluster, blobs: &mut [Blob]) -> Option<RpcError> {
    let open = blobs.iter_mut().filter(|blob| blob.best != Answer::Readable).filter_map(|blob| {
        let stored_as = blob.locations.iter().find(|location| location.cluster == cluster.number)?.stored_as;
        Some((stored_as.get(), blob))
    });
    let (mut open, mut failure): (Vec<(u64, &mut Blob)>, _) = (open.collect(), None);
    while !open.is_empty() {
        let (mut asked, mut bytes) = (Vec::new(), 0_u64);
        while asked.len() < BLOBS_MAX as usize
            && bytes < QUESTION_BYTES_MAX
            && let Some((id, blob)) = open.pop()
        {
            bytes = bytes.saturating_add(blob.size_bytes);
            asked.push((id, blob));
        }
        let mut answers = BTreeMap::new();
        if failure.is_none() {
            match find_unreadable(context, cluster, asked.iter().map(|(id, _)| *id).collect()).await {
                Ok(found) => answers = found,
                Err(error) => failure = Some(error),
            }
        }
        let otherwise = if failure.is_some() { Answer::Unknown } else { Answer::Readable };
        for (id, blob) in asked {
            blob.best = blob.best.min(answers.get(&id).copied().unwrap_or(otherwise));
        }
    }
    failure
}

/// Returns the answers about those of `ids` that are not readable.
async fn find_unreadable(
    context: &Context,
    cluster: &Cluster,
    ids: Vec<u64>,
) -> Result<BTreeMap<u64, Answer>, RpcError> {
    if is_silent(context, cluster) {
        let message = format!("cluster {} does not report, so its files cannot be checked", cluster.name);
        return Err(RpcError::new(Kind::Retry, ErrorCode::ClusterSilent, message).hint("start it, or retire it"));
    }
    let reply = context.ask_cluster(cluster, Question::FindUnreadable(Versions { ids })).await?;
    // `missing` is a subset of `unreadable`, and therefore comes later.
    let lists = [
        (reply.undecided, Answer::Unknown),
        (reply.offline, Answer::Offline),
        (reply.unreadable, Answer::Damaged),
        (reply.missing, Answer::Missing),
    ];
    let mut answers = BTreeMap::new();
    for (ids, answer) in lists {
        answers.extend(ids.into_iter().map(|id| (id, answer)));
    }
    Ok(answers)
}

pub(super) fn is_silent(context: &Context, cluster: &Cluster) -> bool {
    context.group.epoch().is_none_or(|ours| context.reports.silence(ours, cluster.id) > context.policy().silence_max)
}
