//! Two shared mounts of one directory: close-to-open, conflicts and locks.

use std::time::Duration;

use common::units::ByteCount;
use mount::{Errno, LockKind, NodeId};

use super::driver::{APPEND, Driver, READ, REPLACE, UPDATE, block_on};
use super::{Mode, SIZES, User, assert_same, random_bytes};

/// The mounts trust their caches for the whole test, so that only `open` and locks can refresh them.
pub(super) fn two_mounts(user: &User) -> [Driver; 2] {
    ["one", "other"].map(|host| {
        user.mount_with(Mode::Shared, |it| {
            it.host = host.to_owned();
            it.cache_ttl = Duration::from_secs(3600);
            // A write is then streamed from 16 MiB.
            it.memory_bytes_max = ByteCount::mib(64);
        })
    })
}

#[test]
fn open_sees_what_another_mount_has_closed() {
    let user = User::new("close-to-open");
    let [one, other] = two_mounts(&user);
    assert_eq!(other.read("f"), Err(Errno::NOENT));
    for (seed, size) in (0..).zip(SIZES.into_iter().chain([100, 100])) {
        let content = random_bytes(size, seed);
        one.write("f", &content).unwrap();
        assert_same(&other.read("f").unwrap(), &content, "f");
    }
    one.write("new", b"1").unwrap();
    one.rename("new", "f").unwrap();
    for (mount, line) in [(&other, b"2"), (&one, b"3"), (&other, b"4")] {
        let log = mount.open("f", APPEND).unwrap();
        log.append(line).unwrap();
        log.close().unwrap();
    }
    let file = one.open("f", UPDATE).unwrap();
    file.write_at(0, b"x").unwrap();
    assert_eq!(other.read("f").unwrap(), b"1234");
    file.fsync().unwrap();
    assert_eq!(other.read("f").unwrap(), b"x234");
    file.close().unwrap();
    one.remove("f").unwrap();
    assert_eq!(other.read("f"), Err(Errno::NOENT));
    assert_eq!(user.paths(), [""; 0]);
}

#[test]
fn open_reader_keeps_its_version_while_the_file_is_replaced() {
    let user = User::new("reader");
    let [one, other] = two_mounts(&user);
    for size in SIZES {
        let (old, new) = (random_bytes(size, 1), random_bytes(size, 2));
        user.upload("f", &old);
        let reader = one.open("f", READ).unwrap();
        assert_eq!(reader.read_at(0, 10).unwrap(), old[..10]);
        other.write("f", &new).unwrap();
        assert_same(&one.read("f").unwrap(), &new, "the new version");
        assert_same(&reader.read_all().unwrap(), &old, "the replaced version");
        other.remove("f").unwrap();
        assert_same(&reader.read_all().unwrap(), &old, "the deleted version");
    }
}

#[test]
fn second_writer_gets_estale_and_a_conflict_copy() {
    let user = User::new("conflict");
    let [one, other] = two_mounts(&user);
    // The last size is long enough to be sent before the file is closed.
    for size in SIZES.into_iter().chain([17 << 20]) {
        let (name, content) = (format!("{size}.bin"), random_bytes(size, 1));
        user.upload(&name, b"original");
        let (late, before) = (one.open(&name, REPLACE).unwrap(), one.filesystem.statistics().uploaded_bytes);
        late.write_at(0, &content).unwrap();
        if size > 16 << 20 {
            dbfs_tests::until("a chunk to be sent", || one.filesystem.statistics().uploaded_bytes > before);
        }
        other.write(&name, b"first").unwrap();
        assert_eq!(late.close(), Err(Errno::STALE));
        assert_eq!(one.read(&name).unwrap(), b"first");
        let copies: Vec<_> =
            user.paths().into_iter().filter(|it| it.starts_with(&format!("{size}.conflict-one-"))).collect();
        assert!(copies.len() == 1 && copies[0].ends_with(".bin"), "{copies:?}");
        user.assert_stored(&copies[0], &content);
    }
    assert_eq!(one.filesystem.statistics().conflicts, 4);

    // The copy of a partly changed file has the rest of the version that was opened.
    let mut content = random_bytes(SIZES[2], 2);
    user.upload("d/edited", &content);
    let late = one.open("d/edited", UPDATE).unwrap();
    late.write_at(5, b"edit").unwrap();
    content[5..9].copy_from_slice(b"edit");
    other.remove("d/edited").unwrap();
    assert_eq!(late.close(), Err(Errno::STALE));
    let [copy] = other.list("d").unwrap().try_into().unwrap();
    user.assert_stored(&format!("d/{copy}"), &content);
    one.unmount();
}

#[test]
fn equal_appends_to_a_recent_version_are_both_stored() {
    let user = User::new("appends");
    let [one, other] = two_mounts(&user);
    for size in SIZES {
        let name = size.to_string();
        let mut content = random_bytes(size, 1);
        one.write(&name, &content).unwrap();
        let files = [&one, &other].map(|mount| mount.open(&name, APPEND).unwrap());
        files.iter().for_each(|file| file.append(b"line").unwrap());
        assert_eq!(files.map(|file| file.close()), [Ok(()); 2]);
        content.extend(b"lineline");
        user.assert_stored(&name, &content);
    }
    other.unmount();
}

/// The kernel repeats an `open` only once after `ESTALE`, so a second refusal would reach the program.
#[test]
fn repeated_open_succeeds_after_the_cached_file_has_changed_its_name() {
    let user = User::new("repeated-open");
    let [one, other] = two_mounts(&user);
    let lookup = |name| block_on(one.filesystem.lookup(NodeId::ROOT, name)).unwrap().unwrap().id;
    let open = |id| block_on(one.filesystem.open(id, APPEND)).map(drop).map_err(|error| error.errno);
    let open_twice = |name, cached| {
        let first = open(cached);
        let current = lookup(name);
        other.write(name, b"changed again").unwrap();
        [first, open(current)]
    };

    let late = one.create("conflict", UPDATE).unwrap();
    let cached = lookup("conflict");
    late.write_at(0, b"late").unwrap();
    other.write("conflict", b"first").unwrap();
    assert_eq!(late.close(), Err(Errno::STALE));
    let after_conflict = open_twice("conflict", cached);

    other.write("log", b"old").unwrap();
    let cached = lookup("log");
    other.rename("log", "log.1").unwrap();
    other.write("log", b"new").unwrap();
    assert_ne!(lookup("log.1"), cached, "the kernel would take both names for one file");
    let after_move = open_twice("log", cached);

    assert_eq!([after_conflict, after_move], [[Err(Errno::STALE), Ok(())]; 2]);
}

#[test]
fn programs_that_have_lost_a_lock_fail_until_they_open_the_file_again() {
    let user = User::new("lost-lock");
    let [one, other] = two_mounts(&user);
    user.upload("db", b"....");
    let loser = one.open("db", UPDATE).unwrap();
    loser.lock(LockKind::Write).and(loser.write_at(0, b"a")).unwrap();
    block_on(user.client.mounts().break_lease(one.filesystem.id())).unwrap();
    let winner = other.open("db", UPDATE).unwrap();
    winner.lock(LockKind::Write).and(winner.write_at(3, b"b")).and(winner.close()).unwrap();

    assert_eq!(loser.fsync(), Err(Errno::STALE));
    assert_eq!(one.write("db-journal", b"old pages"), Err(Errno::IO));
    assert_eq!(one.link("db", "db-journal"), Err(Errno::IO));
    loser.lock(LockKind::Read).and(loser.lock(LockKind::Unlock)).unwrap();
    one.write("db-journal", b"of a new holder").and(one.remove("db-journal")).unwrap();
    let later = [loser.lock(LockKind::Write), loser.write_at(1, b"a"), loser.read_all().map(drop), loser.fsync()];
    assert_eq!(later, [Err(Errno::IO); 4]);
    assert_eq!(one.read("db").unwrap(), b"...b");
    let [_, copy] = user.paths().try_into().unwrap();
    assert_eq!(one.read(&copy).unwrap()[0], b'a');
}

#[test]
fn locks_exclude_other_mounts_and_pass_on_the_data() {
    let user = User::new("locks");
    let mounts = two_mounts(&user);
    user.upload("f", &[0]);
    let [one, other] = mounts.each_ref().map(|mount| mount.open("f", UPDATE).unwrap());
    one.lock(LockKind::Read).unwrap();
    other.lock(LockKind::Read).unwrap();
    assert_eq!(one.lock(LockKind::Write), Err(Errno::AGAIN));
    assert_eq!(one.test_lock(LockKind::Write), Ok(Some(LockKind::Read)));
    other.lock(LockKind::Unlock).unwrap();
    one.lock(LockKind::Write).unwrap();
    assert_eq!(other.lock(LockKind::Read), Err(Errno::AGAIN));
    assert_eq!(mounts[0].open("f", READ).unwrap().lock(LockKind::Read), Err(Errno::AGAIN));
    one.write_at(0, &[100]).unwrap();
    one.close().unwrap();
    other.lock(LockKind::Write).unwrap();
    assert_eq!(other.read_all().unwrap(), [100]);
    other.close().unwrap();
    assert_eq!(user.paths(), ["f"]);
}
