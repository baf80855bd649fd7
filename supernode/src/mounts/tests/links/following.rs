//! Requests that find their file by its number.

use proto::objects::v1::Write;

use super::*;
use crate::uploads::apply::mount_upload;

#[test]
fn every_request_follows_a_rotated_log() {
    for is_versioned in [false, true] {
        let mut group = TestGroup::with_file(&["/ada/d/log"]).with_versioning(is_versioned);
        for (from, to) in [("/ada/d/log", "/ada/d/log.1"), ("/ada/d/log.1", "/ada/e/log.2")] {
            group.put_small("ada", from, b"old");
            assert_eq!(group.rename("ada", from, to, false), "ok");
        }
        let successor = group.put("ada", "/ada/d/log");
        let place = group.place("/ada/e/log.2");
        assert_eq!(group.find_file("ada", "/ada/d/log", CHOSEN).place, place);
        for write in group.writes_at("/ada/d/log") {
            assert_eq!(group.outcome_in_place(SHARED, write).unwrap().moved_to, place);
        }
        assert!(group.has_all_writes("/ada/e/log.2"));

        group.mount(SHARED, Step::Begin, "/ada");
        let lock = set_lock(group.place("/ada/d/log"), CHOSEN, LockMode::Shared);
        assert_eq!(group.act_in_place(SHARED, lock), "ok");
        assert_eq!(group.look_up("ada", place, 9).unwrap().lock(), LockMode::Shared);

        let target = Some(group.target("/ada/d/log", CHOSEN));
        let mount = Some(wire::MountWrite { target, in_place: true, ..Default::default() });
        let write = Some(Write { mount, ..Write::default() });
        let opening = log::OpenUpload { write, ..group.open_command("ada", "/ada/d/log") };
        let upload = group.open_with(opening).unwrap();
        assert_eq!(group.publish(upload, 100), "ok");
        assert_eq!(group.entry("/ada/e/log.2").version, upload.get());
        assert_eq!(group.entry("/ada/d/log").version, successor.get());
    }
}

#[test]
fn write_follows_out_of_a_deleted_directory_but_not_into_one() {
    let mut group = TestGroup::with_file(&["/ada/d/f"]);
    let append = append_to(group.target("/ada/d/f", CHOSEN));
    group.rename("ada", "/ada/d/f", "/ada/e/f", false);
    assert_eq!(group.delete("ada", "/ada/d", true), "ok");
    assert_eq!(group.act_in_place(SHARED, append.clone()), "ok");
    assert_eq!(group.delete("ada", "/ada/e", true), "ok");
    assert_eq!(group.act_in_place(SHARED, append), "E_NOT_FOUND");
}

#[test]
fn conflict_copy_stays_beside_the_old_name() {
    let mut group = TestGroup::with_file(&["/ada/d/f"]);
    group.rename("ada", "/ada/d/f", "/ada/e/f", false);
    let conflict_path = "/ada/d/copy".into();
    let target = Target { if_digest: digest(b"older"), conflict_path, ..group.target("/ada/d/f", CHOSEN) };
    assert!(group.outcome_in_place(SHARED, put(target, b"new")).unwrap().is_conflict);
    assert_eq!(["/ada/d/copy", "/ada/e/f"].map(|it| group.entry(it).digest), [digest(b"new"), digest(b"old")]);
}

#[test]
fn rights_and_leases_count_at_the_new_name() {
    let mut group = TestGroup::with_file(&["/ada/d/f"]);
    group.grant("ada", "/ada/d", "bob", Rights::ALL);
    group.rename("ada", "/ada/d/f", "/ada/e/f", false);
    let write = |group: &mut TestGroup| group.writes_at("/ada/d/f").map(|it| group.act_in_place(BOB, it));
    assert_eq!(group.find_file("bob", "/ada/d/f", CHOSEN), wire::LookupReply::default());
    assert_eq!(group.find_file("bob", "/ada/e/f", 0), wire::LookupReply::default());
    assert_eq!(write(&mut group), ["E_VERSION", "E_ABSENT", "E_ABSENT"], "a hidden file seems deleted");
    group.grant("ada", "/ada/e", "bob", Rights::READ);
    assert_eq!(write(&mut group), ["E_DENIED"; 3]);
    group.grant("ada", "/ada/e", "bob", Rights::ALL);
    group.mount(HOLDER, Step::Begin, "/ada/e");
    assert_eq!(write(&mut group), ["E_LEASED"; 3]);
    let asked =
        wire::MountWrite { target: Some(group.target("/ada/d/f", CHOSEN)), in_place: true, ..Default::default() };
    let request = wire::LookupRequest { place: group.place("/ada/d/f"), ..Default::default() };
    let limits = mount_upload::size_limits(group.context(), group.as_caller("bob"), &request, &asked);
    assert_eq!(code(limits), "E_LEASED");
}

#[test]
fn unrelated_file_with_the_same_number_gets_no_writes() {
    let mut group = TestGroup::with_file(&["/ada/d/f", "/ada/d/g"]);
    group.grant("ada", "/ada/e", "bob", Rights::ALL);
    // These commands skip the check that numbers are unique.
    let run = |group: &mut TestGroup, writer, actions: &[Action]| {
        group.run(Command::ChangeFiles(group.command_in_place(writer, actions.to_vec()))).unwrap();
    };
    let create = put(Target { if_absent: true, ..group.target("/ada/e/a", CHOSEN) }, b"old");
    run(&mut group, BOB, &[create]);
    assert_eq!(group.rename("bob", "/ada/e/a", "/ada/e/b", false), "ok");
    let link = group.link_action("/ada/e/b", "/ada/e/c");
    run(&mut group, BOB, &[link]);
    assert_eq!(group.link_count("/ada/e/b"), 1);
    let writes = group.writes_at("/ada/d/f");
    run(&mut group, SHARED, &writes);
    assert!(group.has_all_writes("/ada/d/g"));
    assert_eq!(["/ada/d/f", "/ada/d/g"].map(|path| group.delete("ada", path, false)), ["ok"; 2]);
    run(&mut group, SHARED, &writes);
    assert_eq!(group.entry("/ada/e/b").digest, digest(b"old"));
}
