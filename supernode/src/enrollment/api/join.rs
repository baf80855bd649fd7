//! Admits a machine that has a join token. Every check runs before the one command, so a refused join changes nothing.

use std::time::Duration;

use common::error::Kind;
use common::tls::ca_pin;
use proto::error::{ErrorCode, RpcError};
use proto::machines::v1 as wire;
use proto::names::v1::ServerKind;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_machines::Change;
use rusqlite::Connection;
use time::OffsetDateTime;

use super::authority;
use super::members::{Members, still_running};
use super::request::{command, digest, proof_of};
use crate::context::Context;
use crate::context::call::Call;
use crate::enrollment::core::admission;
use crate::enrollment::core::hosts::Hosts;
use crate::enrollment::roles;
use crate::enrollment::tables::{self, JoinPlan, Machine};
use crate::model::clusters::site;
use crate::model::error::ApplyError;

const CLOCK_SKEW_MILLIS_MAX: u64 = 5 * 60_000;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) async fn handle(call: Call, request: wire::JoinMachineRequest) -> Result<wire::Membership, RpcError> {
    call.context.require_leader()?;
    let result = match request.adds_roles {
        true => Box::pin(add_roles(&call, &request)).await,
        false => Box::pin(admit(&call, &request)).await,
    };
    let count = |outcome: &str| call.context.metrics.machine_joins.with_label_values(&[outcome]).inc();
    match &result {
        Ok(_) if !request.check_only => count("ok"),
        Err(error) if error.code == ErrorCode::JoinToken => count("bad_token"),
        Err(error) if !error.kind.is_passing() => count("refused"),
        _ => {}
    }
    result
}

async fn admit(call: &Call, request: &wire::JoinMachineRequest) -> Result<wire::Membership, RpcError> {
    let context = &call.context;
    admission::check_form(request)?;
    let proof = proof_of(request.key.as_ref())?;
    let hosts = Hosts::parse(&request.address, &request.hosts)?;
    let join = log::JoinMachine {
        invitation_digest: digest(&request.secret),
        proof: Some(proof.clone()),
        name: request.name.clone(),
        address: hosts.address,
        hosts: hosts.accepted.into_iter().collect(),
        site: request.site.clone(),
    };
    let plan = check_token(context, request, join.clone()).await?;
    let authority = authority::load(context).await?;
    let members = Members::collect(context).await?;
    if members.awaits_report {
        return Err(RpcError::new(
            Kind::Retry,
            ErrorCode::Starting,
            "a cluster has not reported to the new leader yet",
        ));
    }
    let membership = members.membership(&plan.machine, &authority);
    if plan.is_retry {
        return Ok(membership);
    }
    if membership.awaits_cluster && plan.machine.has_role(ServerKind::Node) && !request.can_found {
        let message = format!("this machine's release is too old to found cluster {}", membership.cluster);
        return Err(
            RpcError::new(Kind::Invalid, ErrorCode::Protocol, message).hint("upgrade it; the token stays valid")
        );
    }
    let id = proof.id.clone();
    if let Some(known) = context.read_local(move |db| Ok(tables::by_id(db, &id)?)).await? {
        check_replaceable(context, &members, &known)?;
    }
    check_clock(request.wall_millis, context.clock.wall().as_millis())?;
    admission::check_address(&join.address, &request.ports, &members.outside(&plan.machine))?;
    admission::check_room(&membership, request.disks, consensus::Limits::default().members_max)?;
    if request.check_only {
        check_ports(call, &join.address, &request.ports).await?;
        return Ok(membership);
    }
    call.propose(command(context, None, Change::Join(join)), None).await?;
    // A concurrent join may have taken the planned name, or have become the founder.
    let machine = context.read_local(move |db| tables::authenticate(db, &proof)).await?;
    tracing::info!(machine = machine.name, from = call.peer_address(), "machine joined");
    Ok(Members::collect(context).await?.membership(&machine, &authority))
}

/// Gives the roles of the token to a machine that has joined.
async fn add_roles(call: &Call, request: &wire::JoinMachineRequest) -> Result<wire::Membership, RpcError> {
    let context = &call.context;
    let proof = proof_of(request.key.as_ref())?;
    let addition = log::AddRoles { invitation_digest: digest(&request.secret), proof: Some(proof.clone()) };
    let now = context.now();
    let wall_millis = context.clock.wall().as_millis();
    let pin = request.ca_pin.clone();
    let checked = addition.clone();
    let query = move |db: &Connection| {
        check_pin(db, &pin)?;
        Ok(roles::plan_addition(db, &checked, now, wall_millis)?.is_some())
    };
    if context.read(query).await? && !request.check_only {
        call.propose(command(context, None, Change::AddRoles(addition)), None).await?;
    }
    let machine = context.read_local(move |db| tables::authenticate(db, &proof)).await?;
    let authority = authority::load(context).await?;
    Ok(Members::collect(context).await?.membership(&machine, &authority))
}

/// A token lets a machine get a new secret under its old id, which must not lock out a machine that is running.
fn check_replaceable(context: &Context, members: &Members, known: &Machine) -> Result<(), RpcError> {
    members.check_stopped(known)?;
    let own_gateway = known.gateway_name();
    let gateways = context.gateways.list(context.require_leader()?, context.clock.now());
    if gateways.iter().any(|gateway| gateway.name == own_gateway && gateway.live) {
        return Err(still_running(known));
    }
    Ok(())
}

async fn check_token(
    context: &Context,
    request: &wire::JoinMachineRequest,
    join: log::JoinMachine,
) -> Result<JoinPlan, RpcError> {
    let now = context.now();
    let wall_millis = context.clock.wall().as_millis();
    let pin = request.ca_pin.clone();
    let query = move |db: &Connection| {
        check_pin(db, &pin)?;
        let plan = tables::plan_join(db, &join, now, wall_millis)?;
        if !plan.is_retry {
            // The cluster may have been retired since the invitation.
            site::of_name(db, &plan.machine.record.0.cluster)?;
        }
        Ok(plan)
    };
    context.read(query).await
}

fn check_pin(db: &Connection, pin: &[u8]) -> Result<(), ApplyError> {
    let ours = tables::authority(db)?.and_then(|stored| ca_pin(&stored.ca_pem).ok());
    if ours.is_none_or(|ours| pin != ours.as_slice()) {
        return Err(tables::bad_token("is from another installation, or from before the CA was replaced").into());
    }
    Ok(())
}

fn check_clock(theirs_millis: u64, ours_millis: u64) -> Result<(), RpcError> {
    if theirs_millis.abs_diff(ours_millis) <= CLOCK_SKEW_MILLIS_MAX {
        return Ok(());
    }
    let message = format!(
        "the clocks differ by more than {} minutes: this machine has {}, and the supernodes have {}",
        CLOCK_SKEW_MILLIS_MAX / 60_000,
        format_time(theirs_millis),
        format_time(ours_millis)
    );
    let hint = "correct the wrong clock, for example with `timedatectl set-ntp true`, and use the same token again";
    Err(RpcError::new(Kind::Conflict, ErrorCode::Clock, message).hint(hint))
}

fn format_time(wall_millis: u64) -> String {
    match OffsetDateTime::from_unix_timestamp((wall_millis / 1000).cast_signed()) {
        Ok(at) => format!("{} {:02}:{:02}:{:02} UTC", at.date(), at.hour(), at.minute(), at.second()),
        Err(_) => "a time after the year 9999".to_owned(),
    }
}

/// Opens a connection to each port, and sends nothing.
async fn check_ports(call: &Call, host: &str, ports: &[u32]) -> Result<(), RpcError> {
    let context = &call.context;
    let _permit = call.acquire_permit(&context.port_checks).await?;
    let probe = |port: u32| async move {
        let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        match context.clock.timeout(CONNECT_TIMEOUT, context.network.connect(&address)).await {
            Some(Ok(_)) => None,
            Some(Err(error)) => Some((port.to_string(), error.to_string())),
            None => Some((port.to_string(), format!("no answer within {CONNECT_TIMEOUT:?}"))),
        }
    };
    let probes = Vec::from_iter(ports.iter().copied().map(probe));
    let (closed, reasons): (Vec<_>, Vec<_>) = futures::future::join_all(probes).await.into_iter().flatten().unzip();
    let Some(reason) = reasons.first() else { return Ok(()) };
    let noun = if closed.len() == 1 { "port" } else { "ports" };
    let message = format!("the supernodes cannot connect to {noun} {} of {host}: {reason}", closed.join(", "));
    Err(RpcError::new(Kind::Conflict, ErrorCode::PortClosed, message)
        .hint("open the TCP ports in the firewall, or name a reachable address with --address; the token stays valid"))
}
