//! The lifecycle of a server process and its Raft member.
//!
//! At startup, the listeners bind first, because the member announces their addresses. Then the member opens, and
//! finally the parts (the long-running tasks) of the process start. Until the member is open, every connection is
//! rejected at once.
//!
//! At shutdown, the member hands over leadership and then stops. The parts keep running until the member has stopped,
//! because the other members need this member's replies.
//!
//! Invariant: if a part ends unexpectedly, the whole process exits. A supervisor restarts it.
//!
//! SIGTERM triggers the handover, so it works the same under Kubernetes, systemd and Docker. A `preStop` hook is not
//! used, because it would need credentials in every pod or an unauthenticated endpoint.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common::encryption::MasterKeys;
use common::error::{Kind, chain};
use common::ids::Digest;
use common::net::{Listen, Network, reject_connections_until};
use common::reload::follow_identity;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use common::tls::{self, Identity, Reloadable};
use consensus::{Group, GroupStatus, HostedGroups, Machine, MemberRecord, Settings};
use parking_lot::Mutex;
use server::control::{Limits, Membership, Relay, Routes, serve};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::encryption_metrics::register_encryption;
use crate::raft_metrics::register_group;
use server::config::Invalid;
use server::metrics::{CertificateState, register_certificate, register_connections};
use server::seams::Seams;
use server::slots::ConnectionCounts;
use server::threads::Threads;

/// Longest time to hand over leadership at shutdown.
const HAND_OVER_TIME_MAX: Duration = Duration::from_secs(5);
/// The propagation time of a member's newly committed public key. Within this time, all running members apply the key,
/// and the leader reports it to the other reachable groups.
const KEY_LEARNED_AFTER: Duration = Duration::from_secs(10);
/// The longest wait for other groups to learn a new key. After this time the new key is used anyway, because a group
/// that keeps refusing the old key may accept the new key.
const KEY_LEARNED_WAIT_MAX: Duration = Duration::from_secs(600);
const KEY_LEARNED_POLL_PERIOD: Duration = Duration::from_millis(500);

/// Why a server could not start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Config(#[from] Invalid),
    #[error("cannot use the identity in identity_dir")]
    Identity(#[from] tls::Error),
    #[error("cannot listen on {address}")]
    Listen { address: String, source: std::io::Error },
    /// The Raft member cannot open, or stopped unexpectedly.
    #[error("the Raft member cannot continue")]
    Group(#[source] consensus::Error),
    #[error("cannot register metrics")]
    Metrics(#[from] prometheus::Error),
    /// A part of the process cannot start, or failed.
    #[error("{part} failed")]
    Part { part: &'static str, source: Box<dyn std::error::Error + Send + Sync> },
    /// A part of the process ended although no shutdown was requested.
    #[error("{part} ended: {reason}")]
    Ended { part: &'static str, reason: String },
}

impl Error {
    /// Wraps the error of a part of the process.
    pub fn part<E: Into<Box<dyn std::error::Error + Send + Sync>>>(part: &'static str) -> impl FnOnce(E) -> Self {
        move |source| Self::Part { part, source: source.into() }
    }

    /// Classifies the error: the kind tells whether a retry can help.
    pub fn kind(&self) -> Kind {
        match self {
            Error::Config(_) | Error::Identity(_) | Error::Metrics(_) => Kind::Invalid,
            Error::Listen { .. } => Kind::Retry,
            Error::Group(error) => error.kind(),
            Error::Part { .. } | Error::Ended { .. } => Kind::Fatal,
        }
    }
}

pub async fn bind(network: &Network, address: &str) -> Result<Box<dyn Listen>, Error> {
    let bound = network.bind(address).await;
    bound.map_err(|source| Error::Listen { address: address.to_owned(), source })
}

/// Builds the record of a member with the addresses `control` and `data`. An empty `name` defaults to the control
/// address, an empty `host` to the name, and an empty `zone` to the host.
pub fn member_record(control: String, data: String, name: &str, host: &str, zone: &str) -> MemberRecord {
    let or = |text: &str, fallback: &str| if text.is_empty() { fallback } else { text }.to_owned();
    let name = or(name, &control);
    let host = or(host, &name);
    MemberRecord { zone: or(zone, &host), host, name, control, data, ..MemberRecord::default() }
}

struct CommittedMembers(watch::Receiver<GroupStatus>);

impl Membership for CommittedMembers {
    fn has_address(&self, address: &str) -> bool {
        self.0.borrow().members.iter().any(|member| member.control == address)
    }

    fn has_key(&self, public_key: Digest) -> bool {
        self.0.borrow().members.iter().any(|member| member.public_keys.contains(&public_key))
    }
}

/// A server process whose Raft member is open.
pub struct Process<M: Machine> {
    pub group: Group<M>,
    /// Other Raft groups that run in this process and share its port and certificate. They must stop by themselves at
    /// shutdown.
    pub hosted: HostedGroups,
    /// Triggered when the parts must stop.
    pub ending: Shutdown,
    role: &'static str,
    certificate_role: tls::Role,
    seams: Seams,
    parts: JoinSet<Result<&'static str, Error>>,
    threads: Threads,
}

impl<M: Machine> Process<M> {
    /// Opens the member that `settings` describe, and rejects connections to `listener` meanwhile. Returns `None` if
    /// shutdown is requested first. `role` names the process in its log.
    pub async fn open(
        role: &'static str,
        settings: Settings,
        machine: M,
        listener: &mut dyn Listen,
        seams: Seams,
    ) -> Result<Option<Self>, Error> {
        let (greeting, record) = (settings.greeting(), settings.record.clone());
        let certificate_role = settings.role.clone();
        let opening = Box::pin(seams.shutdown.guard(Group::open(settings, machine)));
        let Some(opened) = reject_connections_until(listener, greeting, opening).await else {
            return Ok(None);
        };
        let group = opened.map_err(Error::Group)?;
        let asked = group.clone();
        seams.readiness.set_quorum(move || asked.sees_quorum());
        register_group(&seams.metrics, &group)?;
        register_encryption(&seams.metrics, group.master_keys().map(MasterKeys::current))?;
        let status = group.status();
        tracing::info!(
            group = %status.cluster_id, node = %status.node_id, control = record.control, data = record.data,
            "{role} started"
        );
        let (parts, threads) = (JoinSet::new(), Threads::default());
        Ok(Some(Self {
            group,
            hosted: HostedGroups::default(),
            ending: Shutdown::new(),
            role,
            certificate_role,
            seams,
            parts,
            threads,
        }))
    }

    /// Serves `routes` and the RPCs of the other members. Client requests run on a separate runtime of the same size as
    /// the current one, so that a flood of them cannot delay Raft or heartbeats (P10).
    pub fn serve(&mut self, listener: Box<dyn Listen>, tls: Reloadable, routes: Routes) -> Result<(), Error> {
        let limits = Limits::default();
        register_connections(&self.seams.metrics, "control", &limits.counts)?;
        let routes = routes.with_relay(self.relay()?);
        let (routes, clock) = (self.group.routes_with(routes, self.hosted.clone()), self.seams.clock.clone());
        let current = Handle::current();
        let clients = match current.runtime_flavor() {
            // A simulation is deterministic only while the whole process runs on its thread.
            RuntimeFlavor::CurrentThread => Ok(current),
            _ => self.threads.start("dbfs-clients", current.metrics().num_workers()),
        };
        let clients = clients.map_err(Error::part("starting threads"))?;
        let serving = serve(listener, tls, routes, clients, self.ending.clone(), clock, limits);
        let part = "the control server";
        self.parts.spawn(task::boxed(async move { serving.await.map(|()| part).map_err(Error::part(part)) }));
        Ok(())
    }

    /// The relay among the members of the group. It also serves the hosted groups, whose replicas run in those members.
    fn relay(&self) -> Result<Relay, Error> {
        let counts = ConnectionCounts::default();
        register_connections(&self.seams.metrics, "relay", &counts)?;
        Ok(Relay::new(
            Box::new(CommittedMembers(self.group.watch())),
            self.certificate_role.clone(),
            self.seams.network.clone(),
            self.group.client_tls(),
            counts,
            self.seams.clock.clone(),
        ))
    }

    /// Runs a part on `runtime`. The part must stop by itself once `ending` is triggered.
    pub fn run_on(&mut self, runtime: &Handle, part: &'static str, work: impl Future<Output = ()> + Send + 'static) {
        let named = async move {
            work.await;
            Ok(part)
        };
        self.parts.spawn_on(task::boxed(named), runtime);
    }

    /// Runs a part until `ending` is triggered.
    pub fn run(&mut self, part: &'static str, work: impl Future<Output = ()> + Send + 'static) {
        let ending = self.ending.clone();
        let work = async move {
            ending.guard(work).await;
        };
        self.run_on(&Handle::current(), part, work);
    }

    /// Passes the identity in `directory` to `replace` whenever the identity changes on disk or a reload is requested.
    /// The group first commits the identity's public key as a key of this member. Other groups may authenticate members
    /// by key, so they must learn a new key too. `others_answer` returns whether those groups are reachable.
    pub fn follow_identity(
        &mut self,
        directory: PathBuf,
        others_answer: impl Fn() -> bool + Send + Sync + 'static,
        replace: impl Fn(&Identity) -> Result<(), tls::Error> + Send + Sync + 'static,
    ) -> Result<(), Error> {
        let state = CertificateState { expires: self.group.identity().expires(), failures: 0 };
        let state = Arc::new(Mutex::new(state));
        register_certificate(&self.seams.metrics, Arc::clone(&state))?;
        let (group, reload, clock) = (self.group.clone(), self.seams.reload.clone(), self.seams.clock.clone());
        let hosted = self.hosted.clone();
        self.run("certificate reloading", async move {
            let (group, replace, state, clock, others_answer) = (&group, &replace, &state, &clock, &others_answer);
            let (hosted, in_use) = (&hosted, group.identity());
            let adopt = |identity: Identity| async move {
                hosted.adopt_key(&identity).await?;
                group.adopt_key(&identity).await?;
                replace(&identity)?;
                state.lock().expires = identity.expires();
                if group.identity().public_key() != identity.public_key() {
                    // Keep using the old key for outgoing calls until the others have had time to learn the new one.
                    clock.timeout(KEY_LEARNED_WAIT_MAX, wait_for_key_propagation(clock, others_answer)).await;
                    hosted.adopt_key(&identity).await?;
                    group.adopt_key(&identity).await?;
                    replace(&identity)?;
                }
                Ok(())
            };
            let failed = || state.lock().failures += 1;
            follow_identity(&directory, &in_use, &reload, clock, adopt, failed).await;
        });
        Ok(())
    }

    /// Runs the process until shutdown is requested or something fails, and then stops it. If `started` is `Ok`, first
    /// reports the process as ready.
    pub async fn run_until_shutdown(mut self, started: Result<(), Error>) -> Result<(), Error> {
        let outcome = match started {
            Ok(()) => {
                self.seams.readiness.set_ready(!self.seams.shutdown.is_triggered());
                self.wait_for_stop().await
            }
            failed => failed,
        };
        // If the member was retired, the parts that use the group fail too, and may report their error first. Report
        // the retirement instead.
        let outcome = outcome.map_err(|error| self.group.retirement().map_or(error, Error::Group));
        self.seams.readiness.set_ready(false);
        // The hosted groups may take a while. A stopped member would log an error for each message meanwhile.
        if self.seams.shutdown.is_triggered() {
            self.seams.clock.timeout(HAND_OVER_TIME_MAX, self.hosted.ended()).await;
        }
        if self.seams.clock.timeout(HAND_OVER_TIME_MAX, self.group.shutdown()).await.is_none() {
            tracing::warn!("leadership handover timed out; the {} shuts down without it", self.role);
        }
        self.ending.trigger();
        while let Some(ended) = self.parts.join_next().await {
            match ended {
                Ok(Ok(part)) => tracing::debug!(part, "part stopped"),
                Ok(Err(error)) => tracing::warn!(error = %chain(&error), "part failed"),
                Err(error) => tracing::error!(%error, "part panicked"),
            }
        }
        outcome.and(self.threads.end().await.map_err(Error::part("stopping threads")))
    }

    /// Returns when shutdown is requested, or when the member or a part stops unexpectedly.
    async fn wait_for_stop(&mut self) -> Result<(), Error> {
        let mut status = self.group.watch();
        tokio::select! {
            biased;
            () = self.seams.shutdown.triggered() => {
                tracing::info!("{} shuts down", self.role);
                Ok(())
            }
            ended = status.wait_for(|status| status.fatal.is_some()) => {
                let reason = ended.ok().and_then(|status| status.fatal.clone());
                let reason = reason.unwrap_or_else(|| "the member's status is gone".to_owned());
                Err(Error::Group(consensus::Error::Fatal { reason }))
            }
            Some(ended) = self.parts.join_next() => Err(match ended {
                Ok(Ok(part)) => Error::Ended { part, reason: "no shutdown was requested".to_owned() },
                Ok(Err(error)) => error,
                Err(error) => Error::Ended { part: "a part", reason: error.to_string() },
            }),
        }
    }
}

/// Returns once `others_answer` has been true for [`KEY_LEARNED_AFTER`].
async fn wait_for_key_propagation(clock: &Clock, others_answer: impl Fn() -> bool) {
    let mut since = clock.now();
    while clock.now().since(since) < KEY_LEARNED_AFTER {
        clock.sleep(KEY_LEARNED_POLL_PERIOD).await;
        if !others_answer() {
            since = clock.now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unset_name_host_and_zone_default_to_address_name_and_host() {
        let record = |name, host, zone| {
            let record = member_record("a:1".to_owned(), String::new(), name, host, zone);
            [record.name, record.host, record.zone]
        };
        assert_eq!(record("", "", ""), ["a:1"; 3]);
        assert_eq!(record("n", "", ""), ["n"; 3]);
        assert_eq!(record("n", "h", ""), ["n", "h", "h"]);
        assert_eq!(record("n", "h", "z"), ["n", "h", "z"]);
    }
}
