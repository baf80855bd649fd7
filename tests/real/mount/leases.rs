//! An exclusive mount is the only writer of its directory, until it ends or its lease is broken (P7).

use client::ErrorCode;
use client::names::DeleteOptions;
use mount::Errno;

use super::driver::{Driver, REPLACE, block_on};
use super::{Mode, SIZES, User, assert_same, random_bytes};

#[test]
fn others_read_a_leased_directory_but_cannot_change_it() {
    let user = User::new("lease");
    user.upload("d/e/old", b"old");
    let lease = |path| Driver::attach(&user.client, user.path(path), Mode::Exclusive, |it| it.host = "holder".into());
    let (holder, other) = (lease("d").unwrap(), user.mount(Mode::Shared));
    let file = holder.create("new", REPLACE).unwrap();
    file.write_at(0, b"synced").unwrap();
    file.fsync().unwrap();
    user.assert_stored("d/new", b"synced");
    assert_eq!(other.read("d/new").unwrap(), b"synced");
    file.close().unwrap();

    let refusals = [
        user.try_upload("d/new", b"inline"),
        user.try_upload("d/e/large", &random_bytes(SIZES[2], 1)),
        block_on(user.client.delete(&user.path("d/e/old"), DeleteOptions::default())).map(drop),
        block_on(user.client.rename(&user.path("d"), &user.path("moved"), false)).map(drop),
        lease("").map(drop),
        lease("d/e").map(drop),
    ];
    for error in refusals.map(Result::unwrap_err) {
        let text = common::error::chain(&error);
        assert!(
            error.error_code() == ErrorCode::Leased && text.contains("holder") && text.contains(&user.name),
            "{text}"
        );
    }
    assert_eq!([other.write("d/new", b"x"), other.remove("d/e/old")], [Err(Errno::BUSY); 2]);
    other.write("outside", b"x").unwrap();
    holder.unmount();
    other.write("d/new", b"free").unwrap();
}

#[test]
fn holder_of_a_broken_lease_cannot_write_and_keeps_its_files_locally() {
    let user = User::new("broken-lease");
    // The first request after the break is a different one for each size.
    for size in SIZES {
        let (mut holder, content) = (user.mount(Mode::Exclusive), random_bytes(size, 1));
        let [synced, open] = ["synced", "open"].map(|path| holder.create(path, REPLACE).unwrap());
        [&synced, &open].into_iter().for_each(|file| file.write_at(0, &content).unwrap());
        block_on(user.client.mounts().break_lease(holder.filesystem.id())).unwrap();
        user.upload("synced", b"successor");
        assert_eq!(synced.fsync(), Err(Errno::IO));
        assert_eq!(holder.make_directory("d"), Err(Errno::IO));
        let report = holder.close();
        assert!(report.failure.is_some() && report.unsaved_files == 2, "{report:?}");
        assert!(report.has_lost_lease);
        let copies = report.recovery_directory.unwrap().join(&user.name);
        for name in ["synced", "open"] {
            assert_same(&std::fs::read(copies.join(name)).unwrap(), &content, name);
        }
        assert_eq!(user.paths(), ["synced"]);
        user.assert_stored("synced", b"successor");
    }
}
