//! A fixed log in which a group owns a bucket, a member fills a limited directory and leaves, and new users get a
//! default quota. Each of these needs several commands in order, which random logs rarely have.

use proto::buckets::v1::change_snapshot_request::Action as SnapshotAction;
use proto::buckets::v1::{BucketConfig, ChangeSnapshotRequest, Limit, SnapshotLock};
use proto::mounts::nanos;
use proto::mounts::v1::{self as wire, change::Action};
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body;
use proto::names_log::v1::{self as log, change_mounts};

use super::access::{GROUP, create_user};
use super::clusters::id_of;
use super::draw::Draw;
use super::mounts::directory_number;
use super::{ADMIN, Generator, Plan, sso};
use crate::replay::recording::{Event, Log};

const BOB: Option<log::Caller> = Some(log::Caller { user_id: 3, token_generation: 1, login_id: 1 });
const MOUNT_ID: u64 = 1;

pub fn run_project(level: u32) -> Log {
    let mut generator = Generator::new(Plan { seed: 0, first_level: level, last_level: level, commands: 0 });
    generator.run();
    for body in create_owners(&generator.draw) {
        generator.accept(body);
    }
    generator.accept(put(&generator.draw, "/team/p/file", 60));
    generator.accept(put(&generator.draw, "/team/outside", 41));
    generator.accept(limit_project(200));
    // The snapshot saves the first quota.
    generator.accept(snapshot(&generator.draw));
    generator.accept(limit_project(100));
    generator.accept(Body::OpenUpload(upload(&generator.draw, "/team/p/open", 10)));
    let excess = log::Command { body: Some(put(&generator.draw, "/team/p/excess", 41)), ..Default::default() };
    assert_eq!(generator.propose(&excess).refusal.unwrap().code, "E_QUOTA");
    generator.record(&Event::Checkpoint(()));

    generator.accept(lease(wire::Step::Begin));
    generator.accept(acknowledged_move(&generator.draw));
    assert_eq!(generator.draw.rows::<u64>("SELECT 1 FROM live WHERE path = '/team/p/outside'", []), [1]);
    generator.accept(lease(wire::Step::End));

    let hand_over = Change::HandOverUser(log::HandOverUser { name: "bob".to_owned(), heir: "ada".to_owned() });
    generator.accept(change_access(&generator.draw, hand_over));
    generator.record(&Event::Checkpoint(()));
    Log { name: "projects".to_owned(), ..generator.into_log() }
}

fn create_owners(draw: &Draw) -> Vec<Body> {
    let owner = format!("group:{GROUP}");
    let members = log::ChangeMembers { group: GROUP.to_owned(), add: vec!["bob".to_owned()], remove: Vec::new() };
    let bucket = log::ConfigureBucket {
        caller: ADMIN,
        name: "team".to_owned(),
        config: Some(BucketConfig { owner: Some(owner.clone()), ..Default::default() }),
        create: true,
        ..Default::default()
    };
    let store = log::CreateStore {
        name: "store".to_owned(),
        owner,
        store_id: 1,
        cluster_id: id_of("alpha"),
        shards: 1,
        replicas: 1,
        quota_bytes: None,
    };
    vec![
        change_access(draw, Change::UserDefaults(log::UserDefaults { quota_bytes: Some(1000) })),
        create_user(draw, "cho"),
        Body::SsoLogin(sso::login_of("eve", 1, &[])),
        change_access(draw, Change::CreateGroup(GROUP.to_owned())),
        change_access(draw, Change::Members(members)),
        Body::ConfigureBucket(bucket),
        change_access(draw, Change::CreateStore(store)),
    ]
}

fn change_access(draw: &Draw, change: Change) -> Body {
    Body::ChangeAccess(log::ChangeAccess { caller: ADMIN, wall_millis: draw.wall_millis(), change: Some(change) })
}

fn limit_project(bytes: u64) -> Body {
    Body::SetPathQuota(log::SetPathQuota {
        caller: ADMIN,
        path: "/team/p".to_owned(),
        bytes: Some(Limit { max: Some(bytes) }),
        files: Some(Limit { max: Some(5) }),
    })
}

fn snapshot(draw: &Draw) -> Body {
    let action = Some(SnapshotAction::Create(SnapshotLock::default()));
    let request = Some(ChangeSnapshotRequest { bucket: "team".to_owned(), name: "s1".to_owned(), action });
    let wall_millis = draw.wall_millis();
    Body::ChangeSnapshot(log::ChangeSnapshot { caller: ADMIN, wall_millis, trash_keep_millis: 10_000, request })
}

/// The path is also the idempotency key, so it may have at most 16 bytes.
fn upload(draw: &Draw, path: &str, size_bytes: usize) -> log::OpenUpload {
    log::OpenUpload {
        caller: BOB,
        idempotency_key: format!("{path:16}").into(),
        key_born_millis: draw.now,
        path: path.to_owned(),
        size_hint: Some(size_bytes as u64),
        cluster_id: id_of("alpha"),
        open_per_user_max: 100,
        command_digest: vec![1; 32].into(),
        ..Default::default()
    }
}

fn put(draw: &Draw, path: &str, size_bytes: usize) -> Body {
    Body::PutFile(log::PutFile {
        upload: Some(log::OpenUpload { cluster_id: Default::default(), ..upload(draw, path, size_bytes) }),
        content: vec![7; size_bytes].into(),
        digest: vec![1; 32].into(),
        modified_wall_millis: draw.wall_millis(),
        trash_keep_millis: 10_000,
        copies: 3,
        inline_bytes_max: 1 << 20,
    })
}

fn lease(step: wire::Step) -> Body {
    let mount = Some(wire::MountDescription {
        path: "/team".to_owned(),
        exclusive: true,
        quota_refusal: "cannot add 1 file".to_owned(),
        ..Default::default()
    });
    let request = wire::RegisterRequest { mount_id: MOUNT_ID, step: step.into(), mount, ..Default::default() };
    let change = Some(change_mounts::Change::Register(request));
    Body::ChangeMounts(log::ChangeMounts { caller: ADMIN, lease_millis: 8000, change })
}

/// Moves a file into the project, although it does not fit.
fn acknowledged_move(draw: &Draw) -> Body {
    let [from, to] = ["/team", "/team/p"].map(|parent| {
        directory_number(draw, parent).map(|directory| wire::Place { directory, name: "outside".to_owned() })
    });
    let action = Some(Action::Rename(wire::Rename { from, to, is_acknowledged: true, ..Default::default() }));
    let changes = vec![wire::Change { time_nanos: nanos(draw.wall_millis()), action, lock_epoch: 0 }];
    Body::ChangeFiles(log::ChangeFiles {
        caller: ADMIN,
        request: Some(wire::ChangeFilesRequest { mount_id: MOUNT_ID, exclusive: true, changes, in_place: false }),
        wall_millis: draw.wall_millis(),
        ..Default::default()
    })
}
