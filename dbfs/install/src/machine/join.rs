//! Joins a machine to an installation.
//!
//! Invariant: the token, the clock and the ports in both directions are checked before anything changes. The token is
//! used only once the machine's key is durable, so that the same command can finish an interrupted join.

use std::time::Duration;

use cli::connection::Target;
use cli::context::Context;
use cli::output::failure::{Exit, Failure};
use client::Client;
use client::machines::{CheckIn, JoinRequest, JoinToken, MachineKey, Membership, ServerRole};
use common::time::Instant;
use futures::future::join_all;
use futures::stream::{FuturesOrdered, StreamExt};
use proto::error::ErrorCode;

use super::address::{self, parse_host};
use super::ports::{Ports, SUPERNODE_SLOTS};
use super::record::{Purpose, Record, endpoint};
use super::settings::Settings;

/// How often the ports of other machines are tried. A machine that has just failed still counts as live.
const PEER_ATTEMPTS: u32 = 3;
const PEER_PAUSE: Duration = Duration::from_secs(2);
/// By this time, the supernodes have noticed that the servers of a machine have stopped.
const STOP_NOTICED_AFTER: Duration = Duration::from_secs(12);

/// The machine that `--join` names.
pub(super) struct Seed {
    host: String,
    ports: Ports,
}

impl Seed {
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        if let Ok(host) = parse_host(text) {
            return Ok(Self { host, ports: Ports::default() });
        }
        let invalid = || Failure::usage(format!("--join '{text}' is not HOST or HOST:PORT"));
        let (host, port) = common::address::parse(text.trim()).map_err(|_| invalid())?;
        Ok(Self { host: parse_host(host).map_err(|_| invalid())?, ports: Ports(port) })
    }

    /// Adds the machine's first supernode and node to the addresses in `record`, until the next check-in.
    pub(super) fn add_to(&self, record: &mut Record) {
        record.other_supernodes.insert(0, endpoint(&self.host, self.ports.supernode(0)));
        record.other_nodes.insert(0, endpoint(&self.host, self.ports.node_control(0)));
    }

    /// The address of a supernode that accepts connections. The first one may have lost its disk.
    async fn find_supernode(&self, context: &Context) -> Result<String, Failure> {
        let slots = if self.ports == Ports::default() { SUPERNODE_SLOTS } else { 1 };
        let probe = |address: String| async move { address::probe(context, &address).await.map(|()| address) };
        let mut probes = FuturesOrdered::new();
        for slot in 0..slots {
            probes.push_back(probe(endpoint(&self.host, self.ports.supernode(slot))));
        }
        let mut first_cause = None;
        while let Some(result) = probes.next().await {
            match result {
                Ok(address) => return Ok(address),
                Err(cause) => first_cause = first_cause.or(Some(cause)),
            }
        }
        let hint = format!("check that `dbfs server` runs on {}, and {}", self.host, self.ports.firewall_hint());
        Err(unreachable(first_cause.unwrap_or_default()).hint(hint))
    }
}

fn unreachable(cause: String) -> Failure {
    Failure::new(Exit::Unavailable, ErrorCode::Unreachable, cause)
}

pub(super) fn digest_of(token: &JoinToken) -> String {
    blake3::hash(token.to_string().as_bytes()).to_hex().to_string()
}

pub(super) fn has_used(record: &Record, token: &JoinToken) -> bool {
    let digest = digest_of(token);
    digest == record.token_digest || record.other_token_digests.contains(&digest)
}

pub(super) fn request(record: &Record, settings: &Settings, key: &MachineKey) -> JoinRequest {
    JoinRequest {
        key: key.clone(),
        name: record.name.clone(),
        address: record.address.clone(),
        hosts: settings.hosts(record),
        disks: record.disks.iter().filter(|disk| disk.purpose != Purpose::Metadata).count() as u32,
        site: String::new(),
        check_only: false,
        ports: Vec::new(),
    }
}

/// A report without processes and certificates.
pub(super) fn bare_report(record: &Record, settings: &Settings, key: &MachineKey) -> CheckIn {
    CheckIn {
        key: key.clone(),
        address: record.address.clone(),
        hosts: settings.hosts(record),
        ca_pem: record.ca_pem.clone(),
        processes: Vec::new(),
        certificates: Vec::new(),
    }
}

/// Fails if the machine of `report` still runs at the address in its `stored` record, so that this is a copy of it.
/// Supernodes that do not answer may be waiting for this machine, and do not prevent its start.
pub(super) async fn check_not_running(context: &Context, report: &CheckIn, stored: &Record) -> Result<(), Failure> {
    let mut supernodes = stored.supernodes();
    let mut probes = Vec::new();
    for address in &supernodes {
        probes.push(address::probe(context, address));
    }
    let mut answers = join_all(probes).await.into_iter();
    supernodes.retain(|_| answers.next().is_some_and(|answer| answer.is_ok()));
    let target = Target { supernodes, ca_pem: stored.ca_pem.clone(), profile: None };
    if target.supernodes.is_empty() {
        return Ok(());
    }
    let Ok(client) = context.connect(&target, None).await else { return Ok(()) };
    let began = context.seams.clock.now();
    loop {
        match client.machines().check_in(report, None).await {
            Err(error) if error.error_code() == ErrorCode::MachineRunning => {
                wait_for_stop(context, began, error).await?
            }
            _ => return Ok(()),
        }
    }
}

/// Pauses if `error` may concern a machine that has just stopped, and otherwise returns it.
async fn wait_for_stop(context: &Context, began: Instant, error: client::Error) -> Result<(), Failure> {
    let clock = &context.seams.clock;
    if error.error_code() != ErrorCode::MachineRunning || clock.now().since(began) > STOP_NOTICED_AFTER {
        return Err(error.into());
    }
    clock.sleep(PEER_PAUSE).await;
    Ok(())
}

/// A connection to the installation that issued a token.
pub(super) struct Inviter {
    pub(super) client: Client,
    /// The address of the supernode that answered.
    pub(super) supernode: String,
    pub(super) ca_pem: String,
    pub(super) token: JoinToken,
}

impl Inviter {
    pub(super) async fn connect(context: &Context, seed: &Seed, token: JoinToken) -> Result<Self, Failure> {
        let supernode = seed.find_supernode(context).await?;
        let ca_pem = cli::first_contact::pinned_ca(context, &supernode, &token).await?;
        let client = context
            .connect(&Target { supernodes: vec![supernode.clone()], ca_pem: ca_pem.clone(), profile: None }, None)
            .await?;
        Ok(Self { client, supernode, ca_pem, token })
    }

    /// Checks the token and the clock, and that this machine reaches all live servers. Fills in `record` as a join
    /// would.
    pub(super) async fn check(
        &self,
        context: &Context,
        record: &mut Record,
        request: JoinRequest,
    ) -> Result<(), Failure> {
        let request = JoinRequest { check_only: true, ..request };
        let mut attempts = 1;
        let began = context.seams.clock.now();
        loop {
            let membership = match self.client.machines().join(&self.token, &request).await {
                Ok(membership) => membership,
                Err(error) => {
                    wait_for_stop(context, began, error).await?;
                    continue;
                }
            };
            let mut probes = Vec::new();
            for peer in membership.peers.iter().filter(|peer| peer.live) {
                for address in [&peer.control, &peer.data].into_iter().filter(|address| !address.is_empty()) {
                    probes.push(address::probe(context, address));
                }
            }
            let Some(cause) = join_all(probes).await.into_iter().find_map(Result::err) else {
                self.adopt(record, &membership);
                return Ok(());
            };
            if attempts == PEER_ATTEMPTS {
                return Err(unreachable(cause).hint(record.ports.firewall_hint()));
            }
            attempts += 1;
            context.seams.clock.sleep(PEER_PAUSE).await;
        }
    }

    /// Has the supernodes connect to the ports of the processes in `record`. The caller listens on them.
    pub(super) async fn check_own_ports(&self, record: &Record, request: JoinRequest) -> Result<(), Failure> {
        let mut ports = Vec::from_iter(record.of_role(ServerRole::Supernode).map(|it| record.ports.supernode(it.slot)));
        for node in record.of_role(ServerRole::Chunkserver) {
            ports.extend([record.ports.node_control(node.slot), record.ports.node_data(node.slot)]);
        }
        self.client.machines().join(&self.token, &JoinRequest { check_only: true, ports, ..request }).await?;
        Ok(())
    }

    /// Uses the token.
    pub(super) async fn join(&self, record: &mut Record, request: JoinRequest) -> Result<(), Failure> {
        let membership = self.client.machines().join(&self.token, &request).await?;
        self.adopt(record, &membership);
        Ok(())
    }

    fn adopt(&self, record: &mut Record, membership: &Membership) {
        record.name.clone_from(&membership.name);
        record.cluster.clone_from(&membership.cluster);
        record.token_digest = digest_of(&self.token);
        record.follow(membership);
    }
}
