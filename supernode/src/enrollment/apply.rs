//! Applies the changes to the CA, the invitations and the machines. The proposer has checked the sizes, and everything
//! that needs a certificate parser or the leader's memory.

use std::time::Duration;

use common::error::Kind;
use common::ids::UserId;
use common::time::ClusterTime;
use common::tls::is_cluster_name;
use consensus::{FeatureLevel, SpaceUse};
use prost::bytes::Bytes;
use proto::error::ErrorCode;
use proto::machines::v1::{InviteRequest, SetMachineRequest};
use proto::machines::{INVALID_LIFETIME, INVITATION_LIFETIMES, invitation_id, uses_sites};
use proto::names::v1::ServerKind;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_machines::Change;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::row::{self, Encoded, NUMBER_MAX, TableRow, sql, unreadable};

use super::audit::{describe, role_names};
use super::tables::{self, Invitation, Machine, StoredAuthority};
use super::{founders, roles, settings, sites};
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::access::{revocation, user};
use crate::model::apply_context::ApplyContext;
use crate::model::clusters::site_change;
use crate::model::command::{ApplyResult, Audit, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::delegations::terms::RightsLoss;
use crate::model::error::ApplyError;
use crate::model::fields::caller;
use crate::model::{levels, schema};

/// How the action is described in the error that non-administrators get.
pub(super) const ACTION: &str = "manage machines and the CA";

/// Used and expired invitations are kept up to this number, so that a refusal can name its cause.
const INVITATIONS_MAX: u64 = 1000;

/// The reply's count is 0 if nothing has changed.
impl LogCommand for log::ChangeMachines {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, wall_millis, login_expires_millis, ref change } = *self;
        let (update, ends_login) = match change {
            Some(Change::Update(update)) => (Some(update), update.login.is_some()),
            Some(Change::Join(_) | Change::Remove(_) | Change::SetMachine(_)) => (None, true),
            Some(Change::SetAuthority(_) | Change::RevokeKeys(_) | Change::ChangeSetting(_)) => (None, false),
            Some(Change::Invite(_) | Change::Withdraw(_) | Change::AddRoles(_)) | None => (None, false),
        };
        let login = update.and_then(|update| update.login).unwrap_or_default();
        Declaration {
            level: change.as_ref().map_or(FeatureLevel::FIRST, level_of),
            space: SpaceUse::Frees,
            largest_number: largest(caller, [wall_millis, login_expires_millis, login.user_id, login.login_id]),
            audit: Audit::Described(Box::new(move |at| describe(at, self))),
            effects: Effects::on_rights(ends_login.then_some(RightsLoss::Below("/"))),
            reply: RpcReply::Proposed,
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let change = self.change.as_ref().ok_or_else(|| unreadable("a change of machines is from a newer build"))?;
        if !matches!(change, Change::Join(_) | Change::AddRoles(_) | Change::Update(_)) {
            check(caller(at, self.caller)?, Action::Administer(ACTION))?;
        }
        let has_changed = match change {
            Change::SetAuthority(change) => set_authority(at, change)?,
            Change::Invite(terms) => invite(at, terms, self.wall_millis)?,
            Change::Join(change) => join(at, self, change)?,
            Change::AddRoles(change) => add_roles(at, change, self.wall_millis)?,
            Change::SetMachine(request) => set_machine(at, self, request)?,
            Change::Update(change) => update(at, self, change)?,
            Change::Remove(name) => remove(at, self, name)?,
            Change::RevokeKeys(keys) => revoke(at, &keys.digests)?,
            Change::Withdraw(id) => withdraw(at, id)?,
            Change::ChangeSetting(request) => settings::change(at.tables, request)?,
        };
        Ok(Reply::Worked(log::Worked { count: has_changed.into(), ..log::Worked::default() }))
    }
}

fn level_of(change: &Change) -> FeatureLevel {
    match change {
        Change::Update(it) => {
            let has_keys = [&it.keys, &it.supernode_keys, &it.gateway_keys].iter().any(|keys| !keys.is_empty());
            levels::needed_if(has_keys, levels::MACHINE_KEYS)
        }
        Change::Invite(terms) => levels::needed_if(uses_sites(terms), levels::SITES),
        Change::Join(join) => levels::needed_if(!join.site.is_empty(), levels::SITES),
        Change::AddRoles(_) | Change::SetMachine(_) => levels::SITES,
        Change::SetAuthority(_) | Change::Remove(_) | Change::RevokeKeys(_) => FeatureLevel::FIRST,
        Change::Withdraw(_) | Change::ChangeSetting(_) => FeatureLevel::FIRST,
    }
}

fn set_authority(at: ApplyContext<'_>, change: &log::SetAuthority) -> Result<bool, ApplyError> {
    let new = change.authority.clone().unwrap_or_default();
    match tables::authority(at.tables)? {
        Some(old) if old.ca_pem == new.ca_pem && old.keys_pem == new.keys_pem => return Ok(false),
        Some(old) if old.ca_pem != change.replaced_ca_pem => {
            return Err(
                Refusal::new(Kind::Conflict, ErrorCode::Rotation, "another CA was uploaded at the same time").into()
            );
        }
        Some(_) => row::execute(at.tables, "DELETE FROM authority", [])?,
        None => schema::create_machine_tables(at.tables)?,
    }
    StoredAuthority { ca_pem: new.ca_pem, keys_pem: new.keys_pem }.insert(at.tables)?;
    Ok(true)
}

pub(super) fn check_terms(terms: &InviteRequest) -> Result<(), Refusal> {
    let needs_cluster = !terms.cluster.is_empty() || terms.roles.contains(&ServerKind::Node.into());
    let problem = if !INVITATION_LIFETIMES.contains(&Duration::from_millis(terms.expires_in_millis)) {
        INVALID_LIFETIME
    } else if terms.roles.is_empty() || role_names(&terms.roles).len() != terms.roles.len() {
        "an invitation needs one or more distinct roles: supernode, chunkserver, gateway"
    } else if needs_cluster && !is_cluster_name(&terms.cluster) {
        "an invitation needs a cluster name of 1 to 63 lower-case letters, digits and hyphens"
    } else if terms.secret_digest.len() != blake3::OUT_LEN {
        "the digest of an invitation's secret must have 32 bytes"
    } else {
        return Ok(());
    };
    Err(Refusal::invalid(ErrorCode::Invalid, problem))
}

fn invite(at: ApplyContext<'_>, terms: &InviteRequest, wall_millis: u64) -> Result<bool, ApplyError> {
    check_terms(terms)?;
    tables::require_authority(at.tables)?;
    if tables::invitation(at.tables, &terms.secret_digest)?.is_some() {
        return Ok(false);
    }
    if uses_sites(terms) {
        sites::check_invitation(at.tables, terms)?;
    }
    if row::one::<u64>(at.tables, "SELECT count(*) FROM invitations", [])? >= INVITATIONS_MAX {
        let query = "SELECT secret_digest FROM invitations
                     WHERE used_by IS NOT NULL OR expires_millis <= ?1 OR expires_wall_millis <= ?2
                     ORDER BY expires_millis, secret_digest LIMIT 1";
        let oldest: Vec<u8> = row::first(at.tables, query, (sql(at.now), sql(wall_millis)))?.ok_or_else(|| {
            Refusal::invalid(ErrorCode::Limit, format!("the maximum of {INVITATIONS_MAX} invitations are open"))
                .hint("use one of them, or wait until one expires")
        })?;
        row::execute(at.tables, "DELETE FROM invitations WHERE secret_digest = ?1", [oldest])?;
    }
    let invitation = Invitation {
        secret_digest: terms.secret_digest.to_vec(),
        terms: Encoded(terms.clone()),
        expires: at.now + Duration::from_millis(terms.expires_in_millis),
        expires_wall_millis: (wall_millis + terms.expires_in_millis).min(NUMBER_MAX),
        used_by: None,
    };
    invitation.insert(at.tables)?;
    if terms.founds_cluster {
        founders::reserve(at.tables, terms)?;
    }
    Ok(true)
}

fn withdraw(at: ApplyContext<'_>, id: &str) -> Result<bool, ApplyError> {
    let mut invitations = tables::invitations(at.tables)?;
    invitations.retain(|invitation| invitation_id(&invitation.secret_digest) == id);
    if invitations.is_empty() {
        return Err(Refusal::new(Kind::NotFound, ErrorCode::NotFound, format!("there is no invitation '{id}'"))
            .hint("`dbfs invite --list` shows the ids")
            .into());
    }
    invitations.retain(|invitation| invitation.used_by.is_none());
    if invitations.is_empty() {
        return Err(Refusal::new(
            Kind::Conflict,
            ErrorCode::JoinToken,
            format!("the invitation {id} was already used"),
        )
        .hint("`dbfs audit` names the machine, and `dbfs node decommission --host` removes it")
        .into());
    }
    for invitation in &invitations {
        let statement = "UPDATE invitations SET expires_millis = 0, expires_wall_millis = 0 WHERE secret_digest = ?1";
        row::execute(at.tables, statement, [&invitation.secret_digest])?;
    }
    founders::release_unused(at.tables)?;
    Ok(invitations.iter().any(|invitation| !invitation.is_withdrawn()))
}

fn join(at: ApplyContext<'_>, command: &log::ChangeMachines, join: &log::JoinMachine) -> Result<bool, ApplyError> {
    let plan = tables::plan_join(at.tables, join, at.now, command.wall_millis)?;
    if plan.is_retry {
        return Ok(false);
    }
    if let Some(replaced) = tables::by_id(at.tables, &plan.machine.id)? {
        end_login(at, command, &replaced)?;
    }
    if plan.gives_site {
        site_change::assign(at.tables, &plan.machine.record.0.cluster, &join.site)?;
    }
    use_invitation(at, &join.invitation_digest, &plan.machine)
}

fn add_roles(at: ApplyContext<'_>, addition: &log::AddRoles, wall_millis: u64) -> Result<bool, ApplyError> {
    let Some(machine) = roles::plan_addition(at.tables, addition, at.now, wall_millis)? else { return Ok(false) };
    use_invitation(at, &addition.invitation_digest, &machine)
}

fn use_invitation(at: ApplyContext<'_>, digest: &[u8], machine: &Machine) -> Result<bool, ApplyError> {
    row::execute(at.tables, "UPDATE invitations SET used_by = ?2 WHERE secret_digest = ?1", (digest, &machine.id))?;
    machine.save(at.tables)?;
    founders::choose(at.tables, &machine.record.0.cluster)?;
    Ok(true)
}

fn set_machine(
    at: ApplyContext<'_>,
    command: &log::ChangeMachines,
    request: &SetMachineRequest,
) -> Result<bool, ApplyError> {
    let earlier = tables::require_machine(at.tables, &request.name)?;
    let mut machine = roles::plan_change(at.tables, request)?;
    let mut keys = Vec::new();
    if earlier.has_role(ServerKind::Supernode) && !machine.has_role(ServerKind::Supernode) {
        end_login(at, command, &machine)?;
        let record = &mut machine.record.0;
        record.login = None;
        keys.append(&mut record.supernode_keys);
        let dismissals = record.dismissals.get_or_insert_default();
        dismissals.supernodes = dismissals.supernodes.saturating_add(1);
    }
    if earlier.has_role(ServerKind::Gateway) && !machine.has_role(ServerKind::Gateway) {
        let record = &mut machine.record.0;
        keys.append(&mut record.gateway_keys);
        let dismissals = record.dismissals.get_or_insert_default();
        dismissals.gateways = dismissals.gateways.saturating_add(1);
    }
    machine.save(at.tables)?;
    founders::choose(at.tables, &machine.record.0.cluster)?;
    revoke_unshared(at, &machine.id, keys)?;
    Ok(machine.record.0 != earlier.record.0)
}

fn update(
    at: ApplyContext<'_>,
    command: &log::ChangeMachines,
    change: &log::UpdateMachine,
) -> Result<bool, ApplyError> {
    let mut machine = tables::authenticate(at.tables, &change.proof.clone().unwrap_or_default())?;
    // The machine may have lost a role since the proposer has checked it.
    let was_dismissed = machine.record.0.dismissals.is_some_and(|it| it.supernodes > 0);
    let needs_supernode = !change.supernode_keys.is_empty() || change.login.is_some() && was_dismissed;
    if needs_supernode && !machine.has_role(ServerKind::Supernode)
        || !change.gateway_keys.is_empty() && !machine.has_role(ServerKind::Gateway)
    {
        let message = format!("machine {} has lost the role for this request", machine.name);
        return Err(Refusal::new(Kind::Denied, ErrorCode::Denied, message).into());
    }
    if change.login.is_some() {
        end_login(at, command, &machine)?;
        machine.record.0.login = change.login;
    }
    if change.report.is_some() {
        machine.record.0.report.clone_from(&change.report);
    }
    let record = &mut machine.record.0;
    for (keys, added) in [
        (&mut record.keys, &change.keys),
        (&mut record.supernode_keys, &change.supernode_keys),
        (&mut record.gateway_keys, &change.gateway_keys),
    ] {
        keys.extend_from_slice(added);
        keys.sort();
        keys.dedup();
    }
    machine.save(at.tables)?;
    Ok(true)
}

fn remove(at: ApplyContext<'_>, command: &log::ChangeMachines, name: &str) -> Result<bool, ApplyError> {
    let machine = tables::require_machine(at.tables, name)?;
    end_login(at, command, &machine)?;
    machine.delete(at.tables)?;
    founders::choose(at.tables, &machine.record.0.cluster)?;
    revoke_unshared(at, &machine.id, machine.record.0.keys)
}

/// Revokes those `keys` of the machine with the id `owner` that no other machine has.
fn revoke_unshared(at: ApplyContext<'_>, owner: &str, mut keys: Vec<Bytes>) -> Result<bool, ApplyError> {
    for other in tables::machines(at.tables)?.iter().filter(|other| other.id != owner) {
        keys.retain(|key| other.record.0.keys.binary_search(key).is_err());
    }
    revoke(at, &keys)
}

fn revoke(at: ApplyContext<'_>, digests: &[Bytes]) -> Result<bool, ApplyError> {
    tables::require_authority(at.tables)?;
    for digest in digests {
        row::execute(at.tables, "INSERT OR IGNORE INTO revoked_server_keys (digest) VALUES (?1)", [&**digest])?;
    }
    Ok(true)
}

fn end_login(at: ApplyContext<'_>, command: &log::ChangeMachines, machine: &Machine) -> rusqlite::Result<()> {
    let Some(login) = machine.record.0.login else { return Ok(()) };
    let Some(user) = user::by_id(at.tables, UserId::new(login.user_id))? else { return Ok(()) };
    // The revocation of a logout lasts only as long as one token, and the machine may hold later ones.
    let statement = "DELETE FROM revocations WHERE user_id = ?1 AND login_id = ?2";
    row::execute(at.tables, statement, (sql(user.id), sql(login.login_id)))?;
    let expires = ClusterTime::from_millis(command.login_expires_millis);
    revocation::end_login(at.tables, user.id, login.login_id, expires, at.now)
}
