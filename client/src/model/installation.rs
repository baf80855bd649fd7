//! The status of Raft groups, clusters, nodes and disks, and their effective durability.
//!
//! The JSON form of these types is a contract with scripts: see `docs/reference/json.md`.

use std::time::Duration;

use common::ids::{ClusterId, DiskId, NodeId, VersionId};
use common::units::ByteCount;
use proto::names::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use super::repair_step::RepairStep;
use crate::error::Error;
use crate::json;

/// A Raft group.
#[derive(Clone, PartialEq, Debug, Default, Serialize, ToSchema)]
#[schema(as = NamesGroup)]
pub struct GroupState {
    /// `names`, or the name of the cluster.
    pub name: String,
    /// The Raft term of its leader.
    pub term: u64,
    /// The leader's name; null while there is no leader.
    pub leader: Option<String>,
    /// The leader's control address. Null while there is no leader.
    pub leader_control: Option<String>,
    /// Its members.
    pub members: Vec<Member>,
    /// The configured number of voters; 0 if unknown.
    #[serde(skip)]
    pub voters_wanted: u32,
}

/// A member of a Raft group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct Member {
    /// Its node id in the group.
    #[schema(value_type = u64)]
    pub node: NodeId,
    /// The member's name.
    pub name: String,
    /// `host:port` of its gRPC services.
    pub control: String,
    /// `host:port` of its data plane; empty for supernodes.
    pub data: String,
    /// The machine it runs on.
    pub host: String,
    /// Its failure domain.
    pub zone: String,
    /// For a supernode, its site, or its cluster if that has no site. Empty if it has neither, and for nodes.
    pub site: String,
    /// Whether the member is a voter.
    pub voter: bool,
    /// How far the member has replicated the log, as the group's leader sees it: `up_to_date`, `catching_up`, `silent`,
    /// `set_aside` or `unknown`.
    #[schema(value_type = String)]
    pub replication: Replication,
    /// The time since the member last answered the leader; null if there is no leader.
    #[serde(rename = "silent_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>)]
    pub silent_for: Option<Duration>,
    /// The number of log entries that the member lacks; null if unknown.
    pub lag_entries: Option<u64>,
    /// `automatic`, `preferred`, `excluded` or `retired`, as set by an administrator.
    #[schema(value_type = String)]
    pub vote_policy: VotePolicy,
    /// For a supernode that is giving up its vote: why its machine must not be switched off yet.
    #[serde(skip)]
    pub needed_because: String,
}

/// An administrator's policy for whether a member votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum VotePolicy {
    /// The member votes if a voter is needed.
    Automatic,
    /// The member is chosen as a voter before members that are not preferred.
    Preferred,
    /// The member neither votes nor leads, as long as other members can take these roles.
    Excluded,
    /// The member leaves the group permanently as soon as the group no longer needs its vote.
    Retired,
}

impl Member {
    /// The member's role: `leader`, `voter` or `learner`. The argument is the name of the group's leader.
    pub fn role(&self, leader: Option<&String>) -> &'static str {
        match self.voter {
            _ if Some(&self.name) == leader => "leader",
            true => "voter",
            false => "learner",
        }
    }
}

/// How far a member has replicated the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Replication {
    /// There is no leader, or the leader sent a state that this build does not know.
    Unknown,
    /// The member answers and has nearly the whole log.
    UpToDate,
    /// The member answers and is receiving the entries that it lacks.
    CatchingUp,
    /// The member does not answer.
    Silent,
    /// The member is deactivated: it receives no log entries until it announces itself again.
    SetAside,
}

/// The status of a cluster, from its last report.
#[derive(Clone, PartialEq, Debug, Serialize, ToSchema)]
#[schema(as = Cluster)]
pub struct ClusterState {
    /// The cluster's id.
    #[schema(value_type = String)]
    pub id: ClusterId,
    /// The cluster's name.
    pub name: String,
    /// The configured location of the cluster.
    pub site: String,
    /// The Raft term of its leader.
    pub term: u64,
    /// The leader's name; null while there is no leader.
    pub leader: Option<String>,
    /// The leader's control address. Null while there is no leader.
    pub leader_control: Option<String>,
    /// All nodes of the cluster, by name.
    pub nodes: Vec<NodeInfo>,
    /// The total load of all nodes.
    pub load: Load,
    /// The durability of new uploads.
    pub durability: Durability,
    /// The age of this report; null if the supernode that answered has not received one yet.
    #[serde(rename = "report_age_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>)]
    pub report_age: Option<Duration>,
    /// The number of chunks.
    pub chunks: u64,
    /// The number of chunks with fewer copies than required.
    pub under_replicated_chunks: u64,
    /// The number of chunks whose copies are spread over fewer zones or hosts than the cluster's nodes would allow.
    /// Null if the chunks have not been counted yet.
    pub misplaced_chunks: Option<u64>,
    /// Why the counts are uncertain, or empty. If set, `repair.unreadable_chunks` may be too low, and
    /// `under_replicated_chunks` is an estimate.
    pub unreadable_unknown_because: String,
    /// The progress of repair. All 0 for non-administrators.
    pub repair: Repair,
    /// How evenly its disks are filled. All 0 for non-administrators.
    pub balance: Evenness,
    /// Whether an administrator has paused scrubbing, the periodic verification of the disks.
    pub scrub_paused: bool,
    /// The number of open uploads.
    pub uploads_open: u64,
    /// Whether the cluster accepts new files.
    pub accepts_files: bool,
    /// Why the cluster refuses new files; empty if it accepts them.
    pub refuses_because: String,
    /// The configured number of voters; 0 if unknown.
    #[serde(skip)]
    pub voters_wanted: u32,
}

/// A cluster's progress in restoring missing copies of chunks. All zero for users who are not administrators.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
pub struct Repair {
    /// The number of chunks with a single copy, or none.
    pub at_risk_chunks: u64,
    /// The bytes that remain to be copied.
    #[serde(rename = "left_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub left: ByteCount,
    /// The number of copies that are being made.
    pub copying: u64,
    /// The recent copy rate, in bytes per second.
    #[serde(rename = "bytes_per_second", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub rate: ByteCount,
    /// Why repair is on hold; empty if it is not.
    pub held_because: String,
    /// Whether the cluster has too few nodes for the replication factor of some chunks.
    pub needs_nodes: bool,
    /// The number of chunks that currently have no readable copy.
    pub unreadable_chunks: u64,
    /// The first 10,000 versions that have unreadable chunks.
    #[serde(skip)]
    pub damaged_versions: Vec<VersionId>,
    /// Why the space of deleted content is not being reclaimed on some or all nodes; empty if nothing is held up.
    pub reclaim_held_because: String,
    /// The number of inconsistent rows in the cluster's tables. Anything but 0 indicates a bug.
    pub contradictions: u64,
    /// The chunks that are to be copied, the most urgent first.
    #[serde(skip)]
    pub plan: Vec<RepairStep>,
}

/// How evenly the disks of a cluster are filled. All zero for users who are not administrators.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
pub struct Evenness {
    /// Whether rebalancing is paused.
    pub paused: bool,
    /// The used share of the fullest disk, in thousandths.
    pub fullest_permille: u32,
    /// The used share of the emptiest disk, in thousandths.
    pub emptiest_permille: u32,
    /// An estimate of the bytes that must move to balance all disks.
    #[serde(rename = "uneven_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub uneven: ByteCount,
    /// The next moves, including those that wait because rebalancing is paused.
    pub moves: Vec<DiskMoves>,
}

/// Copies that move from one disk to another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct DiskMoves {
    /// The source node.
    pub from_node: String,
    /// The directory of the source disk.
    pub from_disk: String,
    /// The destination node.
    pub to_node: String,
    /// The directory of the destination disk.
    pub to_disk: String,
    /// How many chunks move.
    pub chunks: u64,
    /// The total size of these chunks.
    #[serde(rename = "bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
}

/// The status of a node.
#[derive(Clone, PartialEq, Debug, Serialize, ToSchema)]
#[schema(as = StorageNode)]
pub struct NodeInfo {
    /// The node as a member of its cluster's group.
    #[serde(flatten)]
    pub member: Member,
    /// `joining`, `live`, `suspect`, `dead`, `draining` or `drained`, as its cluster sees it.
    #[schema(value_type = String)]
    pub state: NodeState,
    /// The time since the last heartbeat; null if the leader has not received one yet.
    #[serde(rename = "heartbeat_age_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>)]
    pub heartbeat_age: Option<Duration>,
    /// The load of the node.
    pub load: Load,
    /// The disks of the node, from its last heartbeat.
    pub disks: Vec<DiskInfo>,
    /// The number of copies that the cluster wants on the node; 0 for non-administrators.
    pub copies: u64,
    /// Why the machine of a draining node must not be switched off yet. Empty for other nodes.
    pub needed_because: String,
}

impl NodeInfo {
    /// Describes a supernode as a node without disks or chunks.
    pub fn of_supernode(member: &Member) -> Self {
        let state = match (member.vote_policy, member.replication) {
            (VotePolicy::Excluded | VotePolicy::Retired, _) if member.needed_because.is_empty() => NodeState::Drained,
            (VotePolicy::Excluded | VotePolicy::Retired, _) => NodeState::Draining,
            (_, Replication::UpToDate) => NodeState::Live,
            (_, Replication::CatchingUp) => NodeState::Joining,
            (_, Replication::Silent) => NodeState::Suspect,
            (_, Replication::SetAside) => NodeState::Dead,
            (_, Replication::Unknown) => NodeState::Unknown,
        };
        Self {
            state,
            heartbeat_age: member.silent_for,
            load: Load::default(),
            disks: Vec::new(),
            copies: 0,
            needed_because: member.needed_because.clone(),
            member: member.clone(),
        }
    }
}

/// The status of a disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = Disk)]
pub struct DiskInfo {
    /// The data directory on the node.
    pub path: String,
    /// The total space.
    #[serde(rename = "capacity_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub capacity: ByteCount,
    /// The space that the chunk store uses.
    #[serde(rename = "used_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub used: ByteCount,
    /// The space that is available for new chunks.
    #[serde(rename = "free_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub free: ByteCount,
    /// Why the disk refuses writes; empty if it accepts them.
    pub refuses_because: String,
    /// Whether the disk refuses changes or does not respond. The chunks of a failing disk are copied elsewhere.
    pub failing: bool,
    /// Whether an administrator is draining the disk.
    pub draining: bool,
    /// The number of copies that the cluster wants on the disk; 0 for users who are not administrators.
    pub copies: u64,
    /// The moving average of read latency, in microseconds.
    pub read_micros: u64,
    /// The moving average of write latency, in microseconds.
    pub write_micros: u64,
    /// The moving average of fsync latency, in microseconds.
    pub sync_micros: u64,
    /// The longest time that any block has gone unverified; null if the node has not begun to scrub the disk.
    #[serde(rename = "unverified_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>)]
    pub unverified_for: Option<Duration>,
    /// The disk's id; `None` if the node cannot identify the disk.
    #[serde(skip)]
    pub id: Option<DiskId>,
}

/// The state of a node, as its cluster sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// The server sent no state, or one that this build does not know.
    Unknown,
    /// The node is known but not used yet.
    Joining,
    /// The node is in use.
    Live,
    /// The node has missed heartbeats for a while.
    Suspect,
    /// The node has missed heartbeats for so long that its chunks need new copies elsewhere.
    Dead,
    /// The node's chunks are being moved to other nodes.
    Draining,
    /// The node's copies are no longer needed.
    Drained,
    /// The node was retired.
    Gone,
}

/// The load of a node or a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
pub struct Load {
    /// CPU usage in thousandths.
    pub cpu_permille: u32,
    /// Memory usage in thousandths.
    pub memory_permille: u32,
    /// The total disk space.
    #[serde(rename = "capacity_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub capacity: ByteCount,
    /// The used disk space.
    #[serde(rename = "used_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub used: ByteCount,
    /// The disk space that is available for new data.
    #[serde(rename = "free_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub free: ByteCount,
    /// Bytes of writes in flight.
    #[serde(rename = "in_flight_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub in_flight: ByteCount,
    /// The number of lookups, puts and gets waiting for admission.
    pub requests_queued: u64,
}

/// The durability of stored data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
pub struct Durability {
    /// The number of copies of every chunk, on different nodes.
    pub copies: u32,
    /// Whether the operator has allowed less than the promised durability.
    pub reduced: bool,
    /// The number of different hosts with copies.
    pub hosts: u32,
    /// The number of different zones with copies.
    pub zones: u32,
}

impl From<wire::GroupStatus> for GroupState {
    fn from(wire: wire::GroupStatus) -> Self {
        let members: Vec<Member> = wire.members.into_iter().map(Member::from).collect();
        let (leader, leader_control) = leader_of(wire.leader_node_id, members.iter());
        let name = "names".to_owned();
        Self { name, term: wire.term, leader, leader_control, members, voters_wanted: wire.voters_wanted }
    }
}

/// The name and the control address of the member with the id `leader`.
fn leader_of<'a>(
    leader: Option<u64>,
    mut members: impl Iterator<Item = &'a Member>,
) -> (Option<String>, Option<String>) {
    let leader = members.find(|member| Some(member.node.get()) == leader);
    leader.map(|leader| (leader.name.clone(), leader.control.clone())).unzip()
}

impl From<wire::GroupMember> for Member {
    fn from(wire: wire::GroupMember) -> Self {
        Self {
            replication: match wire.state() {
                wire::MemberState::Unspecified => Replication::Unknown,
                wire::MemberState::UpToDate => Replication::UpToDate,
                wire::MemberState::CatchingUp => Replication::CatchingUp,
                wire::MemberState::Silent => Replication::Silent,
                wire::MemberState::SetAside => Replication::SetAside,
            },
            vote_policy: match wire.vote_policy() {
                wire::VotePolicy::Automatic => VotePolicy::Automatic,
                wire::VotePolicy::Preferred => VotePolicy::Preferred,
                wire::VotePolicy::Excluded => VotePolicy::Excluded,
                wire::VotePolicy::Retired | wire::VotePolicy::Revoked => VotePolicy::Retired,
            },
            node: NodeId::new(wire.node_id),
            name: wire.name,
            control: wire.control,
            data: wire.data,
            host: wire.host,
            zone: wire.zone,
            site: wire.site,
            voter: wire.voter,
            silent_for: wire.silent_millis.map(Duration::from_millis),
            lag_entries: wire.lag_entries,
            needed_because: wire.needed_because,
        }
    }
}

impl TryFrom<wire::ClusterStatus> for ClusterState {
    type Error = Error;
    fn try_from(wire: wire::ClusterStatus) -> Result<Self, Error> {
        let mut nodes: Vec<NodeInfo> = wire.nodes.into_iter().map(NodeInfo::from).collect();
        nodes.sort_by(|a, b| a.member.name.cmp(&b.member.name));
        let (leader, leader_control) = leader_of(wire.leader_node_id, nodes.iter().map(|node| &node.member));
        let repair = wire.repair.unwrap_or_default();
        Ok(Self {
            id: ClusterId::try_from(wire.cluster_id.as_ref())
                .map_err(|_| Error::protocol(format!("cluster {} without an id", wire.name)))?,
            name: wire.name,
            site: wire.site,
            term: wire.term,
            leader,
            leader_control,
            nodes,
            load: wire.load.unwrap_or_default().into(),
            durability: wire.durability.unwrap_or_default().into(),
            report_age: wire.report_age_millis.map(Duration::from_millis),
            chunks: wire.chunks,
            under_replicated_chunks: wire.under_replicated_chunks,
            misplaced_chunks: wire.misplaced_chunks,
            unreadable_unknown_because: repair.unreadable_unknown_because.clone(),
            repair: repair.into(),
            balance: wire.balance.unwrap_or_default().into(),
            scrub_paused: wire.scrub_paused,
            uploads_open: wire.uploads_open,
            accepts_files: wire.accepts_files,
            refuses_because: wire.refuses_because,
            voters_wanted: wire.voters_wanted,
        })
    }
}

impl From<wire::RepairStatus> for Repair {
    fn from(wire: wire::RepairStatus) -> Self {
        Self {
            at_risk_chunks: wire.at_risk_chunks,
            left: ByteCount::new(wire.left_bytes),
            copying: wire.copying,
            rate: ByteCount::new(wire.bytes_per_second),
            held_because: wire.held_because,
            needs_nodes: wire.needs_nodes,
            unreadable_chunks: wire.unreadable_chunks,
            damaged_versions: wire.damaged_versions.into_iter().map(VersionId::new).collect(),
            reclaim_held_because: wire.reclaim_held_because,
            contradictions: wire.contradictions,
            plan: wire.plan.into_iter().map(RepairStep::from).collect(),
        }
    }
}

impl From<wire::BalanceStatus> for Evenness {
    fn from(wire: wire::BalanceStatus) -> Self {
        let moves = wire.moves.into_iter().map(|one| DiskMoves {
            from_node: one.from_node,
            from_disk: one.from_disk,
            to_node: one.to_node,
            to_disk: one.to_disk,
            chunks: one.chunks,
            size: ByteCount::new(one.bytes),
        });
        Self {
            paused: wire.paused,
            fullest_permille: wire.fullest_permille,
            emptiest_permille: wire.emptiest_permille,
            uneven: ByteCount::new(wire.uneven_bytes),
            moves: moves.collect(),
        }
    }
}

impl From<ClusterState> for GroupState {
    fn from(cluster: ClusterState) -> Self {
        Self {
            name: cluster.name,
            term: cluster.term,
            leader: cluster.leader,
            leader_control: cluster.leader_control,
            members: cluster.nodes.into_iter().map(|node| node.member).collect(),
            voters_wanted: cluster.voters_wanted,
        }
    }
}

impl From<wire::NodeStatus> for NodeInfo {
    fn from(wire: wire::NodeStatus) -> Self {
        Self {
            state: wire.state().into(),
            member: wire.member.unwrap_or_default().into(),
            load: wire.load.unwrap_or_default().into(),
            heartbeat_age: wire.heartbeat_age_millis.map(Duration::from_millis),
            disks: wire.disks.into_iter().map(DiskInfo::from).collect(),
            copies: wire.copies,
            needed_because: wire.needed_because,
        }
    }
}

impl From<wire::DiskStatus> for DiskInfo {
    fn from(wire: wire::DiskStatus) -> Self {
        Self {
            path: wire.path,
            capacity: ByteCount::new(wire.capacity_bytes),
            used: ByteCount::new(wire.used_bytes),
            free: ByteCount::new(wire.free_bytes),
            refuses_because: wire.refuses_because,
            failing: wire.failing,
            draining: wire.draining,
            copies: wire.copies,
            read_micros: wire.read_micros,
            write_micros: wire.write_micros,
            sync_micros: wire.sync_micros,
            unverified_for: wire.unverified_millis.map(Duration::from_millis),
            id: DiskId::try_from(wire.disk_id.as_ref()).ok(),
        }
    }
}

impl From<wire::NodeState> for NodeState {
    fn from(wire: wire::NodeState) -> Self {
        match wire {
            wire::NodeState::Unspecified => NodeState::Unknown,
            wire::NodeState::Joining => NodeState::Joining,
            wire::NodeState::Live => NodeState::Live,
            wire::NodeState::Suspect => NodeState::Suspect,
            wire::NodeState::Dead => NodeState::Dead,
            wire::NodeState::Draining => NodeState::Draining,
            wire::NodeState::Gone => NodeState::Gone,
            wire::NodeState::Drained => NodeState::Drained,
        }
    }
}

impl From<wire::Load> for Load {
    fn from(wire: wire::Load) -> Self {
        Self {
            cpu_permille: wire.cpu_permille,
            memory_permille: wire.memory_permille,
            capacity: ByteCount::new(wire.capacity_bytes),
            used: ByteCount::new(wire.used_bytes),
            free: ByteCount::new(wire.free_bytes),
            in_flight: ByteCount::new(wire.in_flight_bytes),
            requests_queued: wire.requests_queued,
        }
    }
}

impl From<wire::Durability> for Durability {
    fn from(wire: wire::Durability) -> Self {
        Self { copies: wire.copies, reduced: wire.reduced, hosts: wire.hosts, zones: wire.zones }
    }
}
