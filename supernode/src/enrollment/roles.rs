//! Plans the changes of a machine that has joined. Invariant (P9): a machine gains a role only from an administrator's
//! invitation or command.

use common::time::ClusterTime;
use proto::error::ErrorCode;
use proto::machines::v1::SetMachineRequest;
use proto::names::v1::ServerKind;
use proto::names_log::v1 as log;
use rusqlite::Connection;

use super::audit::role_names;
use super::sites::{self, conflict, describe};
use super::tables::{self, Machine};
use crate::core::refusal::Refusal;
use crate::model::clusters::{site, site_change};
use crate::model::error::ApplyError;

/// The row of the machine with the roles of the invitation, or `None` if it gains nothing. An invitation that the
/// machine has used adds nothing, because it may have lost those roles since.
pub(super) fn plan_addition(
    tables: &Connection,
    addition: &log::AddRoles,
    now: ClusterTime,
    wall_millis: u64,
) -> Result<Option<Machine>, ApplyError> {
    let mut machine = tables::authenticate(tables, &addition.proof.clone().unwrap_or_default())?;
    let invitation = tables::require_invitation(tables, &addition.invitation_digest)?;
    match &invitation.used_by {
        Some(user) if *user == machine.id => return Ok(None),
        Some(_) => return Err(tables::bad_token("was already used").into()),
        None => invitation.check_expiry(now, wall_millis)?,
    }
    let terms = invitation.terms.0;
    let earlier = machine.record.0.clone();
    let record = &mut machine.record.0;
    if terms.cluster.is_empty() {
        add_site(tables, record, &terms.site)?;
    } else if !record.cluster.is_empty() || terms.roles.contains(&ServerKind::Node.into()) {
        enter_cluster(tables, record, &terms.cluster)?;
    }
    record.roles.extend(terms.roles.iter().filter(|role| !earlier.roles.contains(role)));
    Ok((machine.record.0 != earlier).then_some(machine))
}

fn add_site(tables: &Connection, record: &mut log::MachineRecord, wanted: &str) -> Result<(), ApplyError> {
    let of_clusters = site::all(tables)?;
    let own = sites::of_machine(&of_clusters, record);
    if own.is_empty() && record.cluster.is_empty() {
        wanted.clone_into(&mut record.site);
    } else if !wanted.is_empty() && !wanted.eq_ignore_ascii_case(own) {
        let message = format!("the join token is for site {wanted}, but this machine has {}", describe("site", own));
        return Err(conflict(message, "run `dbfs invite` without --site"));
    }
    Ok(())
}

fn enter_cluster(tables: &Connection, record: &mut log::MachineRecord, cluster: &str) -> Result<(), ApplyError> {
    let own = &record.cluster;
    if own == cluster {
        return Ok(());
    }
    if !own.is_empty() {
        let message = format!("the machine belongs to cluster {own}, and cannot move to cluster {cluster:.100}");
        let hint = format!("use --cluster {own}; to move the machine, drain and retire it, and join it as a new one");
        return Err(conflict(message, hint));
    }
    let stored = site::of_name(tables, cluster)?.ok_or_else(|| Refusal::no_cluster(cluster))?;
    if !record.site.is_empty() && !record.site.eq_ignore_ascii_case(&stored) {
        let theirs = describe("site", &stored);
        let message = format!("the machine has site {}, but cluster {cluster} has {theirs}", record.site);
        return Err(conflict(message, "clear the machine's site first: `dbfs node set --host NAME --site none`"));
    }
    cluster.clone_into(&mut record.cluster);
    record.site.clear();
    Ok(())
}

/// The row of the machine with the roles, the cluster and the site of `request`.
pub(super) fn plan_change(tables: &Connection, request: &SetMachineRequest) -> Result<Machine, ApplyError> {
    let mut machine = tables::require_machine(tables, &request.name)?;
    let had_nodes = machine.has_role(ServerKind::Node);
    let name = &machine.name;
    let record = &mut machine.record.0;
    if let Some(wanted) = &request.site {
        let cluster = &record.cluster;
        if !cluster.is_empty() {
            let message = format!("machine {name} has the site of its cluster, {cluster}");
            return Err(conflict(message, format!("use `dbfs cluster set {cluster} --site SITE`")));
        }
        site_change::check_names(tables, "", wanted)?;
        record.site.clone_from(wanted);
    }
    if !request.cluster.is_empty() {
        enter_cluster(tables, record, &request.cluster)?;
    }
    if role_names(&request.roles).len() != request.roles.len() {
        let message = "a machine needs distinct roles: supernode, chunkserver, gateway";
        return Err(Refusal::invalid(ErrorCode::Invalid, message).into());
    }
    if !request.roles.is_empty() {
        record.roles.clone_from(&request.roles);
    }
    let has_nodes = record.roles.contains(&ServerKind::Node.into());
    if had_nodes && !has_nodes {
        let hint = format!(
            "list all of its roles with --roles; to free its disks, run `dbfs node drain --host {name} --wait` and \
             `dbfs node decommission --host {name}`, and join it as a new machine"
        );
        return Err(conflict(format!("machine {name} cannot lose the role chunkserver"), hint));
    }
    if has_nodes && record.cluster.is_empty() {
        return Err(conflict(format!("machine {name} belongs to no cluster"), "name one for its disks with --cluster"));
    }
    Ok(machine)
}
