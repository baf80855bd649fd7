//! Reserves the name of a new cluster, and chooses the machine that founds it.
//!
//! Invariant: the founder changes only when that machine is removed, which revokes its keys. It may have founded the
//! group without the supernodes' knowledge, so silence never passes the role on.

use proto::machines::v1::InviteRequest;
use proto::names::v1::ServerKind;
use rusqlite::Connection;

use super::tables::{self, Machine};
use crate::model::clusters::founding::{self, Founding};
use crate::model::clusters::site;

/// Reserves the cluster of a stored invitation, unless it is known.
pub(super) fn reserve(tables: &Connection, terms: &InviteRequest) -> rusqlite::Result<()> {
    if terms.cluster.is_empty() || site::all(tables)?.contains_key(&terms.cluster) {
        return Ok(());
    }
    release_unused(tables)?;
    founding::save(tables, &Founding { name: terms.cluster.clone(), site: terms.site.clone(), founder: String::new() })
}

/// Releases the names that no machine has, and whose invitations were all withdrawn or deleted.
pub(super) fn release_unused(tables: &Connection) -> rusqlite::Result<()> {
    let mut unused = founding::all(tables)?;
    for invitation in tables::invitations(tables)?.iter().filter(|invitation| !invitation.is_withdrawn()) {
        unused.retain(|it| it.name != invitation.terms.0.cluster);
    }
    for machine in tables::machines(tables)? {
        unused.retain(|it| it.name != machine.record.0.cluster);
    }
    unused.iter().try_for_each(|it| founding::delete(tables, &it.name))
}

/// Gives the cluster `name` a founder if it needs one. Call this after a machine of the cluster has changed.
pub(super) fn choose(tables: &Connection, name: &str) -> rusqlite::Result<()> {
    let Some(planned) = founding::by_name(tables, name)? else { return Ok(()) };
    let machines = tables::machines(tables)?;
    if machines.iter().any(|machine| machine.name == planned.founder) {
        return Ok(());
    }
    let can_found = |machine: &Machine| machine.record.0.cluster == name && machine.has_role(ServerKind::Node);
    let founder = machines.into_iter().find(can_found).map(|machine| machine.name).unwrap_or_default();
    founding::save(tables, &Founding { founder, ..planned })
}
