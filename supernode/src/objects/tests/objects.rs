//! Version history, object lock, shared content and multipart uploads.

use common::ids::VersionId;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Change, Outcome, Unit, VersioningState};
use proto::objects::{PART_BYTES_MIN, path_of_key, v1 as wire};
use proto::rights::Rights;

use crate::machine::fixture::{KEEP_MILLIS, TestGroup};
use crate::model::buckets::{bucket, settings};
use crate::model::versions::locate::{ContentLocation, Reading};
use crate::model::versions::resolve::resolve;
use crate::objects::core::expiry::Policy;
use crate::objects::read::expired::Scan;
use crate::objects::read::{Object, list};

/// A change of `key` in the bucket `ada`.
pub(crate) fn change(key: &str, version: Option<u64>, action: Action) -> Change {
    Change { bucket: "ada".into(), key: key.into(), version, action: Some(action), ..Change::default() }
}

impl TestGroup {
    pub(crate) fn change_object(&mut self, user: &str, change: Change) -> Result<Outcome, String> {
        let command = log::ChangeObjects {
            caller: Some(self.caller(user)),
            changes: vec![change],
            wall_millis: self.now,
            trash_keep_millis: KEEP_MILLIS,
            source: None,
        };
        let reply = self.run(Command::ChangeObjects(command)).map_err(|refusal| refusal.code().to_owned())?;
        let Reply::ObjectsChanged(mut reply) = reply else { panic!("{reply:?}") };
        let outcome = reply.outcomes.remove(0);
        outcome.refusal.clone().map_or(Ok(outcome), |refusal| Err(refusal.code))
    }

    /// Changes `key` in the bucket `ada`, as its owner.
    pub(crate) fn change_key(&mut self, key: &str, version: Option<u64>, action: Action) -> Result<Outcome, String> {
        self.change_object("ada", change(key, version, action))
    }

    pub(crate) fn delete_key(&mut self, key: &str, version: Option<u64>) -> Outcome {
        self.change_key(key, version, Action::Delete(Unit {})).unwrap()
    }

    pub(crate) fn copy_file(&mut self, from: &str, from_version: Option<u64>, to: &str) -> Result<Outcome, String> {
        let copy = wire::CopyFile { from: from.into(), from_version, to: to.into() };
        self.change_key("", None, Action::CopyFile(copy))
    }

    pub(crate) fn configure(&mut self, action: Action) {
        self.change_key("", None, action).unwrap();
    }

    pub(crate) fn enable_versioning(&mut self) {
        self.configure(Action::SetVersioning(VersioningState::Enabled.into()));
    }

    pub(crate) fn with_versioning(mut self, is_enabled: bool) -> Self {
        if is_enabled {
            self.enable_versioning();
        }
        self
    }

    pub(super) fn put_write(&mut self, user: &str, write: wire::Write, content: &[u8]) -> Result<u64, String> {
        let mut command = self.put_command(user, path_of_key("ada", &write.key).unwrap().as_str(), content);
        command.upload.as_mut().unwrap().write = Some(write);
        match self.run(Command::PutFile(command)) {
            Ok(Reply::Upload(upload)) => Ok(upload.upload_id),
            other => Err(other.unwrap_err().code().to_owned()),
        }
    }

    pub(crate) fn put_key(&mut self, user: &str, key: &str, content: &[u8]) -> Result<u64, String> {
        let attributes = Some(wire::Attributes { digests: Some(Default::default()), ..Default::default() });
        self.put_write(user, wire::Write { key: key.into(), attributes, ..Default::default() }, content)
    }

    /// Begins a multipart upload of the key `big`, and returns its id.
    pub(crate) fn begin_multipart(&mut self) -> u64 {
        self.change_key("big", None, Action::CreateMultipart(Default::default())).unwrap().version
    }

    pub(crate) fn put_part(&mut self, multipart: u64, part_number: u32, size: u64) -> u64 {
        let write = wire::Write { key: "big".into(), multipart_id: Some(multipart), part_number, ..Default::default() };
        let opening = log::OpenUpload { write: Some(write), ..self.open_command("ada", "/ada/big") };
        let id = self.open_with(opening).unwrap();
        assert_eq!(self.publish(id, size), "ok");
        id.get()
    }

    pub(crate) fn read(&self, path: &str, version: Option<u64>) -> Option<Vec<u8>> {
        let found = self.resolve("ada", path, version.map(VersionId::new));
        if let ContentLocation::Names(content) = found.ok()?.content.holder { Some(content) } else { None }
    }

    pub(super) fn versions(&self, user: &str) -> Vec<Object> {
        let request =
            wire::ListObjectsRequest { bucket: "ada".into(), limit: 1000, versions: true, ..Default::default() };
        list::objects(&self.tables, self.as_caller(user), &request).unwrap().0
    }

    pub(crate) fn empty_trash_fully(&mut self) {
        self.now += KEEP_MILLIS;
        self.expire(7);
        self.check_accounts();
    }

    /// The command with which a rule of the bucket `ada` removes one version of `key`.
    pub(crate) fn expiry_command(&self, key: &str, version: u64, latest: bool) -> log::ExpireObjects {
        let bucket = self.bucket("ada").id;
        let revision = settings::configuration(&self.tables, bucket).unwrap().revision;
        let versions = vec![log::ExpiredVersion { key: key.into(), version, latest }];
        log::ExpireObjects { bucket_id: bucket.get(), revision, versions, ..Default::default() }
    }

    /// Applies the history limits and lifecycle rules of the bucket `ada` once, as the leader would.
    pub(crate) fn apply_limits(&mut self) {
        let id = self.bucket("ada").id;
        let found = settings::configuration(&self.tables, id).unwrap();
        let mut next = Some(Scan::new(id, Policy::new(found.settings.0.history_limits, found.rules.0.lifecycle)));
        while let Some(scan) = next {
            let expired;
            (expired, next) = scan.step(&self.tables, self.time(), self.now).unwrap();
            let command = log::ExpireObjects { revision: found.revision, trash_keep_millis: KEEP_MILLIS, ..expired };
            self.run(Command::ExpireObjects(command)).unwrap();
        }
        self.check_accounts();
    }
}

pub(crate) fn versioned() -> TestGroup {
    TestGroup::new().with_versioning(true)
}

#[test]
fn shared_content_is_released_only_with_its_last_copy() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/source");
    group.copy_file("/ada/source", None, "/ada/one").unwrap();
    group.copy_file("/ada/one", None, "/ada/two").unwrap();
    assert_eq!(group.user("ada").used_bytes, 300);
    for (path, used, releases) in [("/ada/source", 200, 0), ("/ada/one", 100, 0), ("/ada/two", 0, 1)] {
        let readable = group.resolve("ada", path, None).unwrap();
        assert!(matches!(readable.content.holder, ContentLocation::Clusters(sources) if sources.len() == 1));
        assert_eq!(group.delete("ada", path, false), "ok");
        group.empty_trash_fully();
        assert_eq!((group.user("ada").used_bytes, group.count("outbox")), (used, releases), "{path}");
    }
    assert_eq!(group.count("versions") + group.count("extents") + group.count("retained_versions"), 0);
}

#[test]
fn completing_keeps_the_chosen_parts_and_releases_the_others() {
    let mut group = TestGroup::new();
    let id = group.begin_multipart();
    let (last, replaced) = (group.put_part(id, 9, 7), group.put_part(id, 2, PART_BYTES_MIN));
    let (small, first) = (group.put_part(id, 5, 1), group.put_part(id, 2, PART_BYTES_MIN));
    let mut complete = |parts: &[u64]| {
        let action = wire::CompleteMultipart { multipart_id: id, parts: parts.to_vec(), digests: None };
        group.change_key("big", None, Action::CompleteMultipart(action)).map(|outcome| outcome.size)
    };
    for (parts, code) in
        [(&[][..], "E_PART"), (&[last, first], "E_PART"), (&[replaced], "E_PART"), (&[small, last], "E_PART_TOO_SMALL")]
    {
        assert_eq!(complete(parts), Err(code.to_owned()));
    }
    assert_eq!(complete(&[first, last]), Ok(PART_BYTES_MIN + 7));
    assert_eq!(complete(&[first, last]), Err("E_MULTIPART_NOT_FOUND".to_owned()));
    group.empty_trash_fully();
    assert_eq!((group.user("ada").used_bytes, group.count("outbox")), (PART_BYTES_MIN + 7, 2));

    let path = "/ada/big".parse().unwrap();
    let part_at =
        |offset| resolve(&group.tables, group.as_caller("ada"), &path, None, Reading { offset, ..Reading::default() });
    assert!(part_at(None).is_err(), "a client that cannot read parts must not get the first one");
    for (offset, blob) in [(0, first), (PART_BYTES_MIN - 1, first), (PART_BYTES_MIN, last), (u64::MAX, last)] {
        assert_eq!(part_at(Some(offset)).unwrap().content.part.unwrap().blob.get(), blob);
    }
    assert_eq!(group.delete("ada", "/ada/big", false), "ok");
    group.empty_trash_fully();
    assert_eq!((group.count("versions"), group.count("outbox")), (0, 4));
}

#[test]
fn write_with_a_wrong_assumption_is_refused_at_its_publication() {
    for change in [Action::SetVersioning(VersioningState::Enabled.into()), Action::SetRequiresEncryption(true)] {
        let mut group = TestGroup::new();
        let write = Some(wire::Write { key: "a".into(), assumes_versioning: Some(false), ..Default::default() });
        let [early, late] = [(); 2].map(|()| {
            let opening = log::OpenUpload { write: write.clone(), ..group.open_command("ada", "/ada/a") };
            group.open_with(opening).unwrap()
        });
        assert_eq!(group.publish(early, 1), "ok");
        group.configure(change);
        assert_eq!(group.publish(late, 1), "E_BUCKET_STATE");
    }
}

#[test]
fn commands_by_path_keep_the_history() {
    let mut group = versioned();
    let [first, second, moved] = [("/ada/d/f", b"1"), ("/ada/d/f", b"2"), ("/ada/g", b"3")]
        .map(|(path, content)| group.put_small("ada", path, content).get());
    assert_eq!(group.rename("ada", "/ada/g", "/ada/d/f", true), "ok");
    assert_eq!(group.delete("ada", "/ada/d", true), "E_VERSIONED");
    assert_eq!(group.delete("ada", "/ada/d/f", false), "ok");
    assert_eq!(group.delete("ada", "/ada/d", true), "ok");
    group.empty_trash_fully();
    let listed: Vec<_> = group.versions("ada").iter().map(|it| (!it.is_marker()).then_some(it.version.get())).collect();
    assert_eq!(listed, [None, Some(moved), Some(second), Some(first)]);
    assert_eq!((group.read("/ada/d/f", None), group.read("/ada/d/f", Some(first))), (None, Some(b"1".to_vec())));
    assert_eq!(group.read("/ada/other", Some(first)), None);
}

#[test]
fn locked_version_survives_every_command_until_cluster_time_passes_its_retention() {
    let mut group = versioned();
    group.configure(Action::SetObjectLock(Default::default()));
    group.configure(Action::SetHistoryLimits(wire::HistoryLimits { versions_max: Some(0), age_millis_max: None }));
    let id = group.put_key("ada", "d/f", b"kept").unwrap();
    let end = group.now + 10 * KEEP_MILLIS;
    let retain = |compliance, until_wall_millis| {
        let retention = Some(wire::Retention { compliance, until_wall_millis, until_millis: 0 });
        Change {
            bypass_governance: true,
            ..change("d/f", Some(id), Action::SetRetention(wire::SetRetention { retention }))
        }
    };
    let delete = Change { bypass_governance: true, ..change("d/f", Some(id), Action::Delete(Unit {})) };
    group.change_object("ada", retain(true, end)).unwrap();
    for attempt in [delete.clone(), retain(true, end - 1), retain(false, end)] {
        assert_eq!(group.change_object("root", attempt).unwrap_err(), "E_LOCKED");
    }
    let purge = |path| log::Delete { recursive: true, permanent: true, ..group.delete_command("root", path) };
    for (command, code) in [(purge("/ada/d/f"), "E_LOCKED"), (purge("/ada/d"), "E_VERSIONED")] {
        assert_eq!(group.code(Command::Delete(command)), code);
    }
    assert_eq!(group.delete("root", "/ada/d/f", false), "E_LOCKED");
    assert_eq!(group.rename("root", "/ada/d/f", "/ada/g", false), "E_LOCKED");
    assert_eq!(group.rename("root", "/ada/d", "/ada/e", false), "E_LOCKED");
    let suspend = change("", None, Action::SetVersioning(VersioningState::Suspended.into()));
    assert_eq!(group.change_object("root", suspend).unwrap_err(), "E_BUCKET_STATE");

    group.put_key("ada", "d/f", b"newer").unwrap();
    group.delete_key("d/f", None);
    group.apply_limits();
    group.empty_trash_fully();
    assert_eq!(
        group.change_object("root", change("", None, Action::DeleteBucket(Unit {}))).unwrap_err(),
        "E_NOT_EMPTY"
    );
    assert_eq!(group.read("/ada/d/f", Some(id)), Some(b"kept".to_vec()));
    group.now = end;
    group.change_object("ada", delete).unwrap();
}

#[test]
fn only_a_manager_can_bypass_governance_or_release_a_hold() {
    let mut group = versioned();
    let default_retention = Some(wire::DefaultRetention { compliance: false, days: 1, years: 0 });
    group.configure(Action::SetObjectLock(wire::ObjectLock { default_retention }));
    assert_eq!(group.grant("ada", "/ada", "bob", Rights::ALL.without(Rights::MANAGE)), "ok");
    let id = Some(group.put_small("bob", "/ada/f", b"x").get());
    let delete = |bypass_governance| Change { bypass_governance, ..change("f", id, Action::Delete(Unit {})) };
    for (user, attempt, code) in [
        ("bob", delete(true), Some("E_LOCKED")),
        ("ada", delete(false), Some("E_LOCKED")),
        ("bob", change("f", id, Action::SetLegalHold(true)), None),
        ("ada", delete(true), Some("E_LOCKED")),
        ("bob", change("f", id, Action::SetLegalHold(false)), Some("E_DENIED")),
        ("ada", change("f", id, Action::SetLegalHold(false)), None),
        ("ada", delete(true), None),
    ] {
        assert_eq!(group.change_object(user, attempt.clone()).err().as_deref(), code, "{user}: {attempt:?}");
    }
}

#[test]
fn manager_without_write_releases_the_hold_of_an_earlier_version() {
    let mut group = versioned();
    group.configure(Action::SetObjectLock(wire::ObjectLock { default_retention: None }));
    assert_eq!(group.grant("ada", "/ada", "bob", Rights::READ.union(Rights::MANAGE)), "ok");
    let id = Some(group.put_small("ada", "/ada/f", b"old").get());
    group.put_small("ada", "/ada/f", b"new");
    group.change_key("f", id, Action::SetLegalHold(true)).unwrap();
    group.change_object("bob", change("f", id, Action::SetLegalHold(false))).unwrap();
    group.delete_key("f", id);
}

#[test]
fn history_limit_keeps_exactly_the_newest_versions_across_pages() {
    let mut group = versioned();
    let mut kept = Vec::new();
    for (key, count) in [("a", 9), ("b", 1), ("c", 4), ("d", 11)] {
        let ids: Vec<_> = (0..count).map(|_| group.put_key("ada", key, b"x").unwrap()).collect();
        kept.extend(ids.into_iter().rev().take(3));
    }
    group.delete_key("never-written", None);
    group.configure(Action::SetHistoryLimits(wire::HistoryLimits { versions_max: Some(2), age_millis_max: None }));
    group.apply_limits();
    assert_eq!(group.versions("ada").iter().map(|it| it.version.get()).collect::<Vec<_>>(), kept);
}

#[test]
fn grantee_lists_only_granted_keys_and_cannot_displace_other_files() {
    let mut group = versioned();
    assert_eq!(group.grant("ada", "/ada/a/b", "bob", Rights::WRITE), "ok");
    for key in ["a", "p", "p-x", "p/", "p//x", "p/y", "p0", "q/../p/z", "z/w"] {
        group.put_key("ada", key, b"x").unwrap();
    }
    group.delete_key("z/w", None);
    assert_eq!(group.grant("ada", "/ada/p", "bob", Rights::LIST), "ok");
    assert_eq!(group.versions("bob").iter().map(|it| &it.key).collect::<Vec<_>>(), ["p", "p/", "p//x", "p/y"]);
    assert_eq!(group.put_key("bob", "a/b", b"x").unwrap_err(), "E_DENIED");
    assert_eq!(group.read("/ada/a", None), Some(b"x".to_vec()));
}

#[test]
fn deleting_a_bucket_releases_its_trash_directories_and_uploads() {
    let mut group = TestGroup::new();
    let delete_bucket = change("", None, Action::DeleteBucket(Unit {}));
    let id = group.begin_multipart();
    group.put_part(id, 1, 5);
    group.put("ada", "/ada/d/e/f");
    assert_eq!(group.change_object("ada", delete_bucket.clone()).unwrap_err(), "E_NOT_EMPTY");
    assert_eq!(group.delete("ada", "/ada/d/e/f", false), "ok");
    assert_eq!(group.change_object("bob", delete_bucket.clone()).unwrap_err(), "E_DENIED");
    while group.change_object("ada", delete_bucket.clone()).unwrap().more {}
    group.check_accounts();
    assert!(bucket::by_name(&group.tables, "ada").unwrap().is_none());
    assert_eq!((group.count("versions"), group.count("outbox"), group.user("ada").entries), (0, 2, 0));
}
