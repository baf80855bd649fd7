//! A refusal arrives as the right error number, at the latest from `close`, and leaves the mount usable (P11).
//! Bytes that `write` has accepted go to the recovery directory (P15).

use client::upload::{Source, UploadOptions};
use dbfs_tests::until;
use mount::{AttributeChange, Errno};

use super::driver::{Driver, REPLACE, UPDATE, block_on};
use super::{Mode, SIZES, User, limit_space, random_bytes};

#[test]
fn quota_shows_in_statfs_and_refuses_with_edquot() {
    const QUOTA: u64 = 100_000;
    User::in_each_mode("quota", |user, mode| {
        user.set_bucket(&format!("--quota {QUOTA}"));
        let (mount, content) = (user.mount(mode), random_bytes(60_000, 1));
        mount.write("first", &content).unwrap();
        assert_eq!(mount.write("second", &content), Err(Errno::DQUOT));
        assert_eq!(mount.write("first", &random_bytes(1_200_000, 2)), Err(Errno::DQUOT));
        assert!(mount.read("first").unwrap() == content);
        let space = block_on(mount.filesystem.space()).unwrap();
        assert_eq!((space.total_bytes, space.free_bytes), (QUOTA, QUOTA - 60_000));

        let file = mount.create("second", REPLACE).unwrap();
        assert_eq!(file.write_at(0, &content), Err(Errno::DQUOT));
        mount.remove("first").unwrap();
        file.write_at(0, &content).unwrap();
        user.set_bucket("--quota 1000");
        assert_eq!(file.fsync(), Err(Errno::DQUOT));
        user.set_bucket(&format!("--quota {QUOTA}"));
        file.fsync().unwrap();
        file.close().unwrap();
        mount.unmount();
        user.assert_stored("second", &content);
    });
}

#[test]
fn content_that_a_refused_write_cuts_short_is_rescued_and_shown_in_status() {
    User::in_each_mode("cut-short", |user, mode| {
        user.set_bucket("--quota 100000");
        user.upload("f", b"original");
        let mount = user.mount(mode);
        let file = mount.open("f", REPLACE).unwrap();
        file.append(b"accepted").unwrap();
        assert_eq!([file.append(&vec![0; 100_000]), file.append(b"\n"), file.close()], [Err(Errno::DQUOT); 3]);
        user.assert_stored("f", b"original");

        let status = || user.tenant.run(["--json", "status"]).ok().json()["mounts"][0].clone();
        let row =
            until("the rescued file", || Some(status()).filter(|it| it["unsaved_paths"][0] == user.path("f").as_str()));
        let directory = mount.recovery_directory().display().to_string();
        assert!(row["unsaved_files"] == 1 && row["recovery_directory"] == directory, "{row}");
        let text = user.tenant.run(["status"]).ok().out;
        assert!(text.contains("1 unsaved file") && text.contains(&directory), "{text}");
        assert_eq!(mount.unmount_and_read_unsaved(), [("f".to_owned(), b"accepted".to_vec())]);
    });
}

#[test]
fn unforeseen_refusal_rescues_whole_files() {
    let user = User::new("rescue");
    let mount = user.mount_with(Mode::Shared, limit_space);
    let mut expected = Vec::new();
    let mut files = Vec::new();
    // The last file exceeds the staging space, so that only the servers have a part of it.
    for (stored, appended) in SIZES.map(|size| (size, 10)).into_iter().chain([(0, 10 << 20)]) {
        let name = files.len().to_string();
        let content = random_bytes(stored + appended, 1);
        user.upload(&name, &content[..stored]);
        let file = mount.open(&name, UPDATE).unwrap();
        file.write_at(stored, &content[stored..]).unwrap();
        files.push(file);
        expected.push((name, content));
    }
    user.set_bucket("--max-file-size 10");
    // At first, the recovery directory cannot be created.
    std::fs::write(mount.recovery_directory(), "").unwrap();
    files.into_iter().for_each(|file| assert_eq!(file.close(), Err(Errno::FBIG)));
    std::fs::remove_file(mount.recovery_directory()).unwrap();
    assert!(mount.unmount_and_read_unsaved() == expected);
}

#[test]
fn mount_that_has_ended_accepts_no_write() {
    let user = User::new("ended");
    let mut mount = user.mount(Mode::Shared);
    let file = mount.create("f", REPLACE).unwrap();
    file.append(b"rescued").unwrap();
    assert_eq!(mount.close().unsaved_files, 1);
    assert_eq!(file.append(b"late"), Err(Errno::IO));
}

#[test]
fn closed_file_gets_the_quota_before_a_later_one() {
    let user = User::new("quota-order");
    user.set_bucket("--quota 1205000");
    let (mount, content) = (user.mount(Mode::Exclusive), random_bytes(1_200_000, 1));
    mount.write("large", &content).unwrap();
    // An inline file would be stored sooner.
    assert_eq!(mount.write("small", &[1; 10_000]), Err(Errno::DQUOT));
    mount.unmount();
    user.assert_stored("large", &content);
}

#[test]
fn file_whose_content_is_refused_replaces_nothing() {
    User::in_each_mode("refused-save", |user, mode| {
        user.upload("document", b"original");
        user.upload("new", b"");
        let mount = user.mount(mode);
        let new = mount.open("new", REPLACE).unwrap();
        new.write_at(0, &random_bytes(40_000, 1)).unwrap();
        user.set_bucket("--quota 1000");
        assert_eq!(mount.rename("new", "document"), Err(Errno::DQUOT));
        assert_eq!(new.close(), Err(Errno::DQUOT));
        assert!(mount.unmount_and_read_unsaved() == [("new".to_owned(), random_bytes(40_000, 1))]);
        user.assert_stored("document", b"original");
    });
}

#[test]
fn names_and_rules_of_the_bucket_are_enforced() {
    User::in_each_mode("rules", |user, mode| {
        let mount = user.mount(mode);
        assert_eq!(mount.write(&"n".repeat(256), b""), Err(Errno::NAMETOOLONG));
        assert_eq!(mount.write("line\nbreak", b""), Err(Errno::ILSEQ));
        let odd = ["%2F", "back\\slash", "star*?", " space ", "é", &"n".repeat(255)];
        for name in odd {
            mount.write(name, name.as_bytes()).unwrap();
        }
        mount.unmount();
        let mount = user.mount(mode);
        odd.into_iter().for_each(|name| assert_eq!(mount.read(name).unwrap(), name.as_bytes()));
        mount.unmount();

        user.set_bucket("--allowed-extensions txt --max-file-size 1000");
        let mount = user.mount(mode);
        mount.write("a.txt", b"text").unwrap();
        assert_eq!(mount.write("a.exe", b"text"), Err(Errno::PERM));
        assert_eq!(mount.rename("a.txt", "a.exe"), Err(Errno::PERM));
        assert_eq!(mount.write("a.txt", &[0; 1001]), Err(Errno::FBIG));
        assert_eq!(mount.read("a.txt").unwrap(), b"text");
        mount.unmount();
    });
}

#[test]
fn reader_cannot_change_anything() {
    let (owner, reader) = (User::new("grants-owner"), User::new("grants-reader"));
    owner.upload("d/f", b"content");
    owner.tenant.run(["grant", "add", owner.path("d").as_str(), "--user", &reader.name, "--rights", "list,read"]).ok();
    let attach = |user: &User, path, mode| Driver::attach(&user.client, owner.path(path), mode, |_| {});
    assert!(attach(&reader, "d", Mode::Exclusive).is_err_and(|error| error.is_denied()));
    let read_only = Driver::attach(&owner.client, owner.path("d"), Mode::Shared, |it| it.read_only = true);
    for (mount, errno) in [(attach(&reader, "d", Mode::Shared), Errno::ACCESS), (read_only, Errno::ROFS)] {
        let mount = mount.unwrap();
        let outcomes = [
            mount.write("f", b"changed"),
            mount.write("new", b"new"),
            mount.make_directory("directory"),
            mount.rename("f", "moved"),
            mount.remove("f"),
            mount.set_attributes("f", AttributeChange { mode: Some(0o600), ..AttributeChange::default() }).map(drop),
            mount.set_xattr("f", "user.note", Some(b"x")),
        ];
        assert_eq!(outcomes, [Err(errno); 7]);
        assert_eq!(mount.list("").unwrap(), ["f"]);
        assert_eq!(mount.read("f").unwrap(), b"content");
        mount.unmount();
    }
}

#[test]
fn mode_that_exceeds_the_metadata_limit_is_refused_alone() {
    User::in_each_mode("metadata", |user, mode| {
        let metadata = [("k".to_owned(), "v".repeat(proto::metadata::BYTES_MAX - 1))].into();
        let options = UploadOptions { metadata, ..UploadOptions::default() };
        block_on(user.client.upload(Source::bytes(b"old".to_vec()), &user.path("full"), options)).unwrap();
        let mount = user.mount(mode);
        let changed = mount.set_attributes("full", AttributeChange { mode: Some(0o600), ..AttributeChange::default() });
        assert!(changed.and_then(|_| mount.sync()).is_err());
        mount.write("other", b"new").unwrap();
        mount.unmount();
        user.assert_stored("other", b"new");
    });
}
