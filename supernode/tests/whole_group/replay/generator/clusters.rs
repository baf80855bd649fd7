//! Copies across clusters, lost content, and the adoption of files after a rebuild.

use prost::Message;
use prost::bytes::Bytes;
use proto::backup::v1::{BackupRecord, Origin, StoredVersion, Versions};
use proto::loss::v1::Holder;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_replication::Change;
use proto::names_log::v1::command::Body;
use proto::names_log::v1::recovery::Step;
use proto::objects::PART_BYTES_MIN;

use super::draw::{Draw, bucket_of, key_of};
use super::objects;

/// The first level at which a group can be rebuilt.
pub const BACKUPS_LEVEL: u32 = 6;
pub const CLUSTERS: [&str; 2] = ["alpha", "beta"];
/// The timeline after the rebuild. The lost history has used the ids just below it.
const TIMELINE: u64 = 10_000;

pub fn id_of(name: &str) -> Bytes {
    format!("{name:16}").into()
}

pub fn id(draw: &Draw) -> Bytes {
    id_of(if draw.chance(90) { "alpha" } else { draw.unless_fault("beta", "unknown") })
}

pub fn register(name: &str) -> Body {
    let cluster_id = id_of(name);
    Body::RegisterCluster(log::RegisterCluster { cluster_id, name: name.into(), generation: 1, ..Default::default() })
}

fn register_host(name: &str, host: &str) -> Body {
    Body::RegisterCluster(log::RegisterCluster {
        cluster_id: id_of(name),
        name: name.into(),
        generation: 1,
        members: vec![log::Member { node_id: 1, host: host.into(), ..Default::default() }],
        ..Default::default()
    })
}

pub fn replicate(draw: &Draw) -> Body {
    let caller = draw.admin();
    let cluster_id = id_of(draw.one_of(CLUSTERS));
    let condition = |name| log::ClusterCondition {
        cluster_id: id_of(name),
        reports: !draw.fault(),
        weight: draw.unless_fault(1, 0),
        damaged: Vec::from_iter(draw.maybe(20, || blob(draw))),
        dead: draw.fault(),
        layout: draw.maybe(10, || log::ClusterLayout { nodes: draw.one_of(1..4), hosts: draw.one_of(1..3), zones: 1 }),
        nearly_full: draw.fault(),
    };
    let verdict = || {
        let version = draw.id("SELECT version_id FROM backlog WHERE need = 4", []);
        let copy = || draw.id("SELECT stored_as FROM locations WHERE version_id = ?1", [version as i64]);
        log::CopyVerdict {
            version,
            intact: draw.batch(copy),
            damaged: Vec::from_iter(draw.maybe(20, copy)),
            replaced: draw.batch(copy),
            lowers_tolerance: draw.chance(15),
        }
    };
    let surveyed = || draw.id("SELECT version_id FROM backlog WHERE need = 6", []);
    let rebalance = || log::Rebalance { version: blob(draw), source_id: id_of("alpha"), target_id: id_of("beta") };
    match draw.below(12) {
        0 if draw.chance(30) => Body::RetireCluster(log::RetireCluster { caller, name: "beta".to_owned() }),
        0 => Body::SettleRetired(log::SettleRetired { limit: 5 }),
        1 => Body::ReleasesRecorded(log::ReleasesRecorded { cluster_id, sequence: draw.below(5) }),
        2..4 => Body::ChangeReplication(log::ChangeReplication { caller, change: Some(replication_change(draw)) }),
        4..8 => Body::PlanCopies(log::PlanCopies {
            conditions: CLUSTERS.map(condition).into(),
            scan_limit: 100,
            verdicts: Vec::from_iter(draw.maybe(20, verdict)),
            tiered_versions: Vec::from_iter(draw.maybe(5, surveyed)),
            untiered_versions: Vec::from_iter(draw.maybe(10, surveyed)),
            rebalances: Vec::from_iter(draw.maybe(15, rebalance)),
        }),
        _ => Body::LeaseCopies(log::LeaseCopies { cluster_id, running: Vec::new(), slots: draw.one_of([0, 256]) }),
    }
}

fn replication_change(draw: &Draw) -> Change {
    let beta = "beta".to_owned();
    match draw.below(12) {
        0 => Change::Drain(beta),
        1 => Change::CancelDrain(beta),
        2 => Change::RetireDrained(beta),
        3 => Change::BytesPerSecondMax(draw.one_of([0, 1, 1 << 20])),
        4 => Change::Link(log::LinkClusters { first: "alpha".to_owned(), second: beta, unlink: draw.chance(30) }),
        5 | 6 => Change::Site(log::SetClusterSite {
            cluster: draw.one_of(["alpha", "beta", "gamma"]).to_owned(),
            site: draw.unless_fault(draw.one_of(["lyon", "paris", ""]), "any").to_owned(),
        }),
        _ => Change::Policy(log::SetClusterPolicy {
            bucket: draw.bucket().to_owned(),
            clusters: Some(draw.one_of(1..3)),
            sync: Some(draw.chance(40)),
        }),
    }
}

/// Reports of clusters and backups, which need no rebuild of the names group.
pub fn report(draw: &Draw) -> Body {
    let backup = BackupRecord { path: draw.one_of(["a", "b"]).to_owned(), ..Default::default() };
    let step = match draw.below(12) {
        0..2 => return register(draw.one_of(CLUSTERS)),
        2 => return register_host(draw.one_of(CLUSTERS), draw.one_of(["", "m1", "m2"])),
        3..7 => Step::RecordBackup(backup),
        7..9 => Step::ForgetBackup(backup),
        9 => Step::ClusterTimeline(draw.below(3)),
        10 => Step::TrialTimeline(draw.below(3)),
        _ => Step::ClusterDiverged(log::Done {}),
    };
    Body::Recovery(log::Recovery { cluster_id: id(draw), step: Some(step) })
}

fn blob(draw: &Draw) -> u64 {
    draw.id("SELECT version_id FROM versions WHERE cluster != 0 ORDER BY version_id DESC LIMIT 10", [])
}

pub fn lose(draw: &Draw) -> Body {
    if draw.chance(45) {
        let findings = draw.batch(|| {
            let version = blob(draw);
            log::LossFinding { version, stored_as: vec![version], cause: draw.one_of(0..5) }
        });
        return Body::RecordLosses(log::RecordLosses { findings, check: None });
    }
    let holders = draw.batch(|| {
        let lost = "SELECT version_id FROM losses
                    UNION SELECT e.version_id FROM extents e JOIN losses l ON l.version_id = blob_id";
        let version = draw.id(lost, []);
        let file = draw.row("SELECT directory_id, name FROM files WHERE version_id = ?1", [version as i64]);
        let (directory_id, name) = file.unwrap_or_default();
        Holder { version, directory_id, name, in_snapshot: draw.chance(15) }
    });
    Body::WriteOff(log::WriteOff { caller: draw.admin(), source: draw.source(), holders })
}

/// The statement that sets the counters as a rebuild does.
pub fn rebuild(draw: &Draw) -> String {
    format!(
        "REPLACE INTO counters VALUES ('timeline', {TIMELINE}), ('upload', {TIMELINE}), ('uploads_in_doubt', {}),
         ('locations_in_doubt', 1), ('recovery_unconfirmed', 1), ('reclaim_paused', {})",
        TIMELINE / 2,
        draw.below(2)
    )
}

/// A version that a cluster has from the lost history.
fn stored_version(draw: &Draw) -> StoredVersion {
    let id = TIMELINE - 1 - draw.below(200);
    let mut path = draw.path_near(&draw.path);
    let mut multipart_id = 0;
    if draw.chance(30) {
        let unknown = (TIMELINE / 2 + draw.below(3), draw.path.clone());
        (multipart_id, path) = draw.one_of(objects::multipart(draw).into_iter().chain([unknown]));
    }
    let metadata =
        log::MetadataList { entries: draw.metadata(), attributes: objects::attributes(draw), ..Default::default() };
    let origin = Origin {
        version: if draw.chance(10) { draw.id("SELECT file_id FROM adoptions", []) } else { id },
        bucket_id: draw.id("SELECT bucket_id FROM buckets WHERE name = ?1", [bucket_of(&path)]),
        owner_id: draw.unless_fault(draw.owner_of(&path), 9),
        user_id: draw.one_of([2, 3, 9]),
        key: if multipart_id != 0 || draw.chance(30) { key_of(&path).to_owned() } else { String::new() },
        multipart_id,
        part_number: draw.one_of(1..3),
        metadata: metadata.encode_to_vec().into(),
        maybe_partial: draw.chance(8),
        path,
        ..Default::default()
    };
    StoredVersion {
        id,
        size: draw.one_of([10, 100, PART_BYTES_MIN]),
        published: true,
        digest: draw.digest(),
        modified_wall_millis: draw.wall_millis() - draw.span_millis(),
        origin: draw.maybe(90, || origin.encode_to_vec().into()).unwrap_or_default(),
        copies: 2,
        unreadable: draw.chance(8),
    }
}

pub fn recover(draw: &Draw) -> Body {
    if draw.row("SELECT value FROM counters WHERE name = 'recovery_unconfirmed'", []) != Some(1_u64) && !draw.fault() {
        return super::uploads::put(draw);
    }
    let found = || log::AdoptCopies { versions: draw.batch(|| stored_version(draw)) };
    let versions = Versions { ids: vec![blob(draw), TIMELINE - draw.below(200)] };
    let step = match draw.below(24) {
        0 => Step::Confirm(log::Done {}),
        1..3 => draw.one_of([
            Step::ReleaseUnreferenced(versions.clone()),
            Step::CopyAgain(versions),
            Step::AdoptCopies(found()),
            Step::Reopen(log::Done {}),
        ]),
        3..15 => Step::StageAdoptions(found()),
        _ => Step::AdoptFiles(log::AdoptFiles {
            user_id: draw.unless_fault(1, 2),
            wall_millis: draw.wall_millis(),
            trash_keep_millis: draw.span_millis(),
        }),
    };
    Body::Recovery(log::Recovery { cluster_id: id(draw), step: Some(step) })
}
