//! Imported versions: their order, ids, times and locks, and who may write them.

use common::ids::VersionId;
use proto::names_log::v1 as log;
use proto::objects::v1::change::Action;
use proto::objects::v1::origin::Position::{self, NewerThan, OlderThan};
use proto::objects::v1::{Attributes, Change, Origin, Outcome, Unit, VersioningState};
use proto::objects::{UNKNOWN_VERSION, etag, import_digest, key_digest, v1 as wire, version_id};
use proto::rights::Rights;

use super::objects::{change, versioned};
use crate::core::attributes::DAY_MILLIS;
use crate::machine::fixture::TestGroup;
use crate::model::access::heirs;
use crate::model::command::LogCommand;
use crate::model::levels;
use crate::model::names::past_imports;
use crate::model::upgrade::migrations;
use crate::model::versions::version;
use crate::objects::read::{Object, list};

pub(crate) fn origin(id: &str, modified_wall_millis: u64, position: Position) -> Origin {
    Origin {
        source: "source".into(),
        version_id: id.into(),
        modified_wall_millis,
        etag: "foreign".into(),
        position: Some(position),
        ..Origin::default()
    }
}

pub(crate) fn with_origin(origin: Origin) -> Attributes {
    Attributes { origin: Some(Box::new(origin)), ..Attributes::default() }
}

fn write(attributes: Attributes) -> wire::Write {
    wire::Write { key: "k".into(), attributes: Some(attributes), ..Default::default() }
}

fn id_of(object: &Object) -> String {
    version_id(object.version.get(), Some(&object.attributes))
}

impl TestGroup {
    fn import(&mut self, id: &str, millis: u64, position: Position) -> Result<u64, String> {
        self.put_write("root", write(with_origin(origin(id, millis, position))), b"content")
    }

    fn import_marker(&mut self, id: &str, millis: u64, position: Position) -> Result<u64, String> {
        let action = Action::ImportMarker(origin(id, millis, position));
        self.change_object("root", change("k", None, action)).map(|outcome| outcome.version)
    }

    /// Imports one version per character, newest first. Capitals are delete markers.
    fn import_all(&mut self, ids: &str, mut position: Position) -> Vec<u64> {
        let import = |id: char| {
            let add = if id.is_uppercase() { Self::import_marker } else { Self::import };
            let number = add(self, &id.to_string(), 5, position).unwrap();
            position = OlderThan(number);
            number
        };
        ids.chars().map(import).collect()
    }

    fn delete_id(&mut self, id: &str) -> Outcome {
        let delete = change("k", Some(id.parse().unwrap_or(UNKNOWN_VERSION)), Action::Delete(Unit {}));
        self.change_object("ada", Change { version_id: id.into(), ..delete }).unwrap()
    }

    pub(crate) fn version_ids(&self) -> String {
        self.check_accounts();
        self.versions("ada").iter().map(id_of).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn versions_take_their_position_once_and_keep_their_time() {
    let mut group = versioned();
    let numbers = group.import_all("dEfgjk", NewerThan(0));
    group.import_all("hI", OlderThan(numbers[3]));
    group.import_all("Abc", NewerThan(numbers[0]));
    for id in ["A", "d", "I"] {
        assert_eq!(group.import(id, 5, OlderThan(numbers[5])).unwrap_err(), "E_EXISTS");
    }
    for outdated in [NewerThan(0), NewerThan(numbers[0]), OlderThan(0), OlderThan(u64::MAX)] {
        assert_eq!(group.import("x", 5, outdated).unwrap_err(), "E_PRECONDITION");
    }
    assert!(group.versions("ada").iter().all(|object| object.entry.modified_wall_millis == 5));
    let written = [b"1", b"2"].map(|content| group.put_key("ada", "k", content).unwrap());
    assert_eq!(group.version_ids(), format!("{} {} A b c d E f g h I j k", written[1], written[0]));
}

#[test]
fn only_an_administrator_writes_an_origin_and_only_a_valid_one() {
    let mut group = versioned();
    let valid = origin("a", 5, NewerThan(0));
    let attributes = with_origin(valid.clone());
    let description = wire::Description { attributes: Some(attributes.clone()), ..Default::default() };
    let multipart_id = group.begin_multipart();
    let parts = vec![group.put_part(multipart_id, 1, 1), group.put_part(multipart_id, 2, 1)];
    let parts = Some(wire::CompleteMultipart { multipart_id, parts, digests: None });
    let complete = Action::CompleteImport(wire::CompleteImport { parts, origin: Some(valid.clone()) });
    let access_key = group.create_key("root", "/", Rights::ALL).unwrap();
    for user in ["ada", &access_key] {
        assert_eq!(group.put_write(user, write(attributes.clone()), b"content").unwrap_err(), "E_DENIED");
        for action in [
            Action::ImportMarker(valid.clone()),
            Action::ImportMultipart(description.clone()),
            Action::CreateMultipart(description.clone()),
            Action::ImportAttributes(attributes.clone()),
            complete.clone(),
        ] {
            assert_eq!(group.change_object(user, change("big", None, action)).unwrap_err(), "E_DENIED");
        }
    }
    let source_version = group.change_object("root", change("big", None, complete)).unwrap().version;
    let copy = wire::CopyObject { source_key: "big".into(), source_version, description: Some(description) };
    assert_eq!(group.change_key("k", None, Action::CopyObject(copy)).unwrap_err(), "E_INVALID");
    let by_path = wire::Write { by_path: Some(Default::default()), ..write(attributes) };
    assert_eq!(group.put_write("ada", by_path, b"content").unwrap_err(), "E_INVALID");
    for (id, millis) in [("null", 5), ("a\n", 5), ("a", u64::MAX)] {
        assert_eq!(group.import(id, millis, NewerThan(0)).unwrap_err(), "E_INVALID");
    }
    assert_eq!(group.version_ids(), "a");
}

#[test]
fn null_version_replaces_only_an_older_one_from_its_source() {
    for state in [VersioningState::Enabled, VersioningState::Suspended] {
        let mut group = versioned();
        group.configure(Action::SetVersioning(state.into()));
        let null = group.import("", 5, NewerThan(0)).unwrap();
        let numbers = group.import_all("ab", NewerThan(null));
        assert_eq!(group.version_ids(), "a b null");
        assert_eq!(group.import("", 5, NewerThan(numbers[0])).unwrap_err(), "E_EXISTS");
        assert_eq!(group.import("", 4, NewerThan(numbers[0])).unwrap_err(), "E_PRECONDITION");
        group.import("", 6, OlderThan(numbers[0])).unwrap();
        assert_eq!(group.version_ids(), "a null b");
        group.import_marker("", 7, NewerThan(numbers[0])).unwrap();
        assert_eq!(group.version_ids(), "null a b");
        assert_eq!(group.count("trash"), 2);
    }
    let mut group = TestGroup::new();
    assert_eq!(group.import_marker("A", 5, NewerThan(0)).unwrap_err(), "E_BUCKET_STATE");
    let written = group.put_key("ada", "k", b"mine").unwrap();
    for id in ["", "a"] {
        assert_eq!(group.import(id, DAY_MILLIS, NewerThan(written)).unwrap_err(), "E_PRECONDITION");
    }
}

#[test]
fn import_adds_no_default_retention_and_undoes_no_local_lock() {
    let mut group = versioned();
    let default_retention = Some(wire::DefaultRetention { compliance: true, days: 1, years: 0 });
    group.configure(Action::SetObjectLock(wire::ObjectLock { default_retention }));
    let null = group.import("", 5, NewerThan(0)).unwrap();
    assert_eq!(group.versions("ada")[0].attributes.retention, None);
    let retention = Some(wire::Retention { compliance: true, until_wall_millis: 9, until_millis: 0 });
    let update = Action::ImportAttributes(Attributes { retention, ..with_origin(origin("", 5, NewerThan(0))) });
    group.change_object("root", change("k", Some(null), update.clone())).unwrap();
    assert_eq!(group.versions("ada")[0].attributes.retention.unwrap().until_wall_millis, 9);

    group.change_key("k", None, Action::SetLegalHold(true)).unwrap();
    assert_eq!(group.change_object("root", change("k", Some(null), update)).unwrap_err(), "E_PRECONDITION");
    assert_eq!(group.import("", 6, NewerThan(null)).unwrap_err(), "E_LOCKED");
    assert_eq!(group.import_marker("", 6, NewerThan(null)).unwrap_err(), "E_LOCKED");
}

#[test]
fn numeric_id_selects_only_the_version_that_shows_it() {
    let mut group = versioned();
    let upload = group.open("ada", "/ada/k");
    let newest = group.import(&upload.get().to_string(), 5, NewerThan(0)).unwrap();
    assert_eq!(group.publish(upload, 1), "E_UPLOAD_ABORTED");
    let older = group.import(&newest.to_string(), 5, OlderThan(newest)).unwrap();
    assert_eq!([(); 2].map(|()| group.delete_id(&newest.to_string()).version), [older, 0]);

    group.import("50", 5, OlderThan(newest)).unwrap();
    let written = group.put_key("ada", "k", b"mine").unwrap();
    assert!(written > 50);
    assert_eq!(group.import(&written.to_string(), 5, OlderThan(newest)).unwrap_err(), "E_PRECONDITION");
}

#[test]
fn listing_continues_after_a_deleted_imported_version() {
    for (limit, kept) in [(1, ""), (2, ""), (3, ""), (2, "ab"), (3, "a")] {
        let mut group = versioned();
        group.import_all("abcDefg", NewerThan(0));
        let mut request =
            wire::ListObjectsRequest { bucket: "ada".into(), limit, versions: true, ..Default::default() };
        let mut listed = String::new();
        while !listed.ends_with('g') {
            let page = list::objects(&group.tables, group.as_caller("ada"), &request).unwrap().0;
            request.after_key = "k".into();
            request.after_version = Some(UNKNOWN_VERSION);
            request.after_version_id = id_of(page.last().unwrap());
            listed.extend(page.iter().map(id_of));
            assert!("abcDefg".starts_with(&listed), "{listed} in pages of {limit}");
            for id in page.iter().map(id_of).filter(|id| !kept.contains(id)) {
                assert_eq!(group.delete_id(&id).version_id(), id);
            }
        }
        assert_eq!(group.count("imported_history") == 0, kept.len() < 2);
    }
}

#[test]
fn copies_and_moves_keep_the_etag_and_duplicate_no_id() {
    let mut group = versioned();
    let moved = group.import("a", 5, NewerThan(0)).unwrap();
    let copied = group.copy_file("/ada/k", None, "/ada/copy").unwrap().version;
    assert_eq!(group.rename("ada", "/ada/k", "/ada/moved", false), "ok");
    assert_eq!(group.version_ids(), format!("{copied} a"));
    for object in group.versions("ada") {
        assert_eq!(etag(Some(&object.attributes), &[]), "foreign");
        assert!(object.attributes.origin.unwrap().source.is_empty());
    }
    group.import("a", 5, NewerThan(0)).unwrap();
    assert_eq!(group.rename("ada", "/ada/moved", "/ada/k", true), "ok");
    assert_eq!(group.version_ids(), format!("{copied} {moved} a"));
    assert_eq!(group.delete_id(&moved.to_string()).version, moved);
}

#[test]
fn lifecycle_counts_from_the_midnight_after_the_successor() {
    let mut group = versioned();
    group.now = 13 * DAY_MILLIS - 1_000;
    let rule = wire::LifecycleRule {
        enabled: true,
        noncurrent_days: Some(2),
        expire_markers: Some(true),
        ..Default::default()
    };
    group.configure(Action::SetLifecycle(wire::LifecycleRules { rules: vec![rule] }));
    let marker = group.import_marker("A", 10 * DAY_MILLIS + 1, NewerThan(0)).unwrap();
    group.apply_limits();
    let version = group.import("b", DAY_MILLIS, OlderThan(marker)).unwrap();
    group.import("c", 5, OlderThan(version)).unwrap();
    for (step_millis, left) in [(0, "A b"), (1_000, "A"), (DAY_MILLIS, "")] {
        group.now += step_millis;
        group.apply_limits();
        assert_eq!(group.version_ids(), left);
    }
}

#[test]
fn upgrade_remembers_earlier_imports_even_if_moved_or_deleted() {
    let mut group = TestGroup::at_level(levels::PREVIOUS_LEVEL);
    group.enable_versioning();
    group.import_all("abCd", NewerThan(0));
    group.delete_id("b");
    assert_eq!(group.rename("ada", "/ada/k", "/ada/moved", false), "ok");
    for number in 0..100 {
        group.put("ada", &format!("/ada/later{number}"));
    }
    group.migrate(levels::PAST_IMPORTS);
    assert!(past_imports::is_scanning(&group.tables).unwrap());
    group.expire(1);
    assert!(!past_imports::is_scanning(&group.tables).unwrap());

    let bucket = group.bucket("ada").id;
    let was_imported =
        |key: &str, id: &str| past_imports::contains(&group.tables, bucket, key, &origin(id, 5, NewerThan(0))).unwrap();
    for id in ["a", "b", "C", "d"] {
        assert!(was_imported("k", id), "{id}");
    }
    assert!(!was_imported("k", "e") && !was_imported("moved", "a"));
}

#[test]
fn imports_of_older_tables_are_carried_to_another_installation_by_an_administrator() {
    let mut source = TestGroup::at_level(levels::PREVIOUS_LEVEL);
    source.import("", 5, NewerThan(0)).unwrap();
    assert_eq!(source.rename("ada", "/ada/k", "/ada/moved", false), "ok");
    migrations::add_past_imports(&source.tables).unwrap();
    let digest: Vec<u8> = raft_server::row::one(&source.tables, "SELECT digest FROM past_imports", []).unwrap();
    let imported = origin("", 5, NewerThan(0));
    assert_eq!(digest, import_digest(key_digest("k"), &imported));

    let mut target = TestGroup::new();
    let remember = |digests: Vec<u8>| change("", None, Action::RememberImports(digests.into()));
    assert_eq!(target.change_object("ada", remember(digest.clone())).unwrap_err(), "E_DENIED");
    for invalid in [vec![0; 17], digest.repeat(1025)] {
        assert_eq!(target.change_object("root", remember(invalid)).unwrap_err(), "E_INVALID");
    }
    let bucket = target.bucket("ada").id;
    assert!(!past_imports::contains(&target.tables, bucket, "k", &imported).unwrap());
    target.change_object("root", remember(digest)).unwrap();
    assert!(past_imports::contains(&target.tables, bucket, "k", &imported).unwrap());
}

#[test]
fn owner_that_an_administrator_names_is_not_the_writer_and_survives_a_restore() {
    let owned_by = |name: &str| write(Attributes { owner: name.to_owned(), ..Attributes::default() });
    let row = |group: &TestGroup, id: u64| version::referenced(&group.tables, VersionId::new(id)).unwrap();
    let mut group = versioned();
    assert_eq!(group.put_write("ada", owned_by("bob"), b"content").unwrap_err(), "E_DENIED");

    let ids = ["bob", "bob", "zoe"].map(|name| group.put_write("root", owned_by(name), b"content").unwrap());
    let [first, second, of_unknown] = ids.map(|id| row(&group, id));
    let bob = group.user("bob").id;
    assert_ne!(first.user, bob);
    assert_eq!(heirs::owner(&group.tables, first.user).unwrap(), bob);
    assert_eq!([second.user, of_unknown.user], [first.user, group.user("root").id]);
    assert!(first.attributes().owner.is_empty());

    for (to, writer) in [("/ada/k", first.user), ("/ada/copy", group.user("ada").id)] {
        let copy = group.copy_file("/ada/k", Some(first.id.get()), to).unwrap();
        assert_eq!(row(&group, copy.version).user, writer, "{to}");
    }
    group.check_accounts();
}

#[test]
fn command_that_names_an_owner_does_not_fit_the_previous_level() {
    for (owner, fits) in [("", true), ("bob", false)] {
        let attributes = Attributes { owner: owner.to_owned(), ..Attributes::default() };
        let upload = log::OpenUpload { write: Some(write(attributes.clone())), ..Default::default() };
        assert_eq!(upload.declare().level <= levels::PREVIOUS_LEVEL, fits);
        let new = wire::Description { attributes: Some(attributes.clone()), ..Default::default() };
        for action in [
            Action::CopyObject(wire::CopyObject { description: Some(new.clone()), ..Default::default() }),
            Action::CreateMultipart(new.clone()),
            Action::ImportMultipart(new),
            Action::ImportAttributes(attributes),
        ] {
            let changes = vec![Change { action: Some(action), ..Change::default() }];
            let command = log::ChangeObjects { changes, ..Default::default() };
            assert_eq!(command.declare().level <= levels::PREVIOUS_LEVEL, fits, "{command:?}");
        }
    }
}

#[test]
fn salvage_finds_imports_beyond_the_first_step_of_the_scan() {
    for is_upgraded in [false, true] {
        let mut source = TestGroup::at_level(levels::PREVIOUS_LEVEL);
        source.import("", 5, NewerThan(0)).unwrap();
        for number in 0..100 {
            source.put("ada", &format!("/ada/later{number}"));
        }
        if is_upgraded {
            source.migrate(levels::PAST_IMPORTS);
        }
        migrations::add_past_imports(&source.tables).unwrap();
        assert_eq!(source.count("past_imports"), 1, "upgraded: {is_upgraded}");
    }
}
