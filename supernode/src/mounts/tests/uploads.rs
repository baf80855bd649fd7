//! Uploads that a mount publishes at a target.

use common::ids::UploadId;
use proto::objects::v1::Write;

use super::*;
use crate::model::clusters::backlog;
use crate::replication::tests::World;
use crate::uploads::read;

fn write((_, mount_id, exclusive): Writer<'_>, target: Option<Target>) -> Option<Write> {
    Some(Write {
        mount: Some(wire::MountWrite { mount_id, exclusive, target, ..Default::default() }),
        ..Write::default()
    })
}

pub(super) fn opening(group: &TestGroup, writer: Writer<'_>, path: &str, target: Option<Target>) -> log::OpenUpload {
    log::OpenUpload { write: write(writer, target), ..group.open_command(writer.0, path) }
}

pub(super) fn open(group: &mut TestGroup, writer: Writer<'_>, path: &str, target: Option<Target>) -> UploadId {
    group.open_with(opening(group, writer, path, target)).unwrap()
}

#[test]
fn version_is_published_and_audited_at_its_latest_target() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/stale");
    let first = opening(&group, SHARED, "/ada/stale/f", None);
    let id = group.open_with(first.clone()).unwrap();
    group.mkdir(SHARED, "/ada/d", CHOSEN);
    let (target, metadata) = (Some(group.target("/ada/d/f", CHOSEN + 1)), pairs(&[("a", "b")]));
    let set = Action::SetTarget(wire::SetTarget { upload_id: id.get(), target, metadata });
    assert_eq!([("bob", 1, false), SHARED].map(|it| group.act(it, set.clone())), ["E_UPLOAD_NOT_FOUND", "ok"]);
    assert_eq!(group.open_with(first.clone()), Ok(id));
    group.rename("ada", "/ada/d", "/ada/e", false);
    assert_eq!(group.publish(id, 100), "ok");
    assert_eq!((group.inode("/ada/e/f").number, group.entry("/ada/e/f").metadata.len()), (CHOSEN + 1, 1));
    assert_eq!(read::get(&group.tables, group.as_caller("ada"), id).unwrap().entry.unwrap().path, "/ada/e/f");
    assert_eq!(group.audit().last().unwrap().path, "/ada/e/f");
    assert_eq!(group.open_with(first), Ok(id));
    assert_eq!(group.act(SHARED, set), "E_UPLOAD_NOT_FOUND");
}

#[test]
fn upload_needs_a_target_in_its_bucket() {
    let mut group = TestGroup::new();
    for (target, expected) in [(None, "E_INVALID"), (Some(group.target("/bob/f", CHOSEN)), "E_OTHER_BUCKET")] {
        let id = open(&mut group, ("root", 1, false), "/ada/f", target);
        assert_eq!(group.publish(id, 100), expected);
    }
}

#[test]
fn unrecorded_and_inline_uploads_obey_the_target_and_the_lease() {
    let mut group = TestGroup::new();
    group.mount(HOLDER, Step::Begin, "/ada");
    let target = Some(group.target("/ada/a", CHOSEN));
    let unrecorded = group.open_in_memory(opening(&group, HOLDER, "/ada/x", target.clone()));
    assert_eq!(group.publish_opening(&unrecorded), "ok");
    let mut small = group.put_command("ada", "/ada/x", b"small");
    small.upload.as_mut().unwrap().write = write(HOLDER, Some(group.target("/ada/b", CHOSEN + 1)));
    assert_eq!(group.code(Command::PutFile(small)), "ok");
    assert_eq!(["/ada/a", "/ada/b", "/ada/x"].map(|path| group.node(path).is_some()), [true, true, false]);
    assert_eq!(group.code(Command::OpenUpload(opening(&group, SHARED, "/ada/x", None))), "E_LEASED");
    let late = open(&mut group, HOLDER, "/ada/a", target);
    group.change_mounts("root", Change::BreakLease(HOLDER.1));
    assert_eq!(group.publish(late, 100), "E_LEASE_LOST");
    assert_eq!(group.code(Command::OpenUpload(opening(&group, HOLDER, "/ada/x", None))), "E_LEASE_LOST");
    group.check_accounts();
}

#[test]
fn rewrite_releases_its_base_and_postpones_its_copy() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, false);
    let group = &mut world.group;
    group.enable_versioning();
    group.tables.execute_batch("UPDATE users SET quota_bytes = 150").unwrap();
    let base = group.put("ada", "/ada/f");
    assert_eq!(backlog::find(&group.tables, base).unwrap().unwrap().due, group.time());
    let replaced = Some(wire::Disposal { discard_version: base.get(), is_open: false });
    let target = Target { replaced, continued_version: base.get(), ..group.target("/ada/f", CHOSEN) };
    let id = open(group, SHARED, "/ada/f", Some(target));
    assert_eq!(group.publish(id, 100), "ok");
    assert!(backlog::find(&group.tables, id.version()).unwrap().unwrap().due > group.time());
    assert_eq!(["versions", "outbox", "backlog"].map(|table| group.count(table)), [1; 3]);
    group.check_accounts();
}
