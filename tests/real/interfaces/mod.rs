//! Applies random changes to one bucket through the client library, S3, REST and a mount. After each change, all
//! four must agree with a simple model (P13). A snapshot must agree with a clone of that model.

mod check;
mod in_place;
mod model;
pub(crate) mod s3;
mod snapshots;
mod steps;

use std::collections::BTreeMap;

use client::Client;
use common::path::RemotePath;
use common::random::Random;

use crate::gateway::web::Web;
use crate::mount::Mode;
use crate::mount::driver::{Driver, block_on};
use crate::old_reader::OldReader;
use crate::tenant::Tenant;
use model::Model;
use s3::S3;

const STEPS: usize = 140;
/// A mount needs one request per directory.
const STEPS_PER_MOUNT_LISTING: usize = 4;
const STEPS_PER_SNAPSHOT_STEP: usize = 9;
const STEPS_PER_IN_PLACE_STEP: usize = 3;
/// Snapshots stop the purging of the trash, so a bucket with a quota gets none before this step.
const FIRST_SNAPSHOT_WITH_QUOTA: usize = 95;
/// Has room for about three files that are not stored inline.
const QUOTA_BYTES: usize = 64 << 10;

struct Bucket {
    name: String,
    client: Client,
    s3: S3,
    rest: Web,
    mount: Driver,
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

fn run(name: &str, is_versioned: bool, quota: Option<usize>) {
    let tenant = Tenant::new(&format!("user-{name}"));
    let installation = tenant.installation();
    let limit = quota.map(|bytes| format!(" --quota {bytes}")).unwrap_or_default();
    let versioning = if is_versioned { " --versioning on" } else { "" };
    installation.run(format!("bucket create {name}{limit}{versioning}").split(' ')).ok();
    let key = installation.run(["--json", "key", "create", "--path", &format!("/{name}")]).ok().json();
    let client = block_on(crate::clients::connect(installation));
    let mut bucket = Bucket {
        name: name.to_owned(),
        mount: Driver::attach(&client, format!("/{name}").parse().unwrap(), Mode::Shared, |_| {}).unwrap(),
        client,
        old_reader: OldReader::new(installation),
        s3: S3::new(&installation.s3_url(0), name, &key),
        rest: Web::new(&installation.gateway_url(1)).with_key(&key),
        random: Random::seeded(dbfs_tests::seed(1) + name.len() as u64),
        model: Model { is_versioned, quota, ..Model::default() },
        snapshots: BTreeMap::new(),
    };
    for step in 1..=STEPS {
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
        bucket.check(|key, versions| before.get(key) != Some(versions));
        if step.is_multiple_of(STEPS_PER_MOUNT_LISTING) {
            bucket.check_mount_listing();
        }
    }
    bucket.check(|_, _| true);
    bucket.check_earlier_versions();
}

#[test]
fn interfaces_agree() {
    run("plain", false, None);
}

#[test]
fn interfaces_agree_with_a_quota() {
    run("limited", false, Some(QUOTA_BYTES));
}

#[test]
fn interfaces_agree_with_versioning() {
    run("versioned", true, None);
}

#[test]
fn interfaces_agree_with_versioning_and_a_quota() {
    run("versioned-limited", true, Some(QUOTA_BYTES));
}
