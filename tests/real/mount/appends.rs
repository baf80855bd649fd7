//! Each append lands once, whole and in its writer's order, whatever other clients do to the file.

use common::units::ByteCount;
use dbfs_tests::{Installation, Shape};
use mount::{AttributeChange, Errno};

use super::driver::{APPEND, Driver, READ, UPDATE, block_on};
use super::sharing::two_mounts;
use super::{Mode, SIZES, User, assert_same, random_bytes};

/// The lengths of each writer's records, with an `fsync` after each group. The third group is too long to be inline.
const GROUPS: [&[usize]; 5] = [&[2], &[30, 5000], &[128 << 10, 100_000, 128 << 10, 100_000], &[7], &[900, 2]];

/// Makes all mounts append to `log` at the same time, with two programs on the first one.
fn check_contention(mounts: &[Driver; 4]) {
    let record = |writer: usize, length| vec![writer as u8; length];
    mounts[0].write("log", b"").unwrap();
    std::thread::scope(|scope| {
        for (writer, mount) in mounts.iter().chain(&mounts[..1]).enumerate() {
            let log = mount.open("log", APPEND).unwrap();
            scope.spawn(move || {
                for group in GROUPS {
                    group.iter().for_each(|length| log.append(&record(writer, *length)).unwrap());
                    log.fsync().unwrap();
                }
                log.close().unwrap();
            });
        }
    });
    let content = mounts[1].read("log").unwrap();
    let mut lengths = [(); 5].map(|()| GROUPS.concat().into_iter());
    let mut rest = &*content;
    while let Some(writer) = rest.first().map(|it| usize::from(*it)) {
        let expected = record(writer, lengths[writer].next().expect("a record is repeated"));
        rest = rest.strip_prefix(&*expected).expect("a record is torn");
    }
    assert_eq!(lengths.map(Iterator::count), [0; 5], "records are missing");
    assert_eq!(mounts[2].list("").unwrap(), ["log"]);
}

#[test]
fn records_of_four_mounts_land_once_and_in_order() {
    let user = User::new("contended-log");
    let mounts = [Mode::Shared; 4].map(|mode| user.mount(mode));
    check_contention(&mounts);
    let sent = mounts[3].filesystem.statistics();
    assert_eq!((sent.patches, sent.uploaded_bytes), (5, sent.written_bytes));
}

#[test]
fn appends_and_merges_work_where_patches_are_refused() {
    let no_patches = [("DBFS__SUPERNODE__LIMITS__PATCH_TOTAL_BYTES_MAX", "0")];
    let installation = Installation::start_with(Shape::ONE_CLUSTER, &no_patches);
    let client = block_on(crate::clients::connect(&installation));
    let mounts =
        [Mode::Shared; 4].map(|mode| Driver::attach(&client, "/admin".parse().unwrap(), mode, |_| {}).unwrap());
    check_contention(&mounts);
    super::merges::check_stripes(&mounts[..3], 3000, false);
    let sent = mounts[0].filesystem.statistics();
    assert!(sent.patches == 0 && sent.refused_patches > 0, "{sent:?}");
}

#[test]
fn bulk_append_beyond_the_staging_space_follows_the_appends_of_others() {
    let user = User::new("bulk-append");
    let other = user.mount(Mode::Shared);
    let one = user.mount_with(Mode::Shared, |it| {
        it.memory_bytes_max = ByteCount::mib(1);
        it.staging_bytes_max = ByteCount::mib(2);
    });
    let bulk = random_bytes(7 << 20, 1);
    let log = one.create("log", APPEND).unwrap();
    other.write("log", b"first").unwrap();
    log.append(&bulk).unwrap();
    log.close().unwrap();
    user.assert_stored("log", &[b"first", &*bulk].concat());
    assert_eq!(user.paths(), ["log"]);
}

#[test]
fn local_programs_see_records_at_their_final_offsets() {
    let user = User::new("placed-records");
    let [one, other] = two_mounts(&user);
    let own = one.create("log", APPEND).unwrap();
    let foreign = other.open("log", APPEND).unwrap();
    let overtake = |pending: &[u8], stored: &[u8]| {
        own.append(pending).unwrap();
        foreign.append(stored).unwrap();
        foreign.fsync().unwrap();
    };
    overtake(b"a", b"1");
    let reader = one.open("log", READ).unwrap();
    assert_eq!(reader.stat().unwrap().size, 2, "the file has two nodes");
    overtake(b"b", b"2");
    assert_eq!(reader.read_all().unwrap(), b"12ab");

    let editor = one.open("log", UPDATE).unwrap();
    overtake(b"c", b"3");
    editor.write_at(0, b"X").unwrap();
    overtake(b"d", b"4");
    assert_eq!([editor.close(), own.close()], [Ok(()); 2]);
    user.assert_stored("log", b"X2ab3c4d");
}

#[test]
fn appender_survives_rotation_and_loses_nothing_to_a_deletion() {
    let user = User::new("rotation");
    let [one, other] = two_mounts(&user);
    other.make_directory("old").unwrap();
    other.write("log", &random_bytes(SIZES[1], 1)).unwrap();
    let log = one.open("log", APPEND).unwrap();
    let append_during = |line: &[u8], change: &dyn Fn()| {
        log.append(line).unwrap();
        change();
        log.fsync()
    };
    let truncation = AttributeChange { size: Some(0), ..AttributeChange::default() };
    append_during(b"1", &|| _ = other.set_attributes("log", truncation).unwrap()).unwrap();
    user.assert_stored("log", b"1");
    append_during(b"2", &|| other.write("log", b"new").unwrap()).unwrap();

    let follower = user.mount_with(Mode::Shared, |it| it.cache_ttl = std::time::Duration::ZERO);
    let tail = follower.open("log", READ).unwrap();
    append_during(b"3", &|| other.rename("log", "old/log").and(other.write("log", b"next")).unwrap()).unwrap();
    assert_eq!((tail.stat().unwrap().size, tail.read_all().unwrap()), (5, b"new23".to_vec()));
    assert_eq!(user.paths(), ["log", "old", "old/log"]);
    user.assert_stored("log", b"next");

    assert_eq!(append_during(b"4", &|| other.remove("old/log").unwrap()), Err(Errno::STALE));
    assert_eq!(append_during(b"5", &|| {}), Err(Errno::STALE), "the record is only in the copy");
    user.assert_stored(user.paths().iter().find(|it| it.contains(".conflict-")).unwrap(), b"new2345");
}

#[test]
fn records_outlast_the_permanent_deletion_of_their_file() {
    let user = User::new("purged-log");
    let mount = user.mount(Mode::Shared);
    user.upload("log", &random_bytes(SIZES[1], 1));
    let log = mount.open("log", APPEND).unwrap();
    log.append(b"stored").and(log.fsync()).unwrap();
    user.tenant.run(["rm", "--permanent", "--yes", user.path("log").as_str()]).ok();
    log.append(b"late").unwrap();
    assert_eq!(log.close(), Err(Errno::STALE));
    let [copy] = user.paths().try_into().unwrap();
    assert!(mount.read(&copy).unwrap().ends_with(b"late"));
    mount.unmount();
}

#[test]
fn fsync_after_a_partial_refusal_repeats_no_record() {
    let user = User::new("partial-append");
    let mount = user.mount(Mode::Shared);
    let content = random_bytes(1_000_000, 1);
    let log = mount.create("log", APPEND).unwrap();
    content.chunks(100_000).for_each(|record| log.append(record).unwrap());
    user.set_bucket("--max-file-size 500000");
    assert_eq!(log.fsync(), Err(Errno::FBIG));
    user.assert_stored("log", &content[..300_000]);
    assert_same(&log.read_all().unwrap(), &content, "the open file");
    user.set_bucket("--max-file-size 1GiB");
    log.fsync().unwrap();
    user.assert_stored("log", &content);
}

/// The servers check the login first, so its refusal says nothing about an earlier attempt with the same key.
#[test]
fn record_with_an_unknown_outcome_is_rescued_and_not_sent_again() {
    let user = User::new("append-in-doubt");
    let mount = user.mount(Mode::Shared);
    let log = mount.create("log", APPEND).unwrap();
    log.append(b"record").unwrap();
    user.tenant.installation().run(["user", "disable", &user.name]).ok();
    assert_eq!([log.fsync(), log.fsync(), log.close()], [Err(Errno::ACCESS), Ok(()), Ok(())]);
    assert_eq!(mount.unmount_and_read_unsaved(), [("log".to_owned(), b"record".to_vec())]);
}
