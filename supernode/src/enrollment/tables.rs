//! The rows of the CA, the invitations and the machines. Before the first upload of a CA, their tables do not exist,
//! and the queries here find nothing.

use common::error::Kind;
use common::time::ClusterTime;
use proto::error::ErrorCode;
use proto::machines::v1::InviteRequest;
use proto::names::v1::ServerKind;
use proto::names_log::v1 as log;
use raft_server::row::{self, Encoded, FromRow, TableRow};
use rusqlite::{Connection, Params};

use super::core::admission::numbered_name;
use super::sites::{self, describe};
use crate::core::refusal::Refusal;
use crate::model::access::expiry::DualTime;
use crate::model::error::ApplyError;
use crate::model::schema;

const MACHINES_MAX: u64 = 256;

raft_server::row! {
    pub(super) struct StoredAuthority in authority {
        pub(super) ca_pem: String,
        pub(super) keys_pem: String,
    }
}

raft_server::row! {
    pub(super) struct Invitation in invitations {
        pub(super) secret_digest: Vec<u8>,
        pub(super) terms: Encoded<InviteRequest>,
        pub(super) expires: ClusterTime = expires_millis,
        pub(super) expires_wall_millis: u64,
        pub(super) used_by: Option<String>,
    }
}

raft_server::row! {
    pub(super) struct Machine in machines {
        pub(super) id: String = machine_id,
        pub(super) name: String,
        pub(super) secret_digest: Vec<u8>,
        pub(super) record: Encoded<log::MachineRecord>,
    }
}

impl Invitation {
    pub(super) const fn is_withdrawn(&self) -> bool {
        self.expires_wall_millis == 0
    }

    /// 0 once it has expired by either clock.
    pub(super) fn millis_left(&self, now: ClusterTime, wall_millis: u64) -> u64 {
        let deadline = DualTime { cluster: self.expires, wall_millis: self.expires_wall_millis };
        DualTime { cluster: now, wall_millis }.millis_until(deadline)
    }

    pub(super) fn check_expiry(&self, now: ClusterTime, wall_millis: u64) -> Result<(), Refusal> {
        if self.millis_left(now, wall_millis) > 0 {
            return Ok(());
        }
        Err(bad_token(if self.is_withdrawn() { "was withdrawn" } else { "has expired" }))
    }
}

impl Machine {
    pub(super) fn report(&self) -> log::MachineReport {
        self.record.0.report.clone().unwrap_or_default()
    }

    pub(super) fn has_role(&self, role: ServerKind) -> bool {
        self.record.0.roles.contains(&role.into())
    }

    pub(super) fn gateway_name(&self) -> String {
        format!("{}-gateway", self.name)
    }

    pub(super) fn delete(&self, tables: &Connection) -> rusqlite::Result<()> {
        row::execute(tables, "DELETE FROM machines WHERE machine_id = ?1", [&self.id])
    }

    pub(super) fn save(&self, tables: &Connection) -> rusqlite::Result<()> {
        self.delete(tables)?;
        self.insert(tables)
    }
}

pub(super) fn exist(tables: &Connection) -> rusqlite::Result<bool> {
    schema::has_table(tables, "authority")
}

fn select<R: FromRow>(tables: &Connection, query: &str, parameters: impl Params) -> rusqlite::Result<Vec<R>> {
    if exist(tables)? { row::all(tables, query, parameters) } else { Ok(Vec::new()) }
}

pub(super) fn authority(tables: &Connection) -> rusqlite::Result<Option<StoredAuthority>> {
    Ok(select(tables, "SELECT * FROM authority", [])?.pop())
}

pub(super) fn require_authority(tables: &Connection) -> Result<StoredAuthority, ApplyError> {
    Ok(authority(tables)?
        .ok_or_else(|| needs_upload("the supernodes do not have the CA, so they cannot issue certificates"))?)
}

pub(super) fn needs_upload(message: &str) -> Refusal {
    Refusal::new(Kind::Denied, ErrorCode::NoCa, message).hint("give them the CA with `dbfs cert upload --ca-dir DIR`")
}

pub(super) fn invitation(tables: &Connection, digest: &[u8]) -> rusqlite::Result<Option<Invitation>> {
    Ok(select(tables, "SELECT * FROM invitations WHERE secret_digest = ?1", [digest])?.pop())
}

pub(super) fn require_invitation(tables: &Connection, digest: &[u8]) -> Result<Invitation, ApplyError> {
    Ok(invitation(tables, digest)?.ok_or_else(|| bad_token("is wrong: the installation has no such invitation"))?)
}

pub(super) fn invitations(tables: &Connection) -> rusqlite::Result<Vec<Invitation>> {
    select(tables, "SELECT * FROM invitations ORDER BY expires_millis, secret_digest", [])
}

pub(super) fn machines(tables: &Connection) -> rusqlite::Result<Vec<Machine>> {
    select(tables, "SELECT * FROM machines ORDER BY name COLLATE NOCASE", [])
}

pub(crate) fn has_machines(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(!machines(tables)?.is_empty())
}

pub(super) fn by_id(tables: &Connection, id: &str) -> rusqlite::Result<Option<Machine>> {
    Ok(select(tables, "SELECT * FROM machines WHERE machine_id = ?1", [id])?.pop())
}

pub(super) fn by_name(tables: &Connection, name: &str) -> rusqlite::Result<Option<Machine>> {
    Ok(select(tables, "SELECT * FROM machines WHERE name = ?1 COLLATE NOCASE", [name])?.pop())
}

pub(super) fn require_machine(tables: &Connection, name: &str) -> Result<Machine, ApplyError> {
    Ok(by_name(tables, name)?.ok_or_else(|| {
        Refusal::new(Kind::NotFound, ErrorCode::NotFound, format!("there is no machine '{name}'"))
            .hint("`dbfs status --json` lists the machines")
    })?)
}

pub(super) fn is_revoked(tables: &Connection, key: &[u8]) -> rusqlite::Result<bool> {
    row::one(tables, "SELECT EXISTS (SELECT 1 FROM revoked_server_keys WHERE digest = ?1)", [key])
}

pub(super) fn revoked_keys(tables: &Connection) -> rusqlite::Result<Vec<Vec<u8>>> {
    select(tables, "SELECT digest FROM revoked_server_keys ORDER BY digest", [])
}

/// The comparison need not take constant time, because a digest does not help to find its secret.
pub(super) fn authenticate(tables: &Connection, proof: &log::MachineProof) -> Result<Machine, ApplyError> {
    let machine = by_id(tables, &proof.id)?.filter(|machine| machine.secret_digest == proof.secret_digest);
    machine.ok_or_else(|| {
        let message =
            "the installation does not know this machine: it was removed or replaced, or a backup was restored";
        Refusal::new(Kind::Denied, ErrorCode::MachineUnknown, message)
            .hint("join again with a token from `dbfs invite`")
            .into()
    })
}

pub(super) fn bad_token(problem: &str) -> Refusal {
    Refusal::new(Kind::Denied, ErrorCode::JoinToken, format!("the join token {problem}"))
        .hint("run `dbfs invite` on a machine of the installation; each machine needs its own token")
}

/// The name that `join` gives to its machine.
pub(super) fn choose_name(tables: &Connection, join: &log::JoinMachine) -> rusqlite::Result<String> {
    if let Some(known) = by_id(tables, join.proof.as_ref().map_or("", |proof| &proof.id))? {
        return Ok(known.name);
    }
    let mut number = 1;
    while by_name(tables, &numbered_name(&join.name, number))?.is_some() {
        number += 1;
    }
    Ok(numbered_name(&join.name, number))
}

pub(super) struct JoinPlan {
    /// The row after the join.
    pub(super) machine: Machine,
    /// The machine has already joined with this token.
    pub(super) is_retry: bool,
    /// The machine founds its cluster, and gives it the site with which it was started.
    pub(super) gives_site: bool,
}

/// Checks the invitation of `join`, and changes nothing.
pub(super) fn plan_join(
    tables: &Connection,
    join: &log::JoinMachine,
    now: ClusterTime,
    wall_millis: u64,
) -> Result<JoinPlan, ApplyError> {
    let proof = join.proof.clone().unwrap_or_default();
    let invitation = require_invitation(tables, &join.invitation_digest)?;
    let known = by_id(tables, &proof.id)?;
    if let Some(user) = &invitation.used_by {
        let same = known.filter(|known| known.id == *user && known.secret_digest == proof.secret_digest);
        let machine = same.ok_or_else(|| bad_token("was already used"))?;
        return Ok(JoinPlan { machine, is_retry: true, gives_site: false });
    }
    invitation.check_expiry(now, wall_millis)?;
    let InviteRequest { roles, cluster, site, .. } = invitation.terms.0;
    let earlier = known.map(|known| known.record.0);
    match earlier.as_ref().map(|earlier| &earlier.cluster) {
        Some(own) if *own != cluster => {
            let invited = describe("cluster", &cluster);
            let refusal =
                bad_token(&format!("is for {invited}, but this machine belongs to {}", describe("cluster", own)));
            let flags = if own.is_empty() { "--roles supernode".to_owned() } else { format!("--cluster {own}") };
            return Err(refusal.hint(format!("run `dbfs invite {flags}`")).into());
        }
        None if row::one::<u64>(tables, "SELECT count(*) FROM machines", [])? >= MACHINES_MAX => {
            let message = format!("the installation already has the maximum of {MACHINES_MAX} machines");
            return Err(Refusal::invalid(ErrorCode::Limit, message)
                .hint("retire lost machines with `dbfs node decommission --host NAME`")
                .into());
        }
        _ => {}
    }
    let report = log::MachineReport { address: join.address.clone(), hosts: join.hosts.clone(), ..Default::default() };
    let mut record = log::MachineRecord {
        roles,
        cluster,
        granted_hosts: join.hosts.clone(),
        report: Some(report),
        login: None,
        ..earlier.unwrap_or_default()
    };
    if record.cluster.is_empty() && !site.is_empty() {
        record.site = site;
    }
    let gives_site = sites::adopt(tables, &mut record, &join.site)?;
    let machine = Machine {
        id: proof.id,
        name: choose_name(tables, join)?,
        secret_digest: proof.secret_digest.to_vec(),
        record: Encoded(record),
    };
    Ok(JoinPlan { machine, is_retry: false, gives_site })
}
