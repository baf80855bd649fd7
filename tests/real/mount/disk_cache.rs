//! Small files in the disk cache of a mount. `kernel/disk_cache.rs` tests its limits.

use client::Client;
use client::upload::{Source, UploadOptions};
use common::units::ByteCount;
use dbfs_tests::{Installation, Shape, until};

use super::driver::{Driver, block_on};
use super::{Mode, assert_same, random_bytes};
use crate::clients::connect;

/// The last file is stored in a cluster, and the others inline.
const SIZES: [usize; 6] = [16_000, 16_001, 16_002, 16_003, 16_004, 40_000];

struct DataSet {
    installation: Installation,
    client: Client,
    seed: u64,
}

impl DataSet {
    fn upload(&mut self) {
        self.seed += 1;
        for size in SIZES {
            let path = format!("/admin/d/{size}").parse().unwrap();
            let source = Source::bytes(random_bytes(size, self.seed));
            block_on(self.client.upload(source, &path, UploadOptions::default())).unwrap();
        }
    }

    fn mount(&self, mode: Mode) -> Driver {
        let mount = Driver::attach(&self.client, "/admin".parse().unwrap(), mode, |options| {
            options.cache_directory = self.installation.scratch().join("disk-cache");
            options.cache_bytes_max = ByteCount::mib(10);
        });
        mount.unwrap()
    }

    /// The bytes of all replies that can have content.
    fn reply_bytes(&self) -> f64 {
        let of_call = |name, call| self.installation.metric_with(name, "dbfs_reply_bytes_total", call);
        let supernodes = ["supernode-1", "supernode-2", "supernode-3"];
        supernodes.into_iter().map(|name| of_call(name, "Lookup\"") + of_call(name, "Resolve\"")).sum()
    }

    /// Reads all files, and returns the bytes of the replies meanwhile.
    fn run_epoch(&self, mount: &Driver) -> f64 {
        let before = self.reply_bytes();
        for size in SIZES {
            let path = format!("d/{size}");
            assert_same(&mount.read(&path).unwrap(), &random_bytes(size, self.seed), &path);
        }
        self.reply_bytes() - before
    }
}

#[test]
fn small_files_are_fetched_once_and_are_never_stale() {
    let installation = Installation::start(Shape { supernodes: 3, ..Shape::SMALLEST });
    let client = block_on(connect(&installation));
    let mut set = DataSet { installation, client, seed: 0 };
    for mode in [Mode::Exclusive, Mode::NoDelegations, Mode::Shared] {
        set.upload();
        let first = set.mount(mode);
        assert!(set.run_epoch(&first) > 80_000.0, "{mode:?}");
        first.unmount();

        let mount = set.mount(mode);
        let reply_bytes = set.run_epoch(&mount);
        assert!(reply_bytes < 16_000.0, "{mode:?}: {reply_bytes}");
        assert_eq!(mount.filesystem.statistics().cache.miss_bytes, 0, "{mode:?}");
        if mode == Mode::Shared {
            until("an epoch without requests", || set.run_epoch(&mount) == 0.0);
        } else {
            assert!(set.run_epoch(&mount) > 0.0, "{mode:?} must have its rights checked");
        }
        if mode != Mode::Exclusive {
            set.upload();
            set.run_epoch(&mount);
        }
        mount.unmount();
    }
}
