//! A mount never shows a lost file like its source, so that `rsync --remove-source-files` replaces it (P14).

use dbfs_tests::{Installation, Shape, until};
use mount::{AttributeChange, Errno, Time};

use crate::clients::connect;
use crate::mount::Mode;
use crate::mount::driver::{Driver, READ, block_on};
use crate::rebuild::backups::{create, destroy_and_restore};

const BYTES: usize = 100_000;
const MODES: [Mode; 4] = [Mode::Shared, Mode::NoDelegations, Mode::WriteBack, Mode::Exclusive];
const SOURCE_NANOS: i64 = 1_500_000_000_000_000_000;

fn set_source_time(mount: &Driver) {
    let change = AttributeChange { modified: Some(Time::At(SOURCE_NANOS)), ..AttributeChange::default() };
    mount.set_attributes("f", change).unwrap();
    mount.sync().unwrap();
}

fn is_shown_as_lost(mount: &Driver) -> bool {
    mount.stat("f").is_ok_and(|it| it.size == BYTES as u64 + 1 && it.modified == 0)
}

#[test]
fn cached_file_that_becomes_lost_differs_from_its_source_until_it_is_overwritten() {
    let mut installation = Installation::start(Shape::SMALLEST);
    let client = block_on(connect(&installation));
    let content = vec![7; BYTES];
    create(&installation);
    let mounts = MODES.map(|mode| {
        let path = format!("/admin/{mode:?}");
        installation.run(["mkdir", &path]).ok();
        let mount = Driver::attach(&client, path.parse().unwrap(), mode, |_| {}).unwrap();
        mount.write("f", &content).unwrap();
        set_source_time(&mount);
        assert_eq!(mount.list("").unwrap(), ["f"]);
        mount
    });
    destroy_and_restore(&mut installation, "alpha");
    let probe = installation.scratch().join("probe");
    std::fs::write(&probe, &content).unwrap();
    until("a write", || installation.try_run(["upload", probe.to_str().unwrap(), "/admin/probe"]));

    for (mount, mode) in mounts.into_iter().zip(MODES) {
        println!("{mode:?} mode");
        until("the loss to show", || is_shown_as_lost(&mount));
        assert_eq!(mount.read("f"), Err(Errno::IO));
        assert_eq!(mount.open("f", READ).and_then(|file| file.read_at(BYTES, 1)), Err(Errno::IO));

        set_source_time(&mount);
        assert!(is_shown_as_lost(&mount));
        mount.drop_caches();
        assert!(is_shown_as_lost(&mount));

        mount.write("f", &content).unwrap();
        mount.sync().unwrap();
        mount.drop_caches();
        let repaired = mount.stat("f").unwrap();
        assert!(repaired.size == BYTES as u64 && repaired.modified > SOURCE_NANOS, "{repaired:?}");
        assert_ne!(repaired.accessed, 0);
        assert!(mount.read("f").unwrap() == content);
        mount.unmount();
    }
}
