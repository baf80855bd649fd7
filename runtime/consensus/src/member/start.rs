//! Starts this process's member: founds the group, joins it, or resumes from the data directory.
//!
//! Invariants:
//! - A group is founded once. The directory must be empty, the settings must allow founding, and the processes at all
//!   other addresses in `join` must report that they belong to no group (`founding.rs`). The cluster id is durable
//!   before the first entry.
//! - A join request carries a nonce that is already durable, so that a retry after a lost reply creates no second
//!   member.
//! - From [`Stage::Member`] on, the member starts with an empty log only after the group has removed it from the Raft
//!   configuration: a voter that forgot its vote could elect two leaders in one term
//!   (`docs/internals/decisions.md#rejoining-after-damage`).
//! - A member does not stand for election until its log contains its own join entry. Otherwise a member that rejoined
//!   with an empty log could elect itself, because an early Raft configuration may list it as the only voter.
//! - A member is bound to its key ([`OwnKey`]), which is durable before it joins.
//! - Only one process acts as a given member ([`duplicate_identity`]): a copied directory does not start while the
//!   original runs, and an old copy never starts.
//!
//! A member that rejoins chooses a new join nonce. A process started from a backup of the data directory has the old
//! nonce and is rejected. See also `log/end_mark.rs` and `transport/probation.rs`.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{ClusterId, NodeId};
use futures::future::BoxFuture;
use openraft::{Config, EmptyNode, SnapshotPolicy};
use prost::bytes::Bytes;
use proto::error::RpcError;
use proto::raft::v1 as pb;
use tonic::{Code, Request};

use crate::cluster_time::Timekeeper;
use crate::error::Error;
use crate::liveness::Liveness;
use crate::log::LogStore;
use crate::machine::{FeatureLevel, Machine};
use crate::member::data_dir::{DataDir, damage_refusal, refusal};
use crate::member::fence;
use crate::member::founding::{find_group, peer_addresses};
use crate::member::integrity;
use crate::member::old_voters;
use crate::member::own_key::OwnKey;
use crate::member::quarantine;
use crate::raft::Raft;
use crate::schema::{self, Identity, LOG_FORMAT, Owner, Stage};
use crate::settings::Settings;
use crate::space::MemberSpace;
use crate::state::StateMachine;
use crate::status::MemberRecord;
use crate::timeline::Timeline;
use crate::transport::{
    self, AnnouncedTransfer, Elections, EntryCheck, HistoryCheck, KnownFormats, MemberKeys, MessageFilter, Pacing,
    PeerNetwork, Peers, PlausibleProgress, Probation, RefusalLog, SeedClient, duplicate_identity, encode_record,
};

const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
const ASK_AGAIN_FIRST: Duration = Duration::from_millis(100);
const ASK_AGAIN_LONGEST: Duration = Duration::from_millis(500);
/// The maximum number of log entries in one message between members.
const ENTRIES_PER_MESSAGE_MAX: u64 = 512;

/// A started member: its open stores and its running Raft.
pub(crate) struct StartedMember {
    pub(crate) directory: DataDir,
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) state: StateMachine,
    pub(crate) peers: Arc<Peers>,
    pub(crate) pacing: Arc<Pacing>,
    pub(crate) gate: MessageFilter,
    pub(crate) own_key: Arc<OwnKey>,
    pub(crate) timekeeper: Arc<Timekeeper>,
    /// The nonce with which this member joined or founded the group.
    pub(crate) nonce: Bytes,
    /// The log index of its join.
    pub(crate) elects_after: u64,
    pub(crate) space: Arc<MemberSpace>,
}

pub(crate) async fn start<M: Machine>(settings: &Settings, machine: M) -> Result<StartedMember, Error> {
    let identified = identify(settings, M::FLOOR).await?;
    let known = KnownFormats {
        read_command: |body| schema::decode_command::<M::Command>(body).map(drop),
        level: machine.level(),
    };
    let (state, log) = open_stores(settings, machine, &identified)?;
    let history = Arc::new(HistoryCheck::new(log.clone(), Arc::clone(&state.shared), M::HISTORY_LEVEL));
    run(settings, identified, state, log, known, history).await
}

/// A member before its stores are open.
struct IdentifiedMember {
    directory: DataDir,
    identity: Identity,
    own_key: OwnKey,
    seed: SeedClient,
}

/// Locks the directory and returns this member's identity. If there is no identity yet, first founds or joins the
/// group. The future is boxed for the same reason as in [`run`].
fn identify(settings: &Settings, floor: FeatureLevel) -> BoxFuture<'_, Result<IdentifiedMember, Error>> {
    Box::pin(async move {
        let mut directory = DataDir::lock(&settings.directory, settings.keys.as_ref())?;
        let known = directory.identity(&settings.label)?;
        if let Some(keys) = &settings.keys {
            directory.ensure_encrypted(keys)?;
        }
        let own_key = OwnKey::open(directory.path(), &settings.identity)?;
        let seed = SeedClient::new(settings, &own_key.identity())?;
        let identity = match known {
            Some(identity) => identity,
            None => {
                let identity = create_identity(settings, &seed).await?;
                directory.save(&identity)?;
                identity
            }
        };
        own_key.save_if_needed()?;
        let record = own_key.with_public_keys(&settings.record);
        let begun = identity.clone();
        let identity = match identity.stage() {
            Stage::Joining => join(settings, &seed, &identity, &record).await?,
            Stage::Joined => {
                // The first start was interrupted before this member contacted any other, and its files may be damaged.
                directory.remove_stores().map_err(|error| refusal(directory.path(), error))?;
                identity
            }
            Stage::Member if identity.diverged_at != 0 => {
                quarantine::wait_for_confirmation(settings, &seed, &directory, &identity).await?;
                rejoin(settings, &seed, &directory, identity, &record, quarantine::REASON).await?
            }
            Stage::Member => match find_loss(&directory, &identity) {
                Ok(None) => match fence::check_startup(settings, &seed, &directory, &identity).await? {
                    Some(fenced) => rejoin(settings, &seed, &directory, fenced, &record, fence::REASON).await?,
                    None => old_voters::check_startup(settings, &seed, &directory, floor).await.map(|()| identity)?,
                },
                Ok(Some(damage)) => rejoin(settings, &seed, &directory, identity, &record, &damage).await?,
                Err(error) => return Err(refusal(directory.path(), error)),
            },
            _ => identity,
        };
        if identity != begun {
            directory.save(&identity)?;
        }
        Ok(IdentifiedMember { directory, identity, own_key, seed })
    })
}

/// Describes the data that the member has lost, if any.
fn find_loss(directory: &DataDir, identity: &Identity) -> io::Result<Option<String>> {
    if identity.superseded {
        return Ok(Some(fence::REASON.to_owned()));
    }
    if identity.nonce.is_empty() {
        // Any data in the directory may be outdated or belong to another member.
        return Ok(Some("its data directory was lost".to_owned()));
    }
    integrity::find_damage(directory)
}

/// Rejoins the group as the same member, and removes the log and the tables once the group no longer relies on them. If
/// the process crashes between the two steps, the next start still finds the log and the tables damaged or missing, and
/// rejoins again.
async fn rejoin(
    settings: &Settings,
    seed: &SeedClient,
    directory: &DataDir,
    identity: Identity,
    record: &MemberRecord,
    damage: &str,
) -> Result<Identity, Error> {
    if peer_addresses(settings).next().is_none() {
        let hint = "list another member in `join` to fetch the data from, or restore a backup if there is none";
        return Err(damage_refusal(directory.path(), damage, hint));
    }
    tracing::error!(
        node = identity.node,
        damage,
        "the data of this member is lost; fetching all of it from the other members"
    );
    let identity = Identity { nonce: settings.new_nonce(), ..identity };
    let joined = join(settings, seed, &identity, record).await?;
    if identity.diverged_at != 0 {
        directory.set_stores_aside(identity.diverged_at).map_err(|error| refusal(directory.path(), error))?;
    } else if identity.superseded {
        // Keep the old log and tables: they may hold the only copy of changes that the new timeline lacks.
        directory.set_stores_aside(joined.timeline).map_err(|error| refusal(directory.path(), error))?;
    }
    directory.remove_stores().map_err(|error| refusal(directory.path(), error))?;
    Ok(Identity { superseded: false, diverged_at: 0, ..joined })
}

/// Creates the identity for an empty directory: a founder's or a joiner's.
async fn create_identity(settings: &Settings, seed: &SeedClient) -> Result<Identity, Error> {
    let joiner = Identity { nonce: settings.new_nonce(), ..settings.blank_identity(Stage::Joining) };
    if settings.found {
        match find_group(settings, seed).await? {
            None => {
                let cluster = ClusterId::new(settings.random.bytes());
                tracing::info!(%cluster, group = %settings.label, "founding a new group");
                let cluster = Bytes::copy_from_slice(cluster.bytes());
                return Ok(Identity { stage: Stage::Founding.into(), cluster, node: 1, ..joiner });
            }
            Some(address) => {
                tracing::warn!(%address, "the group exists already: joining it instead of founding another");
            }
        }
    }
    Ok(joiner)
}

/// Asks the addresses in `join` in turn until a leader accepts this process as a member.
async fn join(
    settings: &Settings,
    seed: &SeedClient,
    identity: &Identity,
    record: &MemberRecord,
) -> Result<Identity, Error> {
    if peer_addresses(settings).next().is_none() {
        return Err(Error::Settings {
            reason: "there is no address to join: give the address of a member, or found a group".to_owned(),
        });
    }
    let is_final = |error: &Error| {
        matches!(error, Error::Refused { .. } | Error::Retired { .. } | Error::Settings { .. } | Error::OldVoter { .. })
    };
    let (mut pause, unencrypted) = (ASK_AGAIN_FIRST, settings.keys.is_none());
    loop {
        for address in peer_addresses(settings) {
            match settings.shutdown.guard(request_join(seed, identity, record, address, unencrypted)).await {
                None => return Err(Error::Closed),
                Some(Ok(joined)) => return Ok(joined),
                Some(Err(error)) if is_final(&error) => return Err(error),
                Some(Err(error)) => tracing::debug!(%address, %error, "could not join here; retrying"),
            }
        }
        let rest = settings.shutdown.guard(settings.clock.sleep(pause)).await;
        rest.ok_or(Error::Closed)?;
        pause = (pause * 2).min(ASK_AGAIN_LONGEST);
    }
}

async fn request_join(
    seed: &SeedClient,
    identity: &Identity,
    record: &MemberRecord,
    address: &str,
    unencrypted: bool,
) -> Result<Identity, Error> {
    let failed = |status: tonic::Status| {
        let refused = matches!(
            status.code(),
            Code::PermissionDenied | Code::FailedPrecondition | Code::InvalidArgument | Code::Unimplemented
        );
        let retired = transport::retirement::recognize(&status);
        let reason = format!("{address}: {}", RpcError::from(status).message);
        match (refused, retired) {
            (true, Some(node)) => Error::Retired { node, refusal: Box::new(Error::Refused { reason }) },
            (true, None) => Error::Refused { reason },
            (false, _) => Error::retry(reason),
        }
    };
    let found = seed.describe(address).await.map_err(failed)?.reply;
    let timeline = found.timeline;
    if timeline < identity.timeline {
        return Err(Error::retry("this member is on an earlier timeline"));
    }
    let leader = found.leader.ok_or_else(|| Error::retry("there is no leader"))?;
    // If the process that answered is the leader, keep using the address at which it answered, because its recorded
    // address may be outdated.
    let leader_address = match leader.node == found.node {
        true => address.to_owned(),
        false => leader.control_address,
    };
    old_voters::check_leader(seed, &leader_address).await?;
    let mut client = seed.client(&leader_address)?;
    let envelope = seed.envelope().map(|envelope| pb::Envelope {
        cluster_id: identity.cluster.clone(),
        from_node: identity.node,
        timeline,
        ..envelope
    });
    let mut request = Request::new(pb::JoinRequest {
        envelope,
        nonce: identity.nonce.clone(),
        member: Some(encode_record(0, record)),
        unencrypted,
    });
    request.set_timeout(JOIN_TIMEOUT);
    let reply = client.join(request).await.map_err(failed)?.into_inner();
    let cluster = ClusterId::try_from(reply.cluster_id.as_ref()).map_err(Error::fatal)?;
    tracing::info!(%cluster, node = reply.node, "this process joined the group");
    let stage = Stage::Joined.into();
    Ok(Identity {
        stage,
        cluster: reply.cluster_id,
        node: reply.node,
        elects_after: reply.applied,
        timeline,
        ..identity.clone()
    })
}

/// Starts Raft on the open stores. Boxed, so that openraft is compiled once, in this crate, and not again in every
/// crate that opens a group.
fn run(
    settings: &Settings,
    identified: IdentifiedMember,
    state: StateMachine,
    log: LogStore,
    known: KnownFormats,
    history: Arc<HistoryCheck>,
) -> BoxFuture<'_, Result<StartedMember, Error>> {
    Box::pin(async move {
        let IdentifiedMember { directory, identity, own_key, seed } = identified;
        let (cluster, timeline) = (cluster_of(&directory, &identity)?, Timeline::new(identity.timeline));
        let timekeeper =
            Arc::new(Timekeeper::new(settings.clock.clone(), state.shared.position.subscribe(), settings.timings.tick));
        let member = transport::Identity {
            label: settings.label.clone(),
            cluster,
            node: NodeId::new(identity.node),
            timeline,
            incarnation: settings.random.bytes(),
        };
        let keys = MemberKeys::new(state.shared.members.subscribe(), state.shared.position.subscribe());
        let liveness = Liveness::new(identity.node, settings.clock.clone(), settings.timings.election_max);
        let peers = Arc::new(Peers::new(seed, member, keys, liveness, state.shared.members.subscribe()));
        let progress = Arc::new(PlausibleProgress { log: log.clone(), timeline, timekeeper: Arc::clone(&timekeeper) });
        if identity.stage() == Stage::Member {
            let members = state.shared.members.borrow().clone();
            let known: Vec<String> = members.iter().map(|member| member.record.control.clone()).collect();
            // After a snapshot was installed, the log may still end before the snapshot's position.
            let last = log.last().max(state.shared.position.borrow().log_id);
            let (own, nonce) = (own_key.identity().public_key(), &identity.nonce);
            duplicate_identity::check_startup(settings, &peers, own, nonce, &known, last).await?;
        }
        let space = Arc::new(MemberSpace::default());
        let transfer = Arc::new(AnnouncedTransfer::new(settings.clock.clone()));
        let position = state.shared.position.subscribe();
        let probation = Arc::new(Probation::begin(settings, Arc::clone(&peers), position, Arc::clone(&timekeeper)));
        let pacing = Arc::new(Pacing::new(settings.clock.clone()));
        let links = PeerNetwork {
            history: Arc::clone(&history),
            pacing: Arc::clone(&pacing),
            probation: Arc::clone(&probation),
            transfer: Arc::clone(&transfer),
            space: Arc::clone(&space),
            state: Arc::clone(&state.shared),
            peers: Arc::clone(&peers),
            progress: Arc::clone(&progress),
            timekeeper: Arc::clone(&timekeeper),
            clock: settings.clock.clone(),
            snapshot_silence_max: settings.timings.snapshot_silence_max,
        };
        let config = Arc::new(config(settings, cluster)?);
        // Starting Raft reads more entries and tables than opening the stores did. If Raft fails to start, the marker
        // makes the next start check all data.
        let raft = Raft::new(identity.node, config, links, log.clone(), state.clone())
            .await
            .map_err(|fatal| directory.fail_start(fatal))?;
        history.metrics.get_or_init(|| raft.metrics());
        // By now Raft has applied all entries that this member knows to be committed.
        peers.keys.read_log(log.clone()).await.map_err(|error| directory.fail_start(error))?;
        if identity.stage() == Stage::Founding && log.is_pristine() {
            let alone = BTreeMap::from([(identity.node, EmptyNode {})]);
            common::fail::point("raft.founded:before");
            raft.initialize(alone).await.map_err(Error::fatal)?;
            common::fail::point("raft.founded:after");
        }
        let member = Identity { stage: Stage::Member.into(), ..identity.clone() };
        if member != identity {
            directory.save(&member)?;
        }
        let (nonce, own_key) = (identity.nonce, Arc::new(own_key));
        let refusal_log = Arc::new(RefusalLog::new(settings.clock.clone(), settings.label.clone()));
        let elections = Elections::new(Arc::clone(&peers), log.clone(), settings.clock.clone());
        let gate = MessageFilter {
            history,
            raft: raft.clone(),
            peers: Arc::clone(&peers),
            progress,
            refusal_log,
            elections: Arc::new(elections),
            transfer,
            probation,
            entries: Arc::new(EntryCheck::new(known, Arc::clone(&timekeeper))),
            health: state.shared.health.clone(),
        };
        Ok(StartedMember {
            directory,
            raft,
            log,
            state,
            peers,
            pacing,
            gate,
            own_key,
            timekeeper,
            nonce,
            elects_after: identity.elects_after,
            space,
        })
    })
}

fn cluster_of(directory: &DataDir, identity: &Identity) -> Result<ClusterId, Error> {
    ClusterId::try_from(identity.cluster.as_ref()).map_err(|error| refusal(directory.path(), error))
}

/// Opens the state machine and the log. The state machine comes first, because its durable index limits how far the log
/// may be purged.
fn open_stores<M: Machine>(
    settings: &Settings,
    machine: M,
    identified: &IdentifiedMember,
) -> Result<(StateMachine, LogStore), Error> {
    let IdentifiedMember { directory, identity, .. } = identified;
    let refuse = |error: std::io::Error| directory.fail_start(error);
    let cluster = cluster_of(directory, identity)?;
    let create = identity.stage() != Stage::Member;
    let state = StateMachine::open(settings, directory.cipher(), cluster, machine, create).map_err(refuse)?;
    let owner = Owner { format: LOG_FORMAT, cluster: identity.cluster.clone(), node: identity.node };
    let log = LogStore::open(
        (&directory.log_path(), directory.cipher()),
        owner,
        create,
        settings.limits.log_cache_bytes,
        Arc::clone(&state.shared.durable),
        state.shared.health.clone(),
        settings.clock.clone(),
    )
    .map_err(refuse)?;
    Ok((state, log))
}

fn config(settings: &Settings, cluster: ClusterId) -> Result<Config, Error> {
    let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
    let timings = &settings.timings;
    Config {
        cluster_name: format!("{}-{cluster}", settings.label),
        heartbeat_interval: millis(timings.heartbeat),
        election_timeout_min: millis(timings.candidate_timeout_min()),
        // `background/elections.rs` starts elections. This is only the longest round trip at which writes succeed.
        election_timeout_max: millis(timings.election_max * 4),
        enable_elect: false,
        max_payload_entries: ENTRIES_PER_MESSAGE_MAX,
        // `background/maintenance.rs` triggers snapshots instead, after a set number of log entries or bytes.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        enable_pre_vote: Some(true),
        // A restarted leader has lost its lease and its estimate of cluster time.
        enable_leader_restore: Some(false),
        // A member that lost its log must not silently become a voter again.
        allow_log_reversion: Some(false),
        ..Config::default()
    }
    .validate()
    .map_err(|error| Error::Settings { reason: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    #[tokio::test]
    async fn a_first_start_that_was_interrupted_leaves_nothing_behind() {
        let place = tempfile::tempdir().unwrap();
        let settings = fixture::settings(place.path());
        let directory = DataDir::lock(place.path(), None).unwrap();
        let joined = Identity { cluster: vec![1; 16].into(), node: 7, ..settings.blank_identity(Stage::Joined) };
        directory.save(&joined).unwrap();
        std::fs::write(directory.log_path(), [0xa5; 8192]).unwrap();
        directory.write_failure_marker();
        drop(directory);
        let identified = identify(&settings, FeatureLevel::FIRST).await.unwrap();
        assert_eq!(identified.identity, joined);
        assert!(!identified.directory.log_path().exists() && !identified.directory.has_failure_marker());
    }
}
