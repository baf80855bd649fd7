//! Checks and stores a change of a cluster's site.

use common::error::Kind;
use common::ids::BucketId;
use common::site::{check_name, domain};
use proto::error::ErrorCode;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::refusal::Refusal;
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::clusters::condition::{self, ClusterCondition};
use crate::model::clusters::founding::{self, Founding};
use crate::model::clusters::site::{is_assigned, mark_assigned, of_name};
use crate::model::clusters::{place, policy, scan};
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

const TABLES: AddedAt = AddedAt(levels::SITES);

/// Like [`mark_assigned`], for a cluster that may have files. Places and the spread of copies depend on its site.
pub(crate) fn mark_changed(tables: &Connection, cluster: ClusterNumber, by_command: bool) -> rusqlite::Result<()> {
    mark_assigned(tables, cluster, by_command)?;
    if TABLES.exist(tables)? { scan::restart(tables) } else { Ok(()) }
}

/// Checks that `site` is valid or empty, and that no name would mean two locations if the cluster `name` had it.
/// `name` is empty for a machine without a cluster.
pub(crate) fn check_names(tables: &Connection, name: &str, site: &str) -> Result<(), ApplyError> {
    if !site.is_empty()
        && let Err(rule) = check_name(site)
    {
        return Err(Refusal::invalid(ErrorCode::Invalid, format!("'{site:.100}' cannot be a site")).hint(rule).into());
    }
    let registered = condition::all(tables)?.into_iter().map(|it| (it.name, it.site));
    let planned = founding::all(tables)?.into_iter().map(|it| (it.name, it.site));
    for (other, other_site) in registered.chain(planned).filter(|(other, _)| other != name) {
        let message = if other == site && domain(&other, &other_site) != site {
            format!("{site} is the name of a cluster in site {other_site}")
        } else if !name.is_empty() && other_site == name && domain(name, site) != name {
            format!("{name} is the site of cluster {other}, so a cluster of that name cannot be elsewhere")
        } else {
            continue;
        };
        let hint = "choose another name: a bucket's place can name both clusters and sites";
        return Err(Refusal::new(Kind::Conflict, ErrorCode::Exists, message).hint(hint).into());
    }
    Ok(())
}

/// Checks that an administrator may give `site` to the cluster `name`.
pub(crate) fn validate(tables: &Connection, name: &str, site: &str) -> Result<(), ApplyError> {
    let earlier = of_name(tables, name)?.ok_or_else(|| Refusal::no_cluster(name))?;
    check_names(tables, name, site)?;
    let mut clusters = condition::all(tables)?;
    clusters.retain(|one| !one.draining);
    let query = "SELECT bucket_id FROM bucket_places WHERE name = ?1 ORDER BY bucket_id";
    for id in TABLES.all::<BucketId>(tables, query, [&earlier])? {
        let place = place::of(tables, id)?;
        let count = |own: &str| {
            let is_allowed =
                |one: &&ClusterCondition| place.allows(&one.name, if one.name == name { own } else { &one.site });
            clusters.iter().filter(is_allowed).count()
        };
        let needed = policy::of(tables, id)?.clusters.max(1);
        let left = count(site);
        if left < needed as usize && left < count(&earlier) {
            let bucket = bucket::by_id(tables, id)?.map(|bucket| bucket.name).unwrap_or_default();
            let message =
                format!("the place of bucket {bucket} would have {left} of the {needed} clusters that it needs");
            let places = place.names().join(",");
            let hint = format!("widen it first, for example with `dbfs bucket set {bucket} --place {places},{name}`");
            return Err(Refusal::new(Kind::Conflict, ErrorCode::NotEnoughClusters, message).hint(hint).into());
        }
    }
    Ok(())
}

/// Gives `site`, which has passed [`validate`], to the cluster `name`.
pub(crate) fn assign(tables: &Connection, name: &str, site: &str) -> rusqlite::Result<()> {
    if let Some(planned) = founding::by_name(tables, name)? {
        return founding::save(tables, &Founding { site: site.to_owned(), ..planned });
    }
    let Some(known) = cluster::by_name(tables, name)? else { return Ok(()) };
    if known.site == site && (site.is_empty() || is_assigned(tables, known.number)?) {
        return mark_assigned(tables, known.number, true);
    }
    row::execute(tables, "UPDATE clusters SET site = ?2 WHERE cluster = ?1", (sql(known.number), site))?;
    mark_changed(tables, known.number, true)
}
