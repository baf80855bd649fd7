//! Inode numbers, the times of directories, and long listings.

use mount::{AttributeChange, Errno, Time};

use super::driver::{Driver, UPDATE, block_on};
use super::{Mode, User};

#[test]
fn inode_numbers_survive_moves_new_versions_and_remounts() {
    User::in_each_mode("inodes", |user, mode| {
        user.upload("old/uploaded", b"1");
        let mount = user.mount(mode);
        mount.write("old/created", b"1").unwrap();
        let numbers = ["old", "old/uploaded", "old/created"].map(|path| mount.stat(path).unwrap().number);
        assert!(numbers[0] != numbers[1] && numbers[1] != numbers[2]);
        mount.write("old/uploaded", b"2").unwrap();
        mount.rename("old/created", "moved").unwrap();
        mount.rename("old", "new").unwrap();
        assert_eq!(["new", "new/uploaded", "moved"].map(|path| mount.stat(path).unwrap().number), numbers);
        mount.unmount();

        user.upload("moved", b"3");
        user.upload("new/uploaded", &[3; 40_000]);
        block_on(user.client.rename(&user.path("new"), &user.path("newer"), false)).unwrap();
        let mount = user.mount(mode);
        assert_eq!(["newer", "newer/uploaded", "moved"].map(|path| mount.stat(path).unwrap().number), numbers);
        mount.remove("moved").unwrap();
        mount.write("moved", b"4").unwrap();
        assert_ne!(mount.stat("moved").unwrap().number, numbers[2]);
    });
}

#[test]
fn time_of_a_directory_follows_its_names() {
    const SET: i64 = 1_000_000_000_123;
    User::in_each_mode("times", |user, mode| {
        let mount = user.mount(mode);
        mount.make_directory("d").unwrap();
        let changes: [(&dyn Fn() -> _, bool); 6] = [
            (&|| mount.write("d/f", b"new"), true),
            (&|| mount.write("d/f", b"rewritten"), false),
            (&|| mount.rename("d/f", "f"), true),
            (&|| mount.rename("f", "d/g"), true),
            (&|| mount.make_directory("d/e"), true),
            (&|| mount.remove("d/g"), true),
        ];
        for (index, (change, changes_names)) in changes.into_iter().enumerate() {
            mount.set_attributes("d", AttributeChange { modified: Some(Time::At(SET)), ..Default::default() }).unwrap();
            change().unwrap();
            let modified = mount.stat("d").unwrap().modified;
            assert_eq!(modified != SET, changes_names, "change {index}");
            mount.sync().unwrap();
            assert_eq!(user.mount(Mode::Shared).stat("d").unwrap().modified, modified, "change {index}");
        }
        let before = mount.stat("d").unwrap().modified;
        mount.unmount();
        user.upload("d/uploaded", b"x");
        assert!(user.mount(mode).stat("d").unwrap().modified > before);
    });
}

#[test]
fn names_in_use_are_not_taken_over() {
    User::in_each_mode("used-name", |user, mode| {
        user.upload("d/f", b"");
        let mount = user.mount(mode);
        for path in ["d", "d/f"] {
            assert_eq!([mount.symlink(b"target", path), mount.make_directory(path)], [Err(Errno::EXIST); 2], "{path}");
        }
        mount.make_directory("e").unwrap();
        let new = mount.create("e/new", UPDATE).unwrap();
        assert_eq!([mount.rename("d", "e"), mount.remove("e")], [Err(Errno::NOTEMPTY); 2]);
        new.close().unwrap();
        mount.unmount();
    });
}

#[test]
fn directory_made_through_s3_is_empty() {
    User::in_each_mode("markers", |user, mode| {
        let s3 = user.s3();
        for key in ["removed/", "moved/", "replaced/"] {
            s3.send("PUT", key, &[], b"").expect(200);
        }
        let mount = user.mount(mode);
        assert_eq!(mount.list("removed").unwrap(), [""; 0]);
        mount.remove("removed").unwrap();
        mount.rename("moved", "replaced").unwrap();
        mount.unmount();
        assert_eq!(user.paths(), ["replaced"]);
    });
}

#[test]
fn move_between_buckets_fails_with_exdev() {
    let [from, to] = ["from", "to"].map(User::new);
    from.upload("f", b"content");
    let admin = block_on(crate::clients::connect(from.tenant.installation()));
    let mount = Driver::attach(&admin, "/".parse().unwrap(), Mode::Shared, |_| {}).unwrap();
    assert_eq!(mount.rename("mount-from/f", "mount-to/f"), Err(Errno::XDEV));
    assert_eq!(mount.write("beside-the-buckets", b""), Err(Errno::PERM));
    mount.unmount();
    assert_eq!((from.paths().len(), to.paths().len()), (1, 0));
}

#[test]
fn listing_of_several_pages_has_each_name_once() {
    let user = User::new("pages");
    let mut names: Vec<String> = (0..1050).map(|number| format!("{number:04}")).collect();
    let mount = user.mount(Mode::Exclusive);
    names.iter().for_each(|name| mount.write(name, b"").unwrap());
    assert_eq!(mount.list("").unwrap(), names);
    mount.unmount();
    assert_eq!(user.mount(Mode::Shared).list("").unwrap(), names);

    // Queued changes are merged into the pages of the supernodes. Removing listed names, as `rm -r` does, skips none.
    let mount = user.mount(Mode::Exclusive);
    mount.rename("1020", "0500x").unwrap();
    mount.drop_caches();
    names[1020] = "0500x".to_owned();
    names.sort();
    let is_removed = |name: &str| name.ends_with("00");
    let remove = |name: &str| {
        if is_removed(name) {
            mount.remove(name).unwrap()
        }
    };
    assert_eq!(mount.list_while("", remove).unwrap(), names);
    mount.unmount();
    names.retain(|name| !is_removed(name));
    assert_eq!(user.paths(), names);
}
