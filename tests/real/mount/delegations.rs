//! Other clients notice a delegation only as a wait (P2), and its loss destroys nobody's data (P7, P15).

use client::names::DeleteOptions;
use dbfs_tests::until;
use mount::{Errno, LockKind};

use super::driver::{Driver, READ, REPLACE, UPDATE, block_on};
use super::{Mode, SIZES, User, random_bytes};

pub(super) const DELEGATING: [Mode; 2] = [Mode::Shared, Mode::WriteBack];

/// Works in `directory` until the mount holds back new files there, and removes the traces.
pub(super) fn occupy(mount: &Driver, directory: &str) {
    let path = format!("{directory}/scratch");
    until("a delegation", || {
        for _ in 0..3 {
            mount.write(&path, b"x").unwrap();
            mount.remove(&path).unwrap();
        }
        mount.list(directory).unwrap();
        mount.knows_absent_names(directory)
    });
    mount.sync().unwrap();
}

pub(crate) fn occupy_new(mount: &Driver, directory: &str) {
    mount.make_directory(directory).unwrap();
    occupy(mount, directory);
}

#[test]
fn open_new_file_is_visible_as_empty_and_keeps_its_writes() {
    User::in_modes(&DELEGATING, "deferred", |user, mode| {
        let holder = user.mount(mode);
        let other = user.mount(Mode::NoDelegations);
        for size in SIZES {
            occupy_new(&holder, &size.to_string());
            let path = format!("{size}/new");
            let content = random_bytes(size, 1);
            let file = holder.create(&path, REPLACE).unwrap();
            file.write_at(0, &content).unwrap();
            assert_eq!(other.read(&path), Ok(Vec::new()));
            // A shared mount may have stored the empty file before that read, which then recalls nothing.
            assert_eq!(other.list(&size.to_string()).unwrap().len(), 1);
            file.close().unwrap();
            user.assert_stored(&path, &content);
        }
        assert!(holder.filesystem.statistics().recalls > 0);
        holder.unmount();
    });
}

#[test]
fn open_new_file_can_be_renamed_locked_and_removed_and_fills_its_directory() {
    User::in_modes(&DELEGATING, "deferred-names", |user, mode| {
        let holder = user.mount(mode);
        occupy_new(&holder, "d");
        holder.make_directory("d/full").unwrap();
        let create = |path| holder.create(path, REPLACE).inspect(|it| it.write_at(0, b"data").unwrap()).unwrap();
        let mut files = vec![create("d/full/f")];
        assert_eq!(holder.remove("d/full"), Err(Errno::NOTEMPTY));
        files.push(create("d/moved"));
        holder.rename("d/moved", "outside").unwrap();
        files.push(create("d/removed"));
        holder.remove("d/removed").unwrap();
        files.push(create("d/locked"));
        files[3].lock(LockKind::Write).unwrap();
        files.into_iter().for_each(|file| file.close().unwrap());
        assert_eq!(user.paths(), ["d", "d/full", "d/full/f", "d/locked", "outside"]);
        user.assert_stored("outside", b"data");
        holder.unmount();
    });
}

#[test]
fn open_new_file_keeps_its_name_from_other_new_entries() {
    User::in_modes(&DELEGATING, "deferred-taken", |user, mode| {
        user.upload("outside", b"other");
        let holder = user.mount(mode);
        occupy_new(&holder, "d");
        for path in ["d/directory", "d/symlink", "d/link"] {
            let file = holder.create(path, REPLACE).unwrap();
            file.write_at(0, b"data").unwrap();
            let outcome = match path {
                "d/directory" => holder.make_directory(path),
                "d/symlink" => holder.symlink(b"target", path),
                _ => holder.link("outside", path),
            };
            assert_eq!(outcome, Err(Errno::EXIST), "{path}");
            file.close().unwrap();
            holder.sync().unwrap();
            user.assert_stored(path, b"data");
        }
        holder.unmount();
    });
}

#[test]
fn entries_that_leave_a_delegation_are_shared_again() {
    User::in_modes(&DELEGATING, "leaving", |user, mode| {
        for path in ["a/inner/f", "b/kept", "tmp/f"] {
            user.upload(path, b"old");
        }
        let holder = user.mount(mode);
        for (occupied, from, to) in [("a", "a/inner", "b/inner"), ("tmp", "tmp", "final")] {
            occupy(&holder, occupied);
            holder.write(&format!("{from}/f"), b"own").unwrap();
            holder.rename(from, to).unwrap();
            let path = format!("{to}/f");
            user.assert_stored(&path, b"own");
            user.upload(&path, b"foreign");
            assert_eq!(holder.read(&path).unwrap(), b"foreign");
        }
        holder.unmount();
    });
}

#[test]
fn new_delegation_trusts_nothing_from_an_earlier_one() {
    let user = User::new("granted-again");
    user.upload("d/changed", b"old");
    let holder = user.mount(Mode::Shared);
    occupy(&holder, "d");
    let paths = ["d/added", "d/changed"];
    paths.into_iter().for_each(|path| user.upload(path, b"foreign"));
    until("another delegation", || {
        (0..4).for_each(|_| assert_eq!(holder.stat("d/absent"), Err(Errno::NOENT)));
        holder.knows_absent_names("d")
    });
    for path in paths {
        assert_eq!(holder.read(path), Ok(b"foreign".to_vec()), "{path}");
    }
}

#[test]
fn holder_sees_its_own_conflict_copy() {
    let user = User::new("own-conflict");
    user.upload("d/f", b"old");
    let holder = user.mount(Mode::Shared);
    let file = holder.open("d/f", UPDATE).unwrap();
    file.write_at(0, b"own").unwrap();
    user.upload("d/f", b"foreign");
    occupy(&holder, "d");
    assert_eq!(file.close(), Err(Errno::STALE));
    assert_eq!(holder.list("d").unwrap().len(), 2);
}

#[test]
fn inline_file_that_was_opened_from_the_cache_outlasts_its_deletion() {
    let user = User::new("cached-open");
    user.upload("d/f", b"content");
    let holder = user.mount(Mode::Shared);
    occupy(&holder, "d");
    let file = holder.open("d/f", READ).unwrap();
    let permanently = DeleteOptions { permanent: true, ..DeleteOptions::default() };
    block_on(user.client.delete(&user.path("d/f"), permanently)).unwrap();
    assert_eq!(file.read_all().unwrap(), b"content");
    assert_eq!(holder.read("d/f"), Err(Errno::NOENT));
}

#[test]
fn queue_of_a_lost_delegation_destroys_no_work_of_others() {
    const CONTESTED: [&str; 6] = ["created", "moved-over", "removed", "rewritten", "saved", "sub/f"];
    let user = User::new("lost-queue");
    let mut holder = user.holder(Mode::WriteBack, |_| {});
    let mut attempts = 0..;
    // A call that has to wait ends the pause.
    let directory = until("a queue in a paused mount", || {
        let directory = attempts.next().unwrap().to_string();
        let at = |name| format!("{directory}/{name}");
        occupy_new(&holder, &directory);
        for name in ["moved-over", "removed", "rewritten", "saved", "source", "uncontested"] {
            holder.write(&at(name), name.as_bytes()).unwrap();
        }
        holder.sync().unwrap();
        holder.machine.pause();
        holder.make_directory(&at("sub")).unwrap();
        for name in ["created", "rewritten", "saved.tmp", "sub/f"] {
            holder.write(&at(name), b"queued").unwrap();
        }
        holder.rename(&at("saved.tmp"), &at("saved")).unwrap();
        holder.rename(&at("source"), &at("moved-over")).unwrap();
        holder.remove(&at("removed")).unwrap();
        holder.remove(&at("uncontested")).unwrap();
        holder.machine.is_paused().then_some(directory)
    });
    let at = |name| format!("{directory}/{name}");
    CONTESTED.into_iter().for_each(|name| user.upload(&at(name), b"foreign"));

    for name in CONTESTED {
        assert_eq!(holder.read(&at(name)).unwrap(), b"foreign", "{name}");
        user.assert_stored(&at(name), b"foreign");
    }
    user.assert_stored(&at("source"), b"source");
    assert_eq!(holder.read(&at("uncontested")), Err(Errno::NOENT));
    let copies: Vec<_> = user.paths().into_iter().filter(|path| path.contains(".conflict-")).collect();
    assert_eq!(copies.len(), 4, "{copies:?}");
    copies.iter().for_each(|path| user.assert_stored(path, b"queued"));
    assert_eq!([holder.sync(), holder.sync()], [Err(Errno::STALE), Ok(())]);
    holder.write(&at("later"), b"works").unwrap();
    assert!(holder.close().failure.unwrap().contains("refused 3 of"));
    user.assert_stored(&at("later"), b"works");
}
