//! [`Group`]: the API of this process's member of a Raft group. It opens the member, proposes commands, runs queries,
//! reports status and shuts the member down. The protocol logic is in `propose/`, `state/` and `background/`.

mod divergences;
mod loops;
mod order_execution;
mod peer_requests;
pub(crate) mod queries;
mod sites;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::encryption::{Cipher, MasterKeys};
use common::ids::{Digest, Epoch, LogIndex, NodeId};
use common::shutdown::Shutdown;
use common::task;
use common::time::ClusterTime;
use common::tls::{ALPN_CONTROL, Identity, Reloadable};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message;
use proto::raft::v1::raft_server::RaftServer;
use rustls::ClientConfig;
use server::control::Routes;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use crate::background::idle_time;
use crate::cluster_time::TimeEstimate;
use crate::engine::LogId;
use crate::error::Error;
use crate::figures::GroupFigures;
use crate::group::loops::{spawn, spawn_loops};
use crate::group::peer_requests::MemberRequests;
use crate::hosted::{GroupRouter, HostedGroups, HostedMember, Hosting};
use crate::log::LogStore;
use crate::machine::{FeatureLevel, Machine, SpaceUse};
use crate::member::data_dir::{DataDir, refusal};
use crate::member::own_key::OwnKey;
use crate::member::start::{self, StartedMember};
use crate::membership::member_view::MemberView;
use crate::membership::order_validation::MemberOrder;
use crate::membership::{Departures, MembershipTargets};
use crate::propose::batching::{self, Plug, Proposal};
use crate::propose::log_proposer::LogProposer;
use crate::propose::read_index::{self, ReadIndexBatcher};
use crate::settings::Settings;
use crate::space::{MemberSpace, Voter};
use crate::state::StateMachine;
use crate::status::{Condition, GroupStatus, Member, MemberFaults, Reachability};
use crate::timeline::Timeline;
use crate::transport::{MESSAGE_BYTES_MAX, MessageFilter, Peers, RaftService};

/// A handle to this process's member of a group. Cloning it is cheap.
pub struct Group<M: Machine> {
    inner: Arc<Inner<M>>,
}

/// A consistent copy of a group's database.
#[derive(Debug)]
pub struct ExportedState {
    /// The copy. The file is unlinked, so closing it frees its space.
    file: std::fs::File,
    cipher: Cipher,
    /// Its length in bytes.
    pub length: u64,
    /// Its BLAKE3 digest.
    pub digest: Digest,
}

impl ExportedState {
    /// Reads and decrypts `length` bytes at `offset`. Blocks the thread.
    ///
    /// # Errors
    /// The operating system's error.
    pub fn read_at(&self, offset: u64, length: usize) -> std::io::Result<Vec<u8>> {
        self.cipher.read_at(crate::vfs::layout::PAGES, &self.file, offset, length)
    }
}

struct Inner<M: Machine> {
    settings: Settings,
    proposer: LogProposer,
    peers: Arc<Peers>,
    log: LogStore,
    state: StateMachine,
    service: RaftServer<RaftService>,
    proposals: mpsc::Sender<Proposal<M::Reply>>,
    plug: Plug,
    reads: ReadIndexBatcher,
    status: watch::Receiver<GroupStatus>,
    /// Stops the background loops.
    loops: Shutdown,
    /// Triggered when the member has stopped and released its directory.
    ended: Shutdown,
    /// Whether a shutdown has begun.
    ending: AtomicBool,
    runtime: tokio::runtime::Handle,
    /// The free disk space of members that have less than their disk reserve left.
    space: Arc<MemberSpace>,
    own_key: Arc<OwnKey>,
    gate: MessageFilter,
    /// Keeps the directory locked until its files are closed.
    directory: Mutex<Option<DataDir>>,
}

impl<M: Machine> Clone for Group<M> {
    fn clone(&self) -> Self {
        Self { inner: Arc::clone(&self.inner) }
    }
}

impl<M: Machine> std::fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let identity = &self.inner.proposer.member_view.identity;
        write!(f, "Group({} {} node {})", identity.label, identity.cluster, identity.node)
    }
}

impl<M: Machine> Group<M> {
    /// Founds or joins the group, or resumes membership from `settings.directory`. Returns once this process has an id
    /// in the group; a joiner therefore waits until it has found a leader. If `settings.shutdown` is triggered during
    /// that wait, returns [`Error::Closed`]. Mount [`Group::routes`] directly afterwards: this member cannot
    /// participate until the others can reach it.
    ///
    /// # Errors
    /// Invalid settings, an unusable directory, or a refusal by the group; see [`Error`].
    pub async fn open(mut settings: Settings, machine: M) -> Result<Self, Error> {
        settings.check()?;
        settings.record.level = machine.level();
        let started = start::start(&settings, machine).await?;
        let member_view = Arc::new(MemberView {
            raft: started.raft.clone(),
            state: Arc::clone(&started.state.shared),
            timekeeper: Arc::clone(&started.timekeeper),
            identity: started.peers.identity.clone(),
            health: started.state.shared.health.clone(),
            liveness: Arc::clone(&started.peers.liveness),
            timings: settings.timings,
            departures: Mutex::default(),
            promises_two_failures: false.into(),
            sites: Mutex::default(),
            site_level: M::SITE_LEVEL,
            candidate_term: 0_u64.into(),
            targets: MembershipTargets::from_settings(&settings),
            renewed: tokio::sync::Notify::new(),
        });
        let proposer = LogProposer { raft: started.raft.clone(), member_view, clock: settings.clock.clone() };
        let (here, anywhere) = read_index::open(&settings, &proposer, &started.peers);
        let (proposals, waiting) = mpsc::channel(settings.limits.proposals_waiting_max);
        let loops = Shutdown::new();
        let plug = Plug::default();
        spawn(&loops, batching::run(waiting, plug.clone(), proposer.clone(), settings.limits));
        let status = spawn_loops(&settings, &proposer, &started, &loops);
        let service = service(&settings, &started, &proposer, here);
        let group = Self {
            inner: Arc::new(Inner {
                proposer,
                log: started.log,
                state: started.state,
                service,
                proposals,
                plug,
                reads: anywhere,
                status,
                loops,
                ended: Shutdown::new(),
                ending: AtomicBool::new(false),
                runtime: tokio::runtime::Handle::current(),
                space: started.space,
                own_key: started.own_key,
                peers: started.peers,
                gate: started.gate,
                directory: Mutex::new(Some(started.directory)),
                settings,
            }),
        };
        group.shut_down_on_signal();
        Ok(group)
    }

    /// If the member has failed, makes its next start check all data.
    fn record_failure(&self) {
        if self.inner.proposer.member_view.health.reason().is_some()
            && let Some(directory) = &*self.inner.directory.lock()
        {
            directory.write_failure_marker();
        }
    }

    /// Shuts the member down when the process shuts down or the member has failed.
    fn shut_down_on_signal(&self) {
        let group = self.clone();
        task::spawn(async move {
            let failed = group.inner.proposer.member_view.health.clone();
            tokio::select! {
                () = group.inner.settings.shutdown.triggered() => group.shutdown().await,
                () = group.inner.ended.triggered() => {}
                () = failed.failed() => {
                    group.record_failure();
                    group.shutdown().await;
                }
            }
        });
    }

    /// Proposes `command`. Returns the reply of [`Machine::apply`] once the command is committed and applied on this
    /// member. Dropping the future does not cancel the command.
    ///
    /// # Errors
    /// After [`Error::NotLeader`], [`Error::Busy`], [`Error::Retry`], [`Error::Full`], [`Error::TooLarge`],
    /// [`Error::BelowFloor`] or [`Error::Level`], the command was not proposed. After [`Error::OutcomeUnknown`], the
    /// command may have been applied, or may be applied later.
    pub async fn propose(&self, command: M::Command) -> Result<M::Reply, Error> {
        self.submit(None, &command).await
    }

    /// Like [`Group::propose`], but the command has no effect unless `epoch` is still current when it is applied.
    ///
    /// # Errors
    /// Those of [`Group::propose`], and [`Error::Stale`].
    pub async fn propose_in(&self, epoch: Epoch, command: M::Command) -> Result<M::Reply, Error> {
        self.submit(Some(epoch), &command).await
    }

    /// Runs the future `proposing`. All commands that the future proposes before its first yield go into the same log
    /// entry, up to the entry's size limit.
    pub async fn together<F: Future>(&self, proposing: F) -> F::Output {
        self.inner.plug.hold_during(proposing).await
    }

    /// Checks whether a majority of the voters have room for a command that adds data. Only the leader knows how much
    /// free space the other voters have.
    ///
    /// # Errors
    /// [`Error::Full`].
    pub fn check_space(&self) -> Result<(), Error> {
        self.check_space_for(SpaceUse::Adds)
    }

    fn check_space_for(&self, need: SpaceUse) -> Result<(), Error> {
        let member_view = &self.inner.proposer.member_view;
        let now = self.inner.settings.clock.now();
        let short = self.inner.space.blocking_voter(need, now, || {
            let reach = member_view.reachability();
            let responds = |node| reach.get(&NodeId::new(node)).is_none_or(|it| it.condition == Condition::UpToDate);
            member_view.voter_ids().into_iter().map(|node| Voter { node, responds: responds(node) }).collect()
        });
        short.map_or(Ok(()), |node| {
            let node = NodeId::new(node);
            let members = member_view.members();
            let member = members.iter().find(|member| member.node_id == node);
            Err(Error::Full { node, name: member.map_or_else(String::new, |member| member.name.clone()) })
        })
    }

    async fn submit(&self, epoch: Option<Epoch>, command: &M::Command) -> Result<M::Reply, Error> {
        self.inner.proposer.leadership()?;
        self.check_floor()?;
        self.check_level(M::level_of(command))?;
        self.check_space_for(M::space_use(command))?;
        let bytes = command.encoded_len();
        let limit_bytes = self.inner.settings.limits.command_bytes_max;
        if bytes > limit_bytes {
            return Err(Error::TooLarge { bytes, limit_bytes });
        }
        let (reply, outcome) = oneshot::channel();
        let proposal = Proposal { epoch, body: command.encode_to_vec().into(), reply };
        self.inner.proposals.try_send(proposal).map_err(|refused| match refused {
            mpsc::error::TrySendError::Full(_) => Error::Busy,
            mpsc::error::TrySendError::Closed(_) => self.inner.state.shared.health.stopped_error(),
        })?;
        // An error means that the member stopped while the command was queued or in the log.
        outcome.await.map_err(|_| Error::OutcomeUnknown)?
    }

    /// The revision of the tables on this member. A query returns the same result as long as the revision is unchanged.
    /// To cache a result, read the revision before the query.
    pub fn revision(&self) -> LogIndex {
        self.inner.state.shared.position.borrow().changed.0
    }

    /// Whether nothing has changed for [`Timings::idle_after`](crate::Timings::idle_after).
    pub fn is_idle(&self) -> bool {
        self.inner.proposer.member_view.is_idle()
    }

    /// This member's timeline, which tells apart the group's histories before and after a rebuild. It does not change
    /// while the process runs.
    pub fn timeline(&self) -> Timeline {
        self.inner.proposer.member_view.identity.timeline
    }

    /// Copies the database for a backup. The copy has every command that was acknowledged before this call.
    ///
    /// # Errors
    /// Those of [`Group::read`]. [`Error::Directory`] if the copy cannot be written.
    pub async fn export(&self) -> Result<ExportedState, Error> {
        self.barrier().await?;
        let exported = self.inner.state.export().await;
        let (file, length, digest) = exported.map_err(|error| refusal(&self.inner.settings.directory, error))?;
        Ok(ExportedState { file, cipher: self.cipher().clone(), length, digest })
    }

    /// The master keys that this member was opened with.
    pub fn master_keys(&self) -> Option<&MasterKeys> {
        self.inner.settings.keys.as_ref()
    }

    /// Sets whether this member, as the leader, refuses new members that have no master key.
    pub fn require_encryption(&self, is_required: bool) {
        self.inner.peers.requires_encryption.store(is_required, Ordering::Relaxed);
    }

    /// The cipher of the databases in this member's directory.
    pub fn cipher(&self) -> &Cipher {
        self.inner.state.shared.files.cipher()
    }

    /// The group's current feature level.
    pub fn level(&self) -> FeatureLevel {
        self.inner.state.shared.position.borrow().level
    }

    /// Fails if the group's feature level is below `needed`. Levels never fall, so a command that passes here can
    /// still be applied later.
    fn check_level(&self, needed: FeatureLevel) -> Result<(), Error> {
        let level = self.level();
        if needed <= level { Ok(()) } else { Err(Error::Level { needed, level }) }
    }

    /// Returns [`Error::Retired`] if this member has failed because the group has retired it.
    pub fn retirement(&self) -> Option<Error> {
        self.inner.proposer.member_view.health.retirement()
    }

    /// The current status of the group, as this member knows it.
    pub fn status(&self) -> GroupStatus {
        self.inner.proposer.member_view.status()
    }

    /// This member's counters and gauges.
    pub fn figures(&self) -> GroupFigures {
        let Inner { log, state, proposals, space, .. } = &*self.inner;
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index());
        let (last, committed) = (index(log.last()), index(log.committed()));
        let applied = state.shared.position.borrow().index().get();
        let ((fsyncs, fsync_time), events) = (log.fsyncs(), &state.shared.events);
        let proposals_max = proposals.max_capacity();
        GroupFigures {
            commit_lag_entries: last.saturating_sub(committed),
            apply_lag_entries: committed.saturating_sub(applied),
            leaderships: events.leaderships.get(),
            log_bytes: log.appended_bytes(),
            fsyncs,
            fsync_time,
            comparisons: events.comparisons.get(),
            snapshots_sent: events.snapshots_sent.get(),
            snapshots_installed: events.snapshots_installed.get(),
            space: space.local().map(|space| (space.free_bytes, space.reserve_bytes)),
            proposals: ((proposals_max - proposals.capacity()) as u64, proposals_max as u64),
        }
    }

    /// Returns just the [`GroupStatus::epoch`] field. It is cheap enough to call for every request.
    pub fn epoch(&self) -> Option<Epoch> {
        self.inner.proposer.member_view.serving_epoch()
    }

    /// If this member is the leader, ends its epoch and begins a new one. Call this when the caller's leader tasks have
    /// failed and work must not continue under the old epoch.
    pub fn restart_epoch(&self) {
        self.inner.proposer.member_view.restart_epoch();
    }

    /// The leader, if it is another member. Returns `None` if this member is the leader, knows no leader, or no longer
    /// hears from the leader.
    pub fn other_leader(&self) -> Option<Member> {
        self.inner.proposer.member_view.other_leader()
    }

    /// Whether the group has a quorum, as far as this member knows: a command proposed now would be committed. False
    /// below [`Machine::FLOOR`].
    pub fn sees_quorum(&self) -> bool {
        self.inner.proposer.member_view.sees_quorum() && self.check_floor().is_ok()
    }

    /// The reachability of each member, as the leader sees it; empty if this member is not the leader.
    pub fn reach(&self) -> BTreeMap<NodeId, Reachability> {
        self.inner.proposer.member_view.reachability()
    }

    /// The partial failures of `node`, which may be this member. Only the leader knows those of all members.
    pub fn member_faults(&self, node: NodeId) -> MemberFaults {
        self.inner.proposer.member_view.faults_of(node)
    }

    /// The time that this member adds to its timeouts because it or a majority is slow: at most 15 s.
    pub fn delay_allowance(&self) -> Duration {
        self.inner.peers.liveness.allowance()
    }

    /// Sets the members that should leave. While this member is the leader, it moves leadership and votes from
    /// `leaving` members to other members, if any are available. `retired` members are removed from the group
    /// permanently.
    pub fn set_departures(&self, leaving: &BTreeSet<NodeId>, retired: &BTreeSet<NodeId>) {
        let ids = |nodes: &BTreeSet<NodeId>| nodes.iter().map(|node| node.get()).collect::<BTreeSet<u64>>();
        let retired = ids(retired);
        let departures = Departures { leaving: &ids(leaving) | &retired, retired };
        *self.inner.proposer.member_view.departures.lock() = departures;
    }

    /// Commits an administrator's order for member `node`. Only the leader can do this. Idempotent. Returns a sentence
    /// that describes the effect on votes and leadership. With `dry_run`, only returns that sentence.
    ///
    /// # Errors
    /// [`Error::Order`] if the group needs the member, or the member cannot take the requested role. Also the errors of
    /// [`Group::propose`].
    pub async fn order_member(&self, node: NodeId, order: MemberOrder, dry_run: bool) -> Result<String, Error> {
        order_execution::execute(&self.inner.proposer, self.watch(), node, order, dry_run).await
    }

    /// Returns why the machine of `node` must stay on while `node` gives up its vote, or `None` if the machine may be
    /// switched off. Only the leader knows this.
    pub fn needed_because(&self, node: NodeId) -> Option<&'static str> {
        order_execution::shutdown_blocker(&self.inner.proposer, node)
    }

    /// The number of voters. While a change of voters is uncommitted, returns the smaller of the old and new counts.
    pub fn voters(&self) -> usize {
        self.inner.proposer.member_view.voters()
    }

    /// The minimum number of members that have a committed command on stable storage: a majority of the voters.
    pub fn copies(&self) -> usize {
        self.inner.proposer.member_view.quorum_size()
    }

    /// Watches [`Group::status`]. Changes of role, leader and members arrive at once; `applied` and `now` are updated
    /// several times a second.
    pub fn watch(&self) -> watch::Receiver<GroupStatus> {
        self.inner.status.clone()
    }

    /// Cluster time, as this member knows it. On the leader it advances between commits; on other members it follows
    /// the heartbeats. It can go back by up to [`Timings::quiet_tick`](crate::Timings::quiet_tick) if a majority
    /// crashes while the group is quiet.
    pub fn now(&self) -> ClusterTime {
        self.time().now()
    }

    /// Like [`Group::now`], but with the part that never exceeds the timestamps of a later leader.
    pub fn time(&self) -> TimeEstimate {
        self.inner.proposer.member_view.timekeeper.estimate()
    }

    /// The TLS identity whose key the group has committed for this member. This process must use it both as client and
    /// as server. It differs from `settings.identity` if the configured identity has a new key.
    pub fn identity(&self) -> Arc<Identity> {
        self.inner.own_key.identity()
    }

    /// The TLS configuration for outgoing calls ([`common::tls::ALPN_CONTROL`]). It follows changes of
    /// [`Group::identity`].
    pub fn client_tls(&self) -> Reloadable<ClientConfig> {
        self.inner.peers.seed().tls.clone()
    }

    /// Commits the key of `identity` as an additional key of this member. Afterwards this process may serve with
    /// `identity`, and trusts the same authorities as `identity`. [`Group::identity`] may still return the earlier key,
    /// because that is the key that all other members are certain to know.
    ///
    /// # Errors
    /// [`Error::Retry`] if the group has not committed the key in time.
    pub async fn adopt_key(&self, identity: &Identity) -> Result<(), Error> {
        let members = self.inner.state.shared.members.subscribe();
        let (node, clock) = (self.status().node_id, &self.inner.settings.clock);
        let own = self.inner.own_key.adopt(identity, node, members, clock).await?;
        let tls = own.client_config(ALPN_CONTROL).map_err(|error| Error::Settings { reason: error.to_string() })?;
        self.inner.peers.seed().tls.replace(tls);
        Ok(())
    }

    /// Whether `public_key` ([`common::tls::key_of`]) is a committed key of member `node`. If not, logs an error saying
    /// that the process at `from` claims to be that member but uses another certificate.
    pub fn is_member(&self, node: NodeId, public_key: Option<Digest>, from: &str) -> bool {
        self.inner.gate.is_member(node.get(), public_key, from)
    }

    /// Adds the service that the other members call (`raft.proto`) to `routes`. It checks that each caller's
    /// certificate has `settings.role`, and that the caller has the key of the member that it claims to be.
    #[must_use]
    pub fn routes(&self, routes: Routes) -> Routes {
        self.routes_with(routes, HostedGroups::default())
    }

    /// Like [`Group::routes`], and also serves the groups in `hosted`.
    #[must_use]
    pub fn routes_with(&self, routes: Routes, hosted: HostedGroups) -> Routes {
        mount(routes, GroupRouter { main: self.inner.service.clone(), hosted })
    }

    /// Makes this member reachable through the port of the process's main group. Use it instead of [`Group::routes`].
    /// The member's label must contain a slash.
    pub fn host(&self, hosting: &Hosting) {
        let group = self.clone();
        let adopt_key = move |identity| -> BoxFuture<'static, _> {
            let group = group.clone();
            Box::pin(async move { group.adopt_key(&identity).await })
        };
        hosting.set(Some(HostedMember { service: self.inner.service.clone(), adopt_key: Arc::new(adopt_key) }));
    }

    /// Stops this member. If it is the leader, first transfers leadership to another voter, if one exists. Later
    /// requests fail with [`Error::Closed`]. The directory is unlocked once this function returns.
    pub async fn shutdown(&self) {
        if !self.inner.ending.swap(true, Ordering::SeqCst) {
            let group = self.clone();
            // Runs in its own task, so that a caller that drops the future does not leave the shutdown half done.
            self.inner.runtime.spawn(task::boxed(async move {
                let inner = &group.inner;
                // The shutdown may overtake the task that watches for a failure.
                group.record_failure();
                idle_time::settle(&inner.proposer).await;
                order_execution::hand_over(&inner.proposer, group.watch(), None).await;
                inner.loops.trigger();
                close(&inner.proposer, &inner.log, &inner.state).await;
                drop(inner.directory.lock().take());
                group.inner.ended.trigger();
            }));
        }
        self.inner.ended.triggered().await;
    }
}

/// Builds the gRPC service that the other members call.
fn service(
    settings: &Settings,
    started: &StartedMember,
    proposer: &LogProposer,
    here: ReadIndexBatcher,
) -> RaftServer<RaftService> {
    let service = RaftService {
        role: settings.role.clone(),
        gate: started.gate.clone(),
        pacing: Arc::clone(&started.pacing),
        space: Arc::clone(&started.space),
        state: Arc::clone(&started.state.shared),
        peer_requests: Arc::new(MemberRequests {
            proposer: proposer.clone(),
            here,
            members_max: settings.limits.members_max,
            rejoining: Arc::default(),
        }),
        receiving: Arc::new(Semaphore::new(1)),
    };
    RaftServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// This is a free function, like `hand_over` and `close`, because generic code in [`Group`] is compiled again for every
/// [`Machine`] type.
fn mount(routes: Routes, router: GroupRouter) -> Routes {
    routes.with_internal(router)
}

/// Stops Raft and closes its files.
fn close<'a>(proposer: &'a LogProposer, log: &'a LogStore, state: &'a StateMachine) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        // Raft's task may have ended already; `health` then holds the reason.
        let _ = proposer.raft.shutdown().await;
        log.close().await;
        state.close().await;
    })
}
