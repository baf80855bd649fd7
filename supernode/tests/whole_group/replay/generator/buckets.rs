//! The settings, quotas and snapshots of buckets.

use proto::buckets::v1::change_snapshot_request::Action;
use proto::buckets::v1::{self as wire, BucketConfig, Limit};
use proto::erasure::v1::Code;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body;
use proto::objects::v1::{SnapshotSchedule, Unit};

use super::access::GROUP;
use super::draw::{Draw, USERS, key_of};

/// No quota, or one near the usage of the subject's bucket.
pub fn quota(draw: &Draw) -> Option<u64> {
    let query = "SELECT coalesce(sum(size_bytes), 0) FROM versions JOIN buckets USING (bucket_id) WHERE name = ?1";
    draw.maybe(60, || (draw.id(query, [draw.bucket()]) + draw.below(300)).saturating_sub(50))
}

pub fn extensions(draw: &Draw) -> Vec<String> {
    Vec::from_iter(draw.maybe(35, || draw.unless_fault("txt", "/").to_owned()))
}

fn place(draw: &Draw) -> wire::Place {
    let name = draw.maybe(70, || draw.unless_fault(draw.one_of(["alpha", "alpha", "beta"]), "unknown").to_owned());
    wire::Place { names: Vec::from_iter(name) }
}

fn owner(draw: &Draw) -> String {
    if draw.chance(50) { format!("group:{GROUP}") } else { draw.unless_fault(draw.one_of(USERS), "nobody").to_owned() }
}

pub fn configure(draw: &Draw) -> Body {
    let config = BucketConfig {
        owner: draw.maybe(10, || draw.unless_fault(owner(draw), "group:nobody".to_owned())),
        quota_bytes: draw.maybe(30, || Limit { max: quota(draw) }),
        audit_reads: draw.maybe(3, || true),
        max_file_bytes: draw.maybe(20, || Limit { max: draw.maybe(40, || 50) }),
        allowed_extensions: draw.maybe(20, || wire::Extensions { extensions: extensions(draw) }),
        copies: draw.maybe(5, || draw.one_of(0..4)),
        clusters: draw.maybe(5, || draw.one_of(1..4)),
        cluster_sync: draw.maybe(5, || draw.chance(50)),
        place: draw.maybe(8, || place(draw)),
        tier: draw.fault().then(|| "cold".to_owned()),
        versioning: draw.maybe(35, || draw.one_of(0..3)).filter(|_| draw.has_versioning),
        keep_versions: draw.maybe(5, || Limit { max: draw.maybe(70, || 1) }),
        object_lock: draw.maybe(12, || draw.has_versioning),
        trash_millis: draw.maybe(10, || draw.span_millis()),
        trash_strict: draw.maybe(10, || draw.chance(50)),
        links: draw.maybe(4, || draw.chance(50)),
        link_millis_max: draw.maybe(4, || Limit { max: Some(draw.span_millis()) }),
        public: draw.maybe(4, || draw.chance(50)),
        snapshots: draw.maybe(4, || SnapshotSchedule { hourly: 1, ..Default::default() }),
        erasure: draw.maybe(3, || Code { data: 2, parity: draw.one_of(0..2) }),
        changes: draw.maybe(30, || true),
        accept_lower_tolerance: draw.maybe(2, || true),
        ..Default::default()
    };
    let exists = draw.row::<u64>("SELECT 1 FROM buckets WHERE name = ?1", [draw.bucket()]).is_some();
    Body::ConfigureBucket(log::ConfigureBucket {
        caller: draw.admin(),
        wall_millis: draw.wall_millis(),
        name: draw.bucket().to_owned(),
        config: Some(config),
        create: draw.unless_fault(!exists, exists),
        source: draw.source(),
    })
}

/// Limits a directory or a bucket to about the usage of the subject's bucket.
pub fn limit_path(draw: &Draw) -> Body {
    let path = draw.unless_fault(draw.directory_in(draw.bucket()), draw.path.clone());
    let caller = if key_of(&path).is_empty() { draw.admin() } else { draw.caller(&path) };
    let bytes = draw.maybe(80, || Limit { max: quota(draw) });
    let files = draw.maybe(50, || Limit { max: draw.maybe(70, || draw.below(6)) });
    Body::SetPathQuota(log::SetPathQuota { caller, path, bytes, files })
}

pub fn snapshot(draw: &Draw) -> Body {
    let wall_millis = draw.wall_millis();
    let trash_keep_millis = draw.span_millis();
    if draw.chance(25) {
        let bucket_id = draw.id("SELECT bucket_id FROM buckets WHERE name = ?1", [draw.bucket()]);
        return Body::MaintainSnapshots(log::MaintainSnapshots { bucket_id, wall_millis, trash_keep_millis });
    }
    let query = "SELECT s.name FROM snapshots s JOIN buckets b USING (bucket_id) WHERE b.name = ?1 AND s.name != ''";
    let existing: Option<String> = draw.row(query, [draw.bucket()]).filter(|_| draw.chance(85));
    let lock =
        |percent| wire::SnapshotLock { until_wall_millis: draw.maybe(percent, || wall_millis + draw.span_millis()) };
    let action = match draw.below(10) {
        _ if existing.is_none() && !draw.fault() => Action::Create(lock(15)),
        0 => Action::Lock(lock(90)),
        1..4 => Action::Delete(Unit {}),
        _ => Action::Restore(wire::RestoreSnapshot {
            path: draw.maybe(70, || key_of(&super::files::existing(draw)).to_owned()).unwrap_or_default(),
            to: draw.maybe(40, || draw.path_near(&draw.path)).unwrap_or_default(),
        }),
    };
    let name = existing.unwrap_or_else(|| draw.unless_fault(draw.one_of(["s1", "s1", "s2", ""]), "/").to_owned());
    let request = Some(wire::ChangeSnapshotRequest { bucket: draw.bucket().to_owned(), name, action: Some(action) });
    Body::ChangeSnapshot(log::ChangeSnapshot {
        caller: draw.caller(&draw.path),
        wall_millis,
        trash_keep_millis,
        request,
    })
}
