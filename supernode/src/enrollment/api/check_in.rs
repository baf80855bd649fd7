//! Records a machine's report, and issues the certificates that it needs. An unchanged report causes no commit.

use std::collections::BTreeSet;

use common::error::Kind;
use common::tls::{Authority, CertificateContent, Role, digest_of_key, key_of};
use prost::bytes::Bytes;
use proto::error::{ErrorCode, RpcError};
use proto::machines::{SETTING_KEY_BYTES_MAX, SETTING_VALUE_BYTES_MAX, v1 as wire};
use proto::names::v1::{MachineProcess, ServerKind};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_machines::Change;
use rusqlite::Connection;

use super::authority;
use super::members::Members;
use super::request::{command, digest, proof_of};
use crate::context::Context;
use crate::context::call::Call;
use crate::enrollment::audit::role_names;
use crate::enrollment::core::hosts::{Hosts, canonical, host_of, is_loopback};
use crate::enrollment::core::{renewal, rollout};
use crate::enrollment::settings;
use crate::enrollment::tables::{self, Machine};

const PROCESSES_MAX: usize = 128;
/// The keys that a machine may use in its whole life.
const KEYS_MAX: usize = 1024;
const LOCAL_SETTINGS_MAX: usize = 256;
/// Longer names, paths and problems are shortened, because they must not prevent a renewal.
const TEXT_BYTES_MAX: usize = 500;

pub(crate) async fn handle(call: Call, request: wire::CheckInRequest) -> Result<wire::CheckInReply, RpcError> {
    let context = &call.context;
    context.require_leader()?;
    if request.processes.len().max(request.certificates.len()) > PROCESSES_MAX {
        let message = format!("a machine may have at most {PROCESSES_MAX} processes and certificates");
        return Err(RpcError::new(Kind::Invalid, ErrorCode::Limit, message));
    }
    let proof = proof_of(request.key.as_ref())?;
    let (machine, wanted) = authenticate(context, proof.clone(), request.certificates).await?;
    let authority = authority::load(context).await?;
    let members = Members::collect(context).await?;
    let mut hosts = Hosts::parse(&request.address, &request.hosts)?;
    let earlier = machine.report();
    if hosts.address != earlier.address {
        members.check_stopped(&machine)?;
    }
    let table = context.read_local(|tables| Ok(settings::all(tables)?)).await?;
    refuse_foreign_hosts(&call, &machine, &members, &table, &mut hosts).await?;

    let ca_pem = authority.certificate_pem();
    let is_from_ca = |it: &wire::CertificateRequest| authority.has_signed(&(&*it.certificate).into());
    let mut report = log::MachineReport {
        address: hosts.address,
        hosts: hosts.accepted.into_iter().collect(),
        processes: request.processes.into_iter().map(limit_texts).collect(),
        followed_ca: earlier.followed_ca.clone(),
        configuration: request.configuration.map(limit_configuration),
        may_restart: earlier.may_restart,
    };
    let shared = share_settings(context, &machine, &report, &members, &table).await?;
    report.may_restart = shared.may_restart;
    if request.ca_pem.trim_end() == ca_pem.trim_end() && wanted.iter().flatten().all(is_from_ca) {
        report.followed_ca = digest(ca_pem.as_bytes());
    }
    let issuer = Issuer { context, authority: &authority, machine: &machine, hosts: &report.hosts };
    let chains = wanted
        .iter()
        .map(|it| it.as_ref().map_or(Ok(String::new()), |it| issuer.renew(it)))
        .collect::<Result<_, _>>()?;
    let keys = new_keys(context, &machine, &wanted)?;
    if report != earlier || keys != log::UpdateMachine::default() {
        let update = log::UpdateMachine { proof: Some(proof), report: Some(report), ..keys };
        call.propose(command(context, None, Change::Update(update)), None).await?;
    }
    Ok(wire::CheckInReply {
        membership: Some(members.membership(&machine, &authority)),
        chains,
        refused_hosts: hosts.refused,
        shared: Some(shared),
    })
}

/// The update that records the new ones among the `wanted` keys. It is empty while the group cannot record keys.
fn new_keys(
    context: &Context,
    machine: &Machine,
    wanted: &[Option<wire::CertificateRequest>],
) -> Result<log::UpdateMachine, RpcError> {
    let record = &machine.record.0;
    let missing_in = |known: &[Bytes], role: Option<ServerKind>| {
        let requests = wanted.iter().flatten().filter(|request| role.is_none_or(|role| request.role() == role));
        let all = requests.map(|request| Bytes::copy_from_slice(digest_of_key(&request.public_key).bytes()));
        Vec::from_iter(all.filter(|key| !known.contains(key)))
    };
    let update = log::UpdateMachine {
        keys: missing_in(&record.keys, None),
        supernode_keys: missing_in(&record.supernode_keys, Some(ServerKind::Supernode)),
        gateway_keys: missing_in(&record.gateway_keys, Some(ServerKind::Gateway)),
        ..Default::default()
    };
    if record.keys.len() + update.keys.len() > KEYS_MAX {
        let message = format!("machine {} has used the maximum of {KEYS_MAX} server keys", machine.name);
        return Err(
            RpcError::new(Kind::Invalid, ErrorCode::Limit, message).hint("retire it, and join it as a new machine")
        );
    }
    let is_accepted = context.accepts(command(context, None, Change::Update(update.clone())));
    Ok(if is_accepted { update } else { log::UpdateMachine::default() })
}

/// The settings for `machine`, which has just sent `report`.
async fn share_settings(
    context: &Context,
    machine: &Machine,
    report: &log::MachineReport,
    members: &Members,
    table: &[wire::Setting],
) -> Result<wire::SharedSettings, RpcError> {
    let mut progress = Vec::new();
    let mut metrics = Vec::new();
    for mut each in context.read_local(|db| Ok(tables::machines(db)?)).await? {
        if each.id == machine.id {
            each.record.0.report = Some(report.clone());
        }
        progress.push(settings::describe(&each, table));
        let addresses = each.report().configuration.unwrap_or_default().metrics_addresses;
        metrics.push(wire::MachineMetrics { machine: each.name, addresses });
    }
    let others_answer = !members.awaits_report && members.outside(machine).iter().all(|peer| peer.live);
    let may_restart = rollout::may_restart(&machine.name, &progress, others_answer);
    let settings = settings::select_for(machine, table);
    Ok(wire::SharedSettings { digest: rollout::digest(&settings), settings, may_restart, metrics })
}

/// Returns the machine and `requests`, with `None` in place of those for a revoked key.
async fn authenticate(
    context: &Context,
    proof: log::MachineProof,
    requests: Vec<wire::CertificateRequest>,
) -> Result<(Machine, Vec<Option<wire::CertificateRequest>>), RpcError> {
    let query = move |db: &Connection| {
        let machine = tables::authenticate(db, &proof)?;
        let mut wanted = Vec::new();
        for request in requests {
            let is_revoked = tables::is_revoked(db, digest_of_key(&request.public_key).bytes())?;
            wanted.push((!is_revoked).then_some(request));
        }
        Ok((machine, wanted))
    };
    context.read(query).await
}

/// Refuses the new names that another machine, member or gateway has. A machine never loses a name to a later claim.
/// The names in the installation's settings belong to all machines with a gateway.
async fn refuse_foreign_hosts(
    call: &Call,
    machine: &Machine,
    members: &Members,
    table: &[wire::Setting],
    hosts: &mut Hosts,
) -> Result<(), RpcError> {
    let context = &call.context;
    let mut own = machine.report().hosts;
    own.extend_from_slice(&machine.record.0.granted_hosts);
    own.extend(host_of(call.peer_address()));
    own.extend(settings::select_for(machine, table).iter().flat_map(hosts_in_setting));
    let new = Vec::from_iter(hosts.accepted.iter().filter(|host| !is_loopback(host) && !own.contains(host)).cloned());
    if new.is_empty() {
        return Ok(());
    }
    let mut taken = BTreeSet::new();
    for other in context.read_local(|db| Ok(tables::machines(db)?)).await? {
        if other.id != machine.id {
            taken.extend(other.report().hosts.into_iter().chain(canonical(&other.name)));
        }
    }
    for peer in members.outside(machine) {
        taken.extend([host_of(&peer.control), host_of(&peer.data), canonical(&peer.host)].into_iter().flatten());
    }
    let own_gateway = machine.gateway_name();
    for gateway in context.gateways.list(context.require_leader()?, context.clock.now()) {
        let urls = [Some(gateway.url), gateway.s3_url].into_iter().flatten().filter(|_| gateway.name != own_gateway);
        taken.extend(urls.filter_map(|url| host_of_url(&url)));
    }
    new.into_iter().filter(|host| taken.contains(host)).for_each(|host| hosts.refuse(host));
    Ok(())
}

fn hosts_in_setting(setting: &wire::Setting) -> Vec<String> {
    match setting.key.as_str() {
        "gateway.public_url" | "gateway.s3.public_url" => Vec::from_iter(host_of_url(&setting.value)),
        // The value is a JSON list of host names, which need no escapes.
        "gateway.allowed_hosts" => setting.value.split('"').skip(1).step_by(2).filter_map(canonical).collect(),
        _ => Vec::new(),
    }
}

fn host_of_url(url: &str) -> Option<String> {
    canonical(url::Url::parse(url).ok()?.host_str()?)
}

fn limit_text(text: &mut String, bytes_max: usize) {
    text.truncate(text.floor_char_boundary(bytes_max));
    *text = text.replace(char::is_control, " ");
}

fn limit_texts(mut process: MachineProcess) -> MachineProcess {
    for text in [&mut process.name, &mut process.location, &mut process.problem] {
        limit_text(text, TEXT_BYTES_MAX);
    }
    process
}

fn limit_configuration(mut own: wire::Configuration) -> wire::Configuration {
    own.local.truncate(LOCAL_SETTINGS_MAX);
    own.metrics_addresses.truncate(PROCESSES_MAX);
    for setting in &mut own.local {
        *setting = wire::Setting::without_secret(&setting.key, &setting.value);
        limit_text(&mut setting.key, SETTING_KEY_BYTES_MAX);
        limit_text(&mut setting.value, SETTING_VALUE_BYTES_MAX);
    }
    let texts = [&mut own.applied_digest, &mut own.problem].into_iter().chain(&mut own.failed_digest);
    texts.chain(&mut own.metrics_addresses).for_each(|text| limit_text(text, TEXT_BYTES_MAX));
    own
}

struct Issuer<'a> {
    context: &'a Context,
    authority: &'a Authority,
    machine: &'a Machine,
    hosts: &'a [String],
}

impl Issuer<'_> {
    /// Returns a new chain, or an empty one if the current certificate is still good.
    fn renew(&self, request: &wire::CertificateRequest) -> Result<String, RpcError> {
        let now = self.context.clock.wall();
        let lifetime = self.context.config.timings.certificate_lifetime.get();
        let fresh = renewal::content(self.granted_role(request.role())?, self.hosts, lifetime, now);
        let current = (&*request.certificate).into();
        if key_of(&current) == Some(digest_of_key(&request.public_key))
            && CertificateContent::read(&current).is_some_and(|content| renewal::is_good(content, &fresh, now))
            && self.authority.has_signed(&current)
        {
            return Ok(String::new());
        }
        let chain = self.authority.sign(&fresh, &request.public_key).map_err(authority::invalid)?;
        self.context.metrics.certificates_issued.inc();
        tracing::info!(machine = self.machine.name, role = fresh.role.server_name(), "certificate issued");
        Ok(chain)
    }

    fn granted_role(&self, kind: ServerKind) -> Result<Role, RpcError> {
        let record = &self.machine.record.0;
        match record.roles().find(|granted| *granted == kind) {
            Some(ServerKind::Supernode) => Ok(Role::Supernode),
            Some(ServerKind::Node) => Ok(Role::Chunkserver(record.cluster.clone())),
            Some(ServerKind::Gateway) => Ok(Role::Gateway),
            Some(ServerKind::Unspecified) | None => {
                let message = format!(
                    "machine {} was invited only as {}",
                    self.machine.name,
                    role_names(&record.roles).join(", ")
                );
                Err(RpcError::new(Kind::Denied, ErrorCode::Denied, message)
                    .hint("an administrator adds roles with `dbfs node set --host NAME --roles ROLE,...`"))
            }
        }
    }
}
