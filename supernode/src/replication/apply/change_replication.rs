//! An administrator's changes to the copies across clusters: bucket policies, drains, links, sites and the
//! bandwidth limit.

use common::error::Kind;
use consensus::SpaceUse;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_replication::Change;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use crate::buckets::apply::compat::{bucket_change, bucket_reply};
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::{Event, Topic};
use crate::model::buckets::update::Update;
use crate::model::buckets::{bucket, dropped_store, kv_store};
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::clusters::condition::{self, ClusterCondition};
use crate::model::clusters::{backlog, cluster_link, place, policy, scan, site_change, spread};
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::counter;
use crate::model::error::ApplyError;
use crate::model::fields::caller;
use crate::model::levels;
use crate::model::upgrade::bucket_commands::{of_cluster_policy, validate_cluster_policy};

/// Below this rate, nodes would consider the transfers stalled.
const BYTES_PER_SECOND_MIN: u64 = 1 << 20;

/// A change that has passed its checks.
pub(crate) enum ValidatedChange {
    Unchanged,
    Policy(Box<Update>),
    Drain(ClusterCondition),
    Retire(ClusterNumber),
    Limit(u64),
    Link { ends: [ClusterNumber; 2], is_linked: bool },
    Site(log::SetClusterSite),
}

impl LogCommand for log::ChangeReplication {
    fn declare(&self) -> Declaration<'_> {
        // `validate` checks the limit.
        let Self { caller, ref change } = *self;
        Declaration {
            level: levels::needed_if(matches!(change, Some(Change::Site(_))), levels::SITES),
            space: SpaceUse::Frees,
            largest_number: largest(caller, []),
            audit: Audit::of(caller, move |_| Ok(change.as_ref().map_or_else(Event::empty, describe))),
            effects: Effects::WATCHED,
            reply: RpcReply::built(move |at, _, proposed| match change {
                Some(Change::Policy(policy)) => bucket_reply(at, caller, &policy.bucket),
                Some(Change::Drain(_) | Change::CancelDrain(_) | Change::RetireDrained(_)) => Ok(proposed),
                Some(Change::Link(_) | Change::Site(_) | Change::BytesPerSecondMax(_)) | None => Ok(proposed),
            }),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        check(caller(at, self.caller)?, Action::Administer("change the replication between clusters"))?;
        let change =
            self.change.as_ref().ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "the command is empty"))?;
        match validate(at.tables, change)? {
            ValidatedChange::Unchanged => {}
            ValidatedChange::Policy(update) => update.write(at)?,
            ValidatedChange::Drain(to) => {
                condition::set(at.tables, &to)?;
                scan::restart(at.tables)?;
            }
            ValidatedChange::Retire(number) => cluster::retire(at.tables, number)?,
            ValidatedChange::Limit(rate) => counter::COPY_RATE_MAX.set(at.tables, rate)?,
            ValidatedChange::Link { ends, is_linked } => cluster_link::set(at.tables, ends, is_linked)?,
            ValidatedChange::Site(wanted) => site_change::assign(at.tables, &wanted.cluster, &wanted.site)?,
        }
        Ok(DONE)
    }
}

fn describe(change: &Change) -> Event {
    let of_cluster = |action, name: &str, detail| Topic::Settings.event(action, "", &format!("cluster:{name}"), detail);
    match change {
        Change::Policy(it) => bucket_change(&it.bucket, &of_cluster_policy(it)),
        Change::Drain(name) => of_cluster("cluster.drain", name, ""),
        Change::CancelDrain(name) => of_cluster("cluster.drain", name, "cancel"),
        Change::RetireDrained(name) => of_cluster("cluster.retire", name, "drained"),
        Change::Link(it) => {
            let action = if it.unlink { "cluster.unlink" } else { "cluster.link" };
            of_cluster(action, &it.first, &format!("cluster={}", it.second))
        }
        Change::Site(it) => {
            let site = if it.site.is_empty() { "none" } else { &it.site };
            of_cluster("cluster.set", &it.cluster, &format!("site={site}"))
        }
        Change::BytesPerSecondMax(0) => Topic::Settings.event("replication.limit", "", "", "none"),
        Change::BytesPerSecondMax(rate) => {
            Topic::Settings.event("replication.limit", "", "", &format!("bytes_per_second={rate}"))
        }
    }
}

/// Checks `change` without writing anything.
pub(crate) fn validate(tables: &Connection, change: &Change) -> Result<ValidatedChange, ApplyError> {
    let clusters = condition::all(tables)?;
    let named = |name: &str| match clusters.iter().find(|one| one.name == name) {
        Some(found) => Ok(found.clone()),
        None if cluster::by_name(tables, name)?.is_some() => Err(Refusal::retired(name).into()),
        None => Err(ApplyError::from(Refusal::no_cluster(name))),
    };
    match change {
        Change::Policy(wanted) => Ok(ValidatedChange::Policy(Box::new(validate_cluster_policy(tables, wanted)?))),
        Change::Drain(name) if named(name)?.draining => Ok(ValidatedChange::Unchanged),
        Change::Drain(name) => validate_drain(tables, named(name)?, &clusters),
        Change::CancelDrain(name) if !named(name)?.draining => Ok(ValidatedChange::Unchanged),
        Change::CancelDrain(name) => Ok(ValidatedChange::Drain(ClusterCondition { draining: false, ..named(name)? })),
        Change::RetireDrained(name) if cluster::by_name(tables, name)?.is_some_and(|row| row.retired) => {
            Ok(ValidatedChange::Unchanged)
        }
        Change::RetireDrained(name) => {
            let found = named(name)?;
            kv_store::require_none_in(tables, found.number, name)?;
            dropped_store::require_none_in(tables, found.number, name)?;
            let has_files =
                scan::is_running(tables)? || backlog::totals(tables)?.iter().any(|total| total.draining > 0);
            if !found.draining || has_files {
                return Err(Refusal::cluster_alive(name).into());
            }
            Ok(ValidatedChange::Retire(found.number))
        }
        Change::Link(link) if link.first == link.second => {
            Err(Refusal::invalid(ErrorCode::Invalid, "a link needs two different clusters").into())
        }
        Change::Link(link) => {
            let ends = [named(&link.first)?.number, named(&link.second)?.number];
            Ok(ValidatedChange::Link { ends, is_linked: !link.unlink })
        }
        Change::Site(wanted) => {
            site_change::validate(tables, &wanted.cluster, &wanted.site).map(|()| ValidatedChange::Site(wanted.clone()))
        }
        Change::BytesPerSecondMax(rate @ (0 | BYTES_PER_SECOND_MIN..=NUMBER_MAX)) => Ok(ValidatedChange::Limit(*rate)),
        Change::BytesPerSecondMax(_) => {
            Err(Refusal::invalid(ErrorCode::Limit, "the limit must be at least 1 MiB and below 8 EiB per second")
                .into())
        }
    }
}

fn validate_drain(
    tables: &Connection,
    cluster: ClusterCondition,
    clusters: &[ClusterCondition],
) -> Result<ValidatedChange, ApplyError> {
    let remaining = clusters.iter().filter(|one| !one.draining).count().saturating_sub(1);
    kv_store::require_none_in(tables, cluster.number, &cluster.name)?;
    let (why, hint) = match policy::max_required_clusters(tables)? {
        _ if remaining == 0 => ("no other cluster can take its files".to_owned(), "add a cluster first"),
        Some((bucket, needed)) if remaining < needed as usize => (
            format!("bucket {bucket} needs {needed} clusters, and only {remaining} would remain"),
            "add a cluster first, or lower the number with `dbfs bucket set NAME --clusters N`",
        ),
        _ => match find_dependent_bucket(tables, cluster.number, clusters)? {
            Some(why) => (
                why,
                "add a cluster there first, or say where the files belong with `dbfs bucket set NAME --place PLACE`",
            ),
            None => return Ok(ValidatedChange::Drain(ClusterCondition { draining: true, ..cluster })),
        },
    };
    let message = format!("cannot drain cluster {}: {why}", cluster.name);
    Err(Refusal::new(Kind::Conflict, ErrorCode::NotEnoughClusters, message).hint(hint).into())
}

/// Describes a bucket whose place would have too few clusters without `drained`, or whose files would lose a site.
fn find_dependent_bucket(
    tables: &Connection,
    drained: ClusterNumber,
    clusters: &[ClusterCondition],
) -> rusqlite::Result<Option<String>> {
    if !spread::is_enforced(tables)? {
        return Ok(None);
    }
    let mut buckets = policy::replicated_buckets(tables)?;
    buckets.extend(spread::buckets_with_place(tables)?);
    for id in buckets {
        let Some(bucket) = bucket::by_id(tables, id)? else { continue };
        let wanted = policy::of(tables, id)?.clusters as usize;
        let before = spread::usable(clusters, &place::of(tables, id)?);
        let after = Vec::from_iter(before.iter().copied().filter(|one| one.number != drained));
        if after.len() < before.len().min(wanted) {
            return Ok(Some(format!("too few clusters would remain in the place of bucket {}", bucket.name)));
        }
        if spread::count_domains(&after) < spread::count_domains(&before).min(wanted) {
            return Ok(Some(format!("the files of bucket {} would be in fewer sites", bucket.name)));
        }
    }
    Ok(None)
}
