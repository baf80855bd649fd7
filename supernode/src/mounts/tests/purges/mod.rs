//! Which writes purge which trash (P6).

mod disks;
mod model;

use common::ids::VersionId;
use proto::rights::Rights;

use self::disks::{Disks, MIB};
use super::*;
use crate::access::tests::shares::link;
use crate::buckets::tests::places::{finish_scan, place};
use crate::context::memory::upload_reports::UploadReport;
use crate::model::buckets::bucket;
use crate::model::levels;
use crate::model::trash::purger::Scope;
use crate::space::claims::{self, Reported};
use crate::trash::tests::rules::{self, put_and_delete};

const WRITE_AND_DELETE: Rights = Rights::WRITE.union(Rights::DELETE);

impl TestGroup {
    /// Returns a name that stands for a new upload link of `ada`.
    fn upload_link(&mut self, path: &str) -> String {
        let share = log::CreateShare { upload: true, ..link(1, path) };
        let name = format!("ada:{}", share.key_id);
        assert_eq!(self.change("ada", log::change_access::Change::CreateShare(share)), "ok");
        name
    }

    /// Removes `path` through [`SHARED`] while it is open.
    fn remove_open(&mut self, path: &str, time_nanos: i64) {
        let disposal = Some(wire::Disposal { is_open: true, ..Default::default() });
        let removal = wire::Remove { place: self.place(path), disposal, ..Default::default() };
        let mut command = self.files_command(SHARED, vec![Action::Remove(removal)]);
        command.request.as_mut().unwrap().changes[0].time_nanos = time_nanos;
        self.run_files(command).remove(0).unwrap();
    }

    /// Renews [`SHARED`].
    fn report_closed(&mut self, closed_removals: Vec<i64>) {
        let mount = Some(wire::MountDescription { path: "/ada".into(), ..Default::default() });
        let request = wire::RegisterRequest { mount_id: SHARED.1, step: Step::Renew.into(), mount, closed_removals };
        assert_eq!(self.change_mounts("ada", Change::Register(request)), "ok");
    }

    fn trashed_paths(&self) -> Vec<String> {
        row::all(&self.tables, "SELECT path FROM trash WHERE path != '' ORDER BY trash_id", []).unwrap()
    }
}

fn with_quota(bytes: u64) -> TestGroup {
    let mut group = rules::with_quota(bytes);
    assert_eq!(group.make_directory("ada", "/ada/in"), "ok");
    group
}

#[test]
fn writer_without_the_right_delete_is_refused_and_reported() {
    let mut group = with_quota(100);
    put_and_delete(&mut group, "/ada/in/precious", 100);
    group.grant("ada", "/ada", "bob", Rights::WRITE.union(Rights::READ));
    let key = group.create_key("ada", "/ada", Rights::WRITE).unwrap();
    let bucket = group.bucket("ada").id.get();
    let upload_link = group.upload_link("/ada/in");
    for writer in [upload_link.clone(), key, "bob".to_owned()] {
        let body = Some(Command::PutFile(group.put_command(&writer, "/ada/in/new", b"x")));
        let reply = group.apply(log::Command { body, ..Default::default() });
        let refusal = reply.refusal.unwrap();
        assert_eq!(refusal.code, "E_QUOTA");
        assert_eq!(refusal.message.contains("the right `delete`"), writer != upload_link, "{refusal:?}");
        assert_eq!(reply.refusing_bucket, Some(bucket));
    }
    assert_eq!(group.trashed_paths(), ["/ada/in/precious"]);
    group.now += KEEP_MILLIS;
    assert_eq!(group.try_put("bob", "/ada/in/new", 100), "ok", "expired trash needs no right");
    assert_eq!(group.try_put("bob", "/ada/in/new", 1), "E_QUOTA", "the replaced file is not expired");
}

#[test]
fn writer_purges_only_where_she_may_delete_also_in_later_steps() {
    let mut group = with_quota(130);
    ["/ada/other", "/ada/in2/other"].iter().for_each(|path| put_and_delete(&mut group, path, 50));
    (0..30).for_each(|number| put_and_delete(&mut group, &format!("/ada/in/{number}"), 1));
    let key = group.create_key("ada", "/ada/in", WRITE_AND_DELETE).unwrap();
    assert_eq!([31, 30].map(|size| group.try_put(&key, "/ada/in/new", size)), ["E_QUOTA", "ok"]);
    assert_eq!(group.count("trash_purges"), 1);
    group.expire(3);
    assert_eq!(group.trashed_paths(), ["/ada/other", "/ada/in2/other"]);
    group.check_accounts();
}

#[test]
fn limit_on_entries_purges_nothing_without_the_right() {
    let mut group = with_quota(1000);
    put_and_delete(&mut group, "/ada/precious", 1);
    let key = group.create_key("ada", "/ada", Rights::WRITE).unwrap();
    let entries_per_user_max = Some(group.user("ada").entries);
    let body = Some(Command::PutFile(group.put_command(&key, "/ada/new", b"x")));
    let reply = group.apply(log::Command { body, entries_per_user_max, ..Default::default() });
    assert!(reply.refusal.is_some_and(|it| it.code == "E_TOO_MANY_ENTRIES") && reply.refusing_bucket.is_some());
    assert_eq!(group.trashed_paths(), ["/ada/precious"]);
}

#[test]
fn open_file_is_not_purged_until_it_is_closed_or_its_mount_is_gone() {
    let endings: [fn(&mut TestGroup); 3] = [
        |group| group.report_closed(vec![7]),
        |group| group.now += LEASE_MILLIS,
        |group| drop(group.mount(SHARED, Step::End, "/ada")),
    ];
    for end in endings {
        let mut group = with_quota(200);
        group.put("ada", "/ada/open");
        group.report_closed(Vec::new());
        group.remove_open("/ada/open", 7);
        put_and_delete(&mut group, "/ada/closed", 100);
        group.report_closed(vec![6]);
        assert_eq!([101, 100].map(|size| group.try_put("ada", "/ada/new", size)), ["E_QUOTA", "ok"]);
        assert_eq!(group.trashed_paths(), ["/ada/open"]);
        end(&mut group);
        assert_eq!(group.try_put("ada", "/ada/last", 100), "ok");
        assert_eq!((group.trashed_paths().len(), group.count("open_trash")), (0, 0));
    }
}

#[test]
fn purge_stops_at_the_earlier_content_of_a_lost_file() {
    let mut group = with_quota(300);
    put_and_delete(&mut group, "/ada/first", 100);
    group.put("ada", "/ada/file");
    let lost = group.put("ada", "/ada/file");
    group.find(lost.get(), proto::loss::v1::Cause::Damaged);
    group.try_put("ada", "/ada/new", 200);
    assert_eq!(group.trashed_paths(), ["/ada/file"]);
}

#[test]
fn upload_counts_for_the_scope_of_its_writer() {
    let mut group = TestGroup::new();
    let writers = [("/", Rights::ALL), ("/ada/in", WRITE_AND_DELETE), ("/ada", Rights::WRITE)];
    let expected = [Scope::Bucket, Scope::Below("/ada/in".into()), Scope::Nothing];
    for ((path, rights), scope) in writers.into_iter().zip(expected) {
        let key = group.create_key("ada", path, rights).unwrap();
        let upload = group.put(&key, "/ada/in/deep/file").upload();
        assert_eq!(scope_of(&group, upload.version()), [scope]);
    }
    let mut old = TestGroup::at_level(levels::PREVIOUS_LEVEL);
    let key = old.create_key("ada", "/ada", Rights::WRITE).unwrap();
    let upload = old.put(&key, "/ada/file");
    assert_eq!(scope_of(&old, upload), [Scope::Nothing], "the leader purges by the new rule during an upgrade");
}

#[test]
fn late_report_purges_only_what_was_in_the_trash_when_the_write_ended() {
    let mut group = TestGroup::new();
    let mut disks = Disks::new();
    put_and_delete(&mut group, "/ada/before", 100);
    group.put("ada", "/ada/file");
    let version = group.put("ada", "/ada/file");
    group.now += 1;
    put_and_delete(&mut group, "/ada/after", 100);

    let report = UploadReport { stored_bytes: 250 * MIB, is_refused: false };
    disks.stored.insert(version, report.stored_bytes);
    let reported = vec![Reported { upload: version.upload(), report, origin: None }];
    disks.report(&mut group, 0, |debts| debts.record_uploads(reported).unwrap());
    assert_eq!(group.trashed_paths(), ["/ada/after"]);
}

#[test]
fn shortage_in_a_place_purges_only_once_the_bucket_has_moved_there() {
    let mut group = TestGroup::new();
    let mut disks = Disks::new();
    // This cluster never reports, which would prevent every purge without the place.
    group.register("beta", [0xb2; 16]).unwrap();
    put_and_delete(&mut group, "/ada/deleted", 100);
    let version = group.put("ada", "/ada/file");
    group.set_bucket(place("alpha"));
    let report = UploadReport { stored_bytes: 250 * MIB, is_refused: false };
    disks.stored.insert(version, report.stored_bytes);
    let reported = || vec![Reported { upload: version.upload(), report, origin: None }];
    disks.report(&mut group, 0, |debts| debts.record_uploads(reported()).unwrap());
    assert_eq!(group.trashed_paths(), ["/ada/deleted"]);

    finish_scan(&group);
    disks.report(&mut group, 0, |debts| debts.record_uploads(reported()).unwrap());
    assert!(group.trashed_paths().is_empty());
}

pub(super) fn scope_of(group: &TestGroup, version: VersionId) -> Vec<Scope> {
    let reported = Reported { upload: version.upload(), report: Default::default(), origin: None };
    claims::find(&group.tables, vec![reported]).unwrap().into_iter().map(|claim| claim.scope).collect()
}
