//! Applies random changes to one bucket through the client library, S3, REST and a mount. After each change, all
//! four must agree with a simple model (P13). A snapshot must agree with a clone of that model.
//!
//! Some changes meet a mount that has cached the bucket under a delegation, and may be paused, cut off or killed.

mod check;
mod holder;
mod in_place;
mod model;
pub(crate) mod s3;
mod snapshots;
mod steps;

use std::collections::BTreeMap;
use std::path::PathBuf;

use client::Client;
use common::path::RemotePath;
use common::random::Random;

use crate::gateway::web::Web;
use crate::mount::Mode;
use crate::mount::driver::block_on;
use crate::mount::holder::Holder;
use crate::old_reader::OldReader;
use crate::tenant::Tenant;
use model::Model;
use s3::S3;

const STEPS: usize = 140;
/// A mount needs one request per directory.
const STEPS_PER_MOUNT_LISTING: usize = 4;
const STEPS_PER_SNAPSHOT_STEP: usize = 9;
const STEPS_PER_IN_PLACE_STEP: usize = 3;
/// Each such step waits for a delegation, and perhaps for its revocation.
const STEPS_PER_HOLDER_STEP: usize = 17;
/// Snapshots stop the purging of the trash, so a bucket with a quota gets none before this step.
const FIRST_SNAPSHOT_WITH_QUOTA: usize = 95;
/// Has room for about three files that are not stored inline.
const QUOTA_BYTES: usize = 64 << 10;

struct Bucket {
    name: String,
    client: Client,
    s3: S3,
    rest: Web,
    /// Has the administrator's profile.
    home: PathBuf,
    /// The mode in which a mount makes its changes.
    mode: Mode,
    /// Is never exclusive.
    mount: Holder,
    old_reader: OldReader,
    random: Random,
    model: Model,
    snapshots: BTreeMap<String, Model>,
}

impl Bucket {
    /// The full form of a path below the bucket.
    fn path(&self, below: &str) -> RemotePath {
        format!("/{}/{below}", self.name).trim_end_matches('/').parse().unwrap()
    }
}

#[derive(Clone, Copy)]
struct Variant {
    mode: Mode,
    is_versioned: bool,
    quota: Option<usize>,
    steps_per_holder_step: usize,
}

const PLAIN: Variant =
    Variant { mode: Mode::Shared, is_versioned: false, quota: None, steps_per_holder_step: STEPS_PER_HOLDER_STEP };
const LIMITED: Variant = Variant { quota: Some(QUOTA_BYTES), ..PLAIN };

fn run(name: &str, variant: Variant) {
    let Variant { mode, is_versioned, quota, steps_per_holder_step } = variant;
    let tenant = Tenant::with_short_trust(&format!("user-{name}"));
    let installation = tenant.installation();
    let limit = quota.map(|bytes| format!(" --quota {bytes}")).unwrap_or_default();
    let versioning = if is_versioned { " --versioning on" } else { "" };
    installation.run(format!("bucket create {name}{limit}{versioning}").split(' ')).ok();
    let key = installation.run(["--json", "key", "create", "--path", &format!("/{name}")]).ok().json();
    let client = block_on(crate::clients::connect(installation));
    let lasting_mode = if mode == Mode::Exclusive { Mode::Shared } else { mode };
    let mut bucket = Bucket {
        name: name.to_owned(),
        home: installation.scratch().to_owned(),
        mode,
        mount: Holder::new(installation.scratch(), format!("/{name}").parse().unwrap(), lasting_mode, |_| {}),
        client,
        old_reader: OldReader::new(installation),
        s3: S3::new(&installation.s3_url(0), name, &key),
        rest: Web::new(&installation.gateway_url(1)).with_key(&key),
        random: Random::seeded(dbfs_tests::seed(1) + name.len() as u64),
        model: Model { is_versioned, quota, ..Model::default() },
        snapshots: BTreeMap::new(),
    };
    for step in 1_usize.. {
        if step > STEPS && bucket.mount.has_met_everything() {
            break;
        }
        let is_holder_step = step > STEPS || step.is_multiple_of(steps_per_holder_step);
        if is_holder_step {
            bucket.prepare_holder();
        }
        let before = bucket.model.keys.clone();
        if step.is_multiple_of(STEPS_PER_SNAPSHOT_STEP) && (quota.is_none() || step >= FIRST_SNAPSHOT_WITH_QUOTA) {
            bucket.snapshot_step(step / STEPS_PER_SNAPSHOT_STEP);
        } else if step % STEPS_PER_IN_PLACE_STEP == 1 {
            bucket.in_place_step(step / STEPS_PER_IN_PLACE_STEP);
        } else {
            bucket.step();
        }
        // The mount then forgets which versions it wrote, and so keeps them in the trash or the history.
        bucket.mount.drop_caches();
        bucket.record_restored_links();
        bucket.check(|key, versions| before.get(key) != Some(versions));
        if is_holder_step || step.is_multiple_of(STEPS_PER_MOUNT_LISTING) {
            bucket.check_mount_listing();
        }
    }
    bucket.check(|_, _| true);
    bucket.check_earlier_versions();
}

#[test]
fn interfaces_agree() {
    run("plain", PLAIN);
}

#[test]
fn interfaces_agree_with_write_back() {
    run("write-back", Variant { mode: Mode::WriteBack, ..PLAIN });
}

#[test]
fn interfaces_agree_with_a_quota_and_no_delegations() {
    run("limited", Variant { mode: Mode::NoDelegations, ..LIMITED });
}

#[test]
fn interfaces_agree_with_versioning_and_exclusive_mounts() {
    run("versioned", Variant { mode: Mode::Exclusive, is_versioned: true, ..PLAIN });
}

#[test]
fn interfaces_agree_with_versioning_and_a_quota() {
    run("versioned-limited", Variant { is_versioned: true, ..LIMITED });
}

/// The seed chooses the settings of the bucket.
fn run_with_a_holder_at_every_step(name: &str, mode: Mode) {
    let random = Random::seeded(dbfs_tests::seed(1));
    let is_versioned = random.below(2) == 0;
    let quota = (random.below(2) == 0).then_some(QUOTA_BYTES);
    run(name, Variant { mode, is_versioned, quota, steps_per_holder_step: 1 });
}

#[test]
#[ignore = "soak"]
fn interfaces_agree_with_a_holder_at_every_step() {
    run_with_a_holder_at_every_step("held", Mode::Shared);
}

#[test]
#[ignore = "soak"]
fn interfaces_agree_with_a_write_back_holder_at_every_step() {
    run_with_a_holder_at_every_step("held-write-back", Mode::WriteBack);
}
