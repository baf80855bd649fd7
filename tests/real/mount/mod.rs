//! The mount. Most tests call its file system through `driver.rs`, and need neither root nor FUSE. Those in `kernel/`
//! run real programs in a real mount.

pub(crate) mod delegations;
pub(crate) mod driver;
pub(crate) mod holder;
pub(crate) mod kernel;
mod machine;

mod accepted_writes;
mod appends;
mod attributes;
mod disk_cache;
mod failover;
mod growth;
mod history;
mod incomplete;
mod kept_locks;
mod large_files;
mod leases;
mod links;
mod lost_locks;
mod merges;
mod model;
mod names;
mod quotas;
mod read_ahead;
mod read_locks;
mod refusals;
mod rescues;
mod shares;
mod sharing;
mod snapshots;
mod space;
mod stale_names;
mod times;
mod two_mounts;

use client::Client;
use client::names::{Entry, ListOptions};
use client::upload::{Source, UploadOptions};
use common::path::RemotePath;
use common::random::Random;
use common::units::ByteCount;
use mount::Options;

use crate::clients::connect_with_profile;
use crate::interfaces::s3::S3;
use crate::tenant::Tenant;
use driver::{Driver, block_on};
use holder::Holder;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    Shared,
    NoDelegations,
    WriteBack,
    Exclusive,
}

impl Mode {
    pub(crate) const fn has_queue(self) -> bool {
        matches!(self, Self::WriteBack | Self::Exclusive)
    }

    pub(crate) const fn has_delegations(self) -> bool {
        matches!(self, Self::Shared | Self::WriteBack)
    }
}

const MODES: [Mode; 3] = [Mode::Shared, Mode::WriteBack, Mode::Exclusive];

/// Sizes of a file that is stored inline, in one request, and in chunks.
const SIZES: [usize; 3] = [100, 40_000, 1_200_000];

fn random_bytes(length: usize, seed: u64) -> Vec<u8> {
    let mut bytes = vec![0; length];
    Random::seeded(seed).fill(&mut bytes);
    bytes
}

/// With these limits, only the servers have a part of a file of 10 MiB.
fn limit_space(options: &mut Options) {
    options.memory_bytes_max = ByteCount::mib(2);
    options.staging_bytes_max = ByteCount::mib(4);
}

/// A tenant, with a client that shows what the servers have. Paths are relative to the tenant's bucket.
struct User {
    name: String,
    client: Client,
    tenant: Tenant,
}

impl User {
    fn new(name: &str) -> Self {
        Self::of(name, Tenant::new)
    }

    fn with_short_trust(name: &str) -> Self {
        Self::of(name, Tenant::with_short_trust)
    }

    fn of(name: &str, add_tenant: fn(&str) -> Tenant) -> Self {
        let name = format!("mount-{name}");
        let tenant = add_tenant(&name);
        Self { name, client: block_on(connect_with_profile(tenant.scratch())), tenant }
    }

    fn in_each_mode(name: &str, test: impl Fn(&Self, Mode)) {
        Self::in_modes(&MODES, name, test);
    }

    /// Runs `test` once per mode, each time as a new user.
    fn in_modes(modes: &[Mode], name: &str, test: impl Fn(&Self, Mode)) {
        let users = Vec::from_iter(modes.iter().map(|mode| Self::new(&format!("{name}-{mode:?}").to_lowercase())));
        for (user, mode) in users.iter().zip(modes) {
            println!("{mode:?} mode");
            test(user, *mode);
        }
    }

    fn path(&self, below: &str) -> RemotePath {
        format!("/{}/{below}", self.name).trim_end_matches('/').parse().unwrap()
    }

    fn mount(&self, mode: Mode) -> Driver {
        self.mount_with(mode, |_| {})
    }

    fn mount_with(&self, mode: Mode, configure: impl FnOnce(&mut Options)) -> Driver {
        Driver::attach(&self.client, self.path(""), mode, configure).unwrap()
    }

    fn holder(&self, mode: Mode, configure: fn(&mut Options)) -> Holder {
        Holder::new(self.tenant.scratch(), self.path(""), mode, configure)
    }

    fn s3(&self) -> S3 {
        let key = self.tenant.run(["--json", "key", "create"]).ok().json();
        S3::new(&self.tenant.installation().s3_url(0), &self.name, &key)
    }

    /// Changes the bucket as the administrator.
    fn set_bucket(&self, flags: &str) {
        self.tenant.installation().run(format!("bucket set {} {flags}", self.name).split(' ')).ok();
    }

    fn try_upload(&self, path: &str, content: &[u8]) -> Result<(), client::Error> {
        let source = Source::bytes(content.to_vec());
        block_on(self.client.upload(source, &self.path(path), UploadOptions::default())).map(drop)
    }

    fn upload(&self, path: &str, content: &[u8]) {
        self.try_upload(path, content).unwrap();
    }

    fn stat(&self, path: &str) -> Entry {
        block_on(self.client.stat(&self.path(path))).unwrap()
    }

    /// Downloads the file, which also verifies its digest.
    #[track_caller]
    fn assert_stored(&self, path: &str, expected: &[u8]) {
        let (local, path) = (self.tenant.scratch().join("download"), self.path(path));
        block_on(self.client.download(&path, client::download::Sink::file(&local), Default::default())).unwrap();
        assert_same(&std::fs::read(&local).unwrap(), expected, path.as_str());
        std::fs::remove_file(local).unwrap();
    }

    /// The paths of all files and directories, in order.
    fn paths(&self) -> Vec<String> {
        let options = ListOptions { recursive: true, directories: true, ..ListOptions::default() };
        let entries = block_on(self.client.list(&self.path(""), options).all()).unwrap();
        let mut paths: Vec<_> = entries.iter().map(|it| it.path.as_str()[self.name.len() + 2..].to_owned()).collect();
        paths.sort();
        paths
    }
}

/// Compares two contents without printing them.
#[track_caller]
fn assert_same(found: &[u8], expected: &[u8], name: &str) {
    assert_eq!(found.len(), expected.len(), "the length of {name}");
    assert!(found == expected, "{name} differs at {:?}", found.iter().zip(expected).position(|(a, b)| a != b));
}
