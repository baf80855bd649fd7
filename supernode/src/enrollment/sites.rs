//! Checks that the cluster and the site of an invitation or a machine agree with those that are stored.

use std::collections::BTreeMap;

use common::error::Kind;
use common::site::check_name;
use proto::error::ErrorCode;
use proto::machines::v1::InviteRequest;
use proto::names::v1::ServerKind;
use proto::names_log::v1::MachineRecord;
use rusqlite::Connection;

use crate::core::refusal::Refusal;
use crate::model::clusters::{founding, site, site_change};
use crate::model::error::ApplyError;

/// The site of a machine's cluster, or its own. `of_clusters` is the result of [`site::all`].
pub(super) fn of_machine<'a>(of_clusters: &'a BTreeMap<String, String>, record: &'a MachineRecord) -> &'a str {
    of_clusters.get(&record.cluster).unwrap_or(&record.site)
}

/// A request that contradicts the cluster or the site of a machine.
pub(super) fn conflict(message: String, hint: impl Into<String>) -> ApplyError {
    Refusal::new(Kind::Conflict, ErrorCode::Config, message).hint(hint).into()
}

/// `kind` and `name`, as in "site lyon", or "no site" for an empty name.
pub(super) fn describe(kind: &str, name: &str) -> String {
    if name.is_empty() { format!("no {kind}") } else { format!("{kind} {name}") }
}

/// Fails unless `wanted` is empty or the `stored` site of `cluster`. A site from a configuration may have upper case.
fn check_same(cluster: &str, stored: &str, wanted: &str) -> Result<(), ApplyError> {
    if wanted.is_empty() || wanted.eq_ignore_ascii_case(stored) {
        return Ok(());
    }
    let message = format!("cluster {cluster} has {}, but the site {wanted:.100} is given", describe("site", stored));
    let hint =
        format!("leave out --site, or change the cluster's with `dbfs cluster set {cluster} --site {wanted:.100}`");
    Err(conflict(message, hint))
}

/// Returns the site that a machine with this invitation will be in.
pub(super) fn check_invitation(tables: &Connection, terms: &InviteRequest) -> Result<String, ApplyError> {
    let cluster = &terms.cluster;
    if !cluster.is_empty() {
        if let Some(stored) = site::of_name(tables, cluster)? {
            return check_same(cluster, &stored, &terms.site).map(|()| stored);
        }
        if !terms.founds_cluster {
            return Err(Refusal::no_cluster(cluster).into());
        }
        let invalid =
            |rule| Refusal::invalid(ErrorCode::Invalid, format!("'{cluster}' cannot be a cluster")).hint(rule);
        check_name(cluster).map_err(invalid)?;
    }
    site_change::check_names(tables, cluster, &terms.site)?;
    Ok(terms.site.clone())
}

/// Checks the site with which the machine of `record` was started, and stores it there if the machine has no cluster.
/// Returns whether the machine gives that site to the cluster that it founds.
pub(super) fn adopt(tables: &Connection, record: &mut MachineRecord, wanted: &str) -> Result<bool, ApplyError> {
    if wanted.is_empty() {
        return Ok(false);
    }
    let cluster = &record.cluster;
    if cluster.is_empty() {
        if !record.site.is_empty() && record.site != wanted {
            let message = format!("the join token is for site {}, but the site {wanted:.100} is given", record.site);
            return Err(conflict(message, "leave out --site, or use another token"));
        }
        site_change::check_names(tables, "", wanted)?;
        wanted.clone_into(&mut record.site);
        return Ok(false);
    }
    let is_open = founding::by_name(tables, cluster)?.is_some_and(|it| it.site.is_empty() && it.founder.is_empty());
    if is_open && record.roles.contains(&ServerKind::Node.into()) {
        return site_change::check_names(tables, cluster, wanted).map(|()| true);
    }
    check_same(cluster, &site::of_name(tables, cluster)?.unwrap_or_default(), wanted).map(|()| false)
}
