//! Describes the main fields of the status in the OpenAPI document. `client` writes the status itself, and the schema
//! test compares it with these types.

#![expect(dead_code, reason = "these types only generate a schema")]

use utoipa::ToSchema;

/// The document of `dbfs status --json`, with `findings` and `supernodes`. The JSON reference lists all fields.
#[derive(ToSchema)]
pub(super) struct Status {
    health: Health,
    /// The largest single failure that is survived now: `nothing`, `process`, `disk`, `machine` or `zone`.
    may_fail: String,
    /// The same in words, with the reason and advice.
    may_fail_text: String,
    problems: Vec<String>,
    /// The problems, each with its remedy.
    findings: Vec<Finding>,
    files: u64,
    logical_bytes: u64,
    uploads_open: u64,
    buckets_with_one_copy: u64,
    names: NamesGroup,
    /// The members of `names`, in the form of nodes.
    supernodes: Vec<StorageNode>,
    clusters: Vec<Cluster>,
    gateways: Vec<Gateway>,
    broken_links: Vec<BrokenLink>,
    replication: Option<Replication>,
    overlay: Overlay,
    /// Empty for users who are not administrators.
    tiers: Vec<Tier>,
    /// The clusters that use erasure coding. Empty for users who are not administrators.
    erasure: Vec<ErasureStatus>,
    space: Option<SpaceStatus>,
}

/// The room for new files, and what holds the space. The parts, minus `saved_bytes`, add up to `used_bytes`.
#[derive(ToSchema)]
struct SpaceStatus {
    room_bytes: u64,
    capacity_bytes: u64,
    /// Only for administrators.
    limit: Option<LimitingDisk>,
    used_bytes: u64,
    file_bytes: u64,
    history_bytes: u64,
    trash_bytes: u64,
    snapshot_bytes: u64,
    part_bytes: u64,
    redundancy_bytes: u64,
    reclaiming_bytes: u64,
    metadata_bytes: u64,
    saved_bytes: u64,
}

#[derive(ToSchema)]
struct LimitingDisk {
    cluster: String,
    node: String,
    path: String,
    free_bytes: u64,
}

#[derive(ToSchema)]
#[schema(rename_all = "lowercase")]
enum Health {
    Healthy,
    Degraded,
    Unavailable,
}

#[derive(ToSchema)]
struct Finding {
    health: Health,
    text: String,
    fix: String,
}

/// The server `from` cannot connect to the running server `to` at `address`.
#[derive(ToSchema)]
struct BrokenLink {
    from: String,
    to: String,
    address: String,
}

#[derive(ToSchema)]
struct NamesGroup {
    term: u64,
    leader: Option<String>,
}

#[derive(ToSchema)]
struct Cluster {
    name: String,
    term: u64,
    leader: Option<String>,
    report_age_millis: Option<u64>,
    nodes: Vec<StorageNode>,
    load: Load,
    chunks: u64,
    under_replicated_chunks: u64,
    unreadable_unknown_because: String,
    refuses_because: String,
    repair: Repair,
}

#[derive(ToSchema)]
struct StorageNode {
    node: u64,
    name: String,
    control: String,
    data: String,
    host: String,
    zone: String,
    voter: bool,
    state: String,
    /// How much of the log of its group the node has.
    replication: String,
    lag_entries: Option<u64>,
    heartbeat_age_millis: Option<u64>,
    /// Why the machine of a draining node cannot be switched off yet.
    needed_because: String,
    load: Load,
    copies: u64,
    disks: Vec<Disk>,
}

#[derive(ToSchema)]
struct Load {
    cpu_permille: u32,
    memory_permille: u32,
    capacity_bytes: u64,
    used_bytes: u64,
    free_bytes: u64,
}

#[derive(ToSchema)]
struct Disk {
    path: String,
    capacity_bytes: u64,
    used_bytes: u64,
    free_bytes: u64,
    refuses_because: String,
    failing: bool,
    draining: bool,
    read_micros: u64,
    write_micros: u64,
    sync_micros: u64,
    unverified_millis: Option<u64>,
}

#[derive(ToSchema)]
struct Repair {
    left_bytes: u64,
    bytes_per_second: u64,
    held_because: String,
    needs_nodes: bool,
    unreadable_chunks: u64,
}

#[derive(ToSchema)]
struct Gateway {
    name: String,
    url: String,
    s3_url: Option<String>,
    state: String,
    heartbeat_age_millis: u64,
    cpu_permille: u32,
    memory_permille: u32,
    requests_active: u64,
    received_bytes: u64,
    sent_bytes: u64,
}

#[derive(ToSchema)]
struct Replication {
    replicated_buckets: u64,
    files_behind: u64,
    bytes_behind: u64,
    files_lost: u64,
    scanning: bool,
    bytes_per_second: u64,
    eta_millis: Option<u64>,
    routes: Vec<ReplicationRoute>,
}

#[derive(ToSchema)]
struct ReplicationRoute {
    source: String,
    target: Option<String>,
    files: u64,
    problem: String,
}

#[derive(ToSchema)]
struct Overlay {
    links: Vec<ClusterLink>,
    /// Empty for users who are not administrators.
    caches: Vec<ReadCache>,
}

#[derive(ToSchema)]
struct ClusterLink {
    first: String,
    second: String,
}

#[derive(ToSchema)]
struct ReadCache {
    cluster: String,
    used_bytes: u64,
    capacity_bytes: u64,
}

#[derive(ToSchema)]
struct Tier {
    name: String,
    url: String,
    bytes: u64,
    moved_bytes: u64,
    waiting_bytes: u64,
    damaged_chunks: u64,
    removing: bool,
    read_only: bool,
    settled: bool,
    problems: Vec<String>,
}

#[derive(ToSchema)]
struct ErasureStatus {
    name: String,
    busy: bool,
    coded_bytes: u64,
    saved_bytes: u64,
    waiting_bytes: u64,
    reverting_bytes: u64,
    held_because: Option<String>,
    tolerance: Option<Tolerance>,
}

/// How many more failures of each kind every coded chunk survives.
#[derive(ToSchema)]
struct Tolerance {
    nodes: u32,
    hosts: u32,
    zones: u32,
}
