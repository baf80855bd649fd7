//! The quotas of directories refuse the call that would exceed them, in every mode, and nothing is refused later.

use dbfs_tests::until;
use mount::{AttributeChange, Errno};

use super::driver::{Driver, REPLACE, block_on};
use super::{Mode, User, limit_space, random_bytes};

const REFUSED: Result<(), Errno> = Err(Errno::DQUOT);

fn set_quota(user: &User, path: &str, limits: &str) {
    user.tenant.run(format!("quota set {} {limits}", user.path(path)).split(' ')).ok();
}

fn space(mount: &Driver, path: &str) -> mount::Space {
    let id = mount.node(path).unwrap();
    block_on(mount.filesystem.space_at(id)).unwrap()
}

/// Checks that exactly `room` more bytes fit into `directory`.
#[track_caller]
fn assert_room(mount: &Driver, directory: &str, room: usize) {
    let path = &format!("{directory}/probe");
    let file = mount.create(path, REPLACE).unwrap();
    assert_eq!(file.write_at(0, &vec![1; room + 1]), REFUSED);
    file.close().ok();
    mount.remove(path).ok();
    mount.write(path, &vec![1; room]).unwrap();
    mount.remove(path).unwrap();
    assert_eq!(space(mount, directory).free_bytes, room as u64);
}

fn open_files_share_the_room(mount: &Driver) {
    mount.make_directory("p/a/sub").unwrap();
    let files = ["p/a/one", "p/a/sub/two", "p/b/three"].map(|path| mount.create(path, REPLACE).unwrap());
    for (file, size) in files.iter().zip([30_000, 9_000, 50_000]) {
        file.write_at(0, &vec![1; size]).unwrap();
    }
    assert_room(mount, "p/a/sub", 1000);
    assert_room(mount, "p", 11_000);
    assert_eq!(["p/a/sub", "p/b"].map(|path| space(mount, path).total_bytes), [40_000, 100_000]);

    assert_eq!(mount.create("p/b/four", REPLACE).map(drop), REFUSED);
    assert_eq!(mount.symlink(b"three", "p/b/four"), REFUSED);
    let limited = space(mount, "p/b");
    assert_eq!([limited.total_entries, limited.free_entries], [2, 0]);
    files.into_iter().for_each(|file| file.close().unwrap());
}

fn full_directory_takes_overwrites_and_renames(mount: &Driver) {
    mount.write("p/a/sub/two", &[2; 10_000]).unwrap();
    mount.write("p/a/one", &vec![2; 30_000]).unwrap();
    mount.rename("p/a/one", "p/a/sub/one").unwrap();
    mount.remove("p/a/sub/two").unwrap();
    mount.write("p/a/saved", &[3; 10_000]).unwrap();
    mount.rename("p/a/saved", "p/a/sub/one").unwrap();
    assert_room(mount, "p/a", 30_000);
    let extension = AttributeChange { size: Some(40_001), ..AttributeChange::default() };
    assert_eq!(mount.set_attributes("p/a/sub/one", extension).map(drop), REFUSED);
}

fn queued_save_keeps_its_room_while_the_file_is_rewritten(mount: &Driver) {
    mount.write("p/a/again", &[4; 20_000]).unwrap();
    let file = mount.create("p/a/again", REPLACE).unwrap();
    let other = mount.create("p/a/other", REPLACE).unwrap();
    assert_eq!(other.write_at(0, &[5; 10_001]), REFUSED);
    other.close().ok();
    file.close().unwrap();
    mount.remove("p/a/other").ok();
    mount.remove("p/a/again").unwrap();
}

fn moves_and_links_need_room(mount: &Driver) {
    assert_eq!([mount.rename("free/large", "p/a/large"), mount.link("free/large", "p/a/large")], [REFUSED; 2]);
    mount.make_directory("free/d").unwrap();
    let file = mount.create("free/d/open", REPLACE).unwrap();
    file.write_at(0, &vec![1; 30_001]).unwrap();
    assert_eq!([mount.rename("free/d", "p/a/d"), mount.rename("free/d/open", "p/a/open")], [REFUSED; 2]);
    file.set_attributes(AttributeChange { size: Some(1000), ..AttributeChange::default() }).unwrap();
    mount.rename("free/d", "p/a/d").unwrap();
    assert_room(mount, "p/a/d", 29_000);
    file.close().unwrap();
}

fn new_limits_apply_at_once(user: &User, mount: &Driver) {
    mount.write("free/small", b"small").and(mount.sync()).unwrap();
    set_quota(user, "free", "30106");
    assert_room(mount, "free", 100);
    set_quota(user, "p/a", "11010");
    assert_room(mount, "p/a/d", 10);
    let refusal = || user.tenant.run(["--json", "status"]).ok().json()["mounts"][0]["quota_refusal"].clone();
    let expected = format!("cannot add 11 B: the quota of directory {} (", user.path("p/a"));
    until("the refusal in the status", || {
        refusal().as_str().is_some_and(|it| it.starts_with(&expected) && it.ends_with("has room for 10 B"))
    });
}

#[test]
fn call_that_exceeds_the_quota_of_a_directory_fails_at_the_right_byte() {
    User::in_each_mode("limited", |user, mode| {
        user.upload("p/a/seed", b"");
        user.upload("p/b/seed", b"");
        user.upload("free/large", &vec![1; 30_001]);
        set_quota(user, "p", "100000");
        set_quota(user, "p/a", "40000");
        set_quota(user, "p/b", "none --files 2");
        let mount = user.mount(mode);
        open_files_share_the_room(&mount);
        full_directory_takes_overwrites_and_renames(&mount);
        queued_save_keeps_its_room_while_the_file_is_rewritten(&mount);
        moves_and_links_need_room(&mount);
        new_limits_apply_at_once(user, &mount);
        mount.sync().unwrap();
        mount.unmount();
        user.assert_stored("p/a/sub/one", &[3; 10_000]);
        user.assert_stored("p/a/d/open", &[1; 1000]);
    });
}

#[test]
fn deletion_makes_room_for_a_file_whose_chunks_are_being_sent() {
    const MIB: usize = 1 << 20;
    let user = User::new("room-for-stream");
    user.upload("p/old", &vec![1; 4 * MIB]);
    set_quota(&user, "p", "13MiB");
    let mount = user.mount_with(Mode::Shared, limit_space);
    let content = random_bytes(12 * MIB, 1);
    let file = mount.create("p/new", REPLACE).unwrap();
    for (index, part) in content.chunks(MIB).enumerate() {
        // The staging space has overflowed, so the upload is open.
        if index == 8 {
            mount.remove("p/old").unwrap();
        }
        file.write_at(index * MIB, part).unwrap();
    }
    file.close().unwrap();
    mount.unmount();
    user.assert_stored("p/new", &content);
}
