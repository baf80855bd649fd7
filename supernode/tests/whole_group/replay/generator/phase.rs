//! Sets several obstacles in the busiest bucket at once, or clears them. Independent commands would rarely do either.

use proto::buckets::v1::BucketConfig;
use proto::mounts::v1::{MountDescription, RegisterRequest, Step};
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body;
use proto::names_log::v1::{self as log, change_mounts};

use super::draw::Draw;

const MOUNT_ID: u64 = 50;

/// Sets each obstacle with a probability of `percent`, gives another user some rights, and switches the feed.
pub fn commands(draw: &Draw, percent: u64) -> [Body; 5] {
    let caller = draw.login(1);
    let access = |change| Body::ChangeAccess(log::ChangeAccess { caller, wall_millis: 1, change: Some(change) });
    let limits = log::UpdateBucket {
        name: "ada".to_owned(),
        sets_quota: true,
        quota_bytes: draw.maybe(percent / 2, || 1),
        max_file_size: Some(log::SizeLimit { bytes: draw.maybe(percent, || draw.one_of([5, 50])) }),
        allowed_extensions: Some(log::Extensions { extensions: Vec::from_iter(draw.maybe(percent, || "txt".into())) }),
        ..Default::default()
    };
    let grant = log::ChangeGrant {
        path: "/ada".to_owned(),
        grantee: "bob".to_owned(),
        add: draw.one_of([0, 4, 12, 15, draw.one_of(0..32)]),
        remove: 31,
        ..Default::default()
    };
    let config = Some(BucketConfig { changes: Some(draw.chance(90)), ..Default::default() });
    [
        Body::ConfigureBucket(log::ConfigureBucket { caller, name: "ada".to_owned(), config, ..Default::default() }),
        access(Change::UpdateBucket(limits)),
        access(Change::Grant(grant)),
        Body::SetQuota(log::SetQuota { caller, user_id: 2, quota_bytes: draw.maybe(percent / 2, || 1) }),
        lease(draw, if draw.chance(percent) { Step::Begin } else { Step::End }, draw.span_millis()),
    ]
}

/// Takes a lease that has already expired. The next change in the bucket must end it.
pub fn expired_lease(draw: &Draw) -> Body {
    lease(draw, Step::Begin, 0)
}

fn lease(draw: &Draw, step: Step, lease_millis: u64) -> Body {
    let mount = Some(MountDescription { path: "/ada".to_owned(), exclusive: true, ..Default::default() });
    let change = change_mounts::Change::Register(RegisterRequest {
        mount_id: MOUNT_ID,
        step: step.into(),
        mount,
        ..Default::default()
    });
    Body::ChangeMounts(log::ChangeMounts { caller: draw.login(1), lease_millis, change: Some(change) })
}
