//! Tests which staged versions are adopted, and where.

mod folds;

use common::time::ClusterTime;
use consensus::{DivergenceContext, RebuildContext, Timeline};
use prost::Message;
use proto::backup::v1::{Origin, StoredVersion, Versions};
use proto::metadata::MODE;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::recovery::Step;
use proto::names_log::v1::reply::Body as Reply;
use proto::objects::v1::origin::Position;
use proto::rights::Rights;

use super::*;
use crate::buckets::tests::places;
use crate::core::update::to_map;
use crate::machine::fixture::{ALPHA, TestGroup};
use crate::model::backups::{origin, staged};
use crate::model::buckets::bucket;
use crate::model::clusters;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::names::tree;
use crate::objects::tests::imports;
use crate::objects::tests::objects::versioned;

const BETA: [u8; 16] = [0xb2; 16];
const TIMELINE: u64 = 1_000_000;

pub(crate) fn read_tables(tables: &rusqlite::Connection) -> rusqlite::Result<()> {
    raft_server::row::all::<staged::Row>(tables, "SELECT * FROM adoptions", []).map(drop)
}

fn roll_back(group: &TestGroup) {
    rebuild(group, true);
}

pub(crate) fn rebuild(group: &TestGroup, from_backup: bool) {
    let at = RebuildContext {
        timeline: Timeline::new(TIMELINE),
        now: ClusterTime::from_millis(group.now + 1_000_000),
        from_backup,
    };
    recovery::start_timeline(&group.tables, &at).unwrap();
}

fn origin_at(group: &TestGroup, version: u64, path: &str) -> Origin {
    let bucket = bucket::by_name(&group.tables, path.split('/').nth(1).unwrap()).unwrap();
    let (bucket_id, owner_id) = bucket.map_or((99, 99), |bucket| (bucket.id.get(), bucket.owner.get()));
    Origin { version, path: path.to_owned(), bucket_id, owner_id, user_id: 99, ..Origin::default() }
}

fn stored(origin: &Origin, size: u64) -> StoredVersion {
    let (id, digest) = (origin.version, vec![origin.version as u8; 32].into());
    StoredVersion { id, size, digest, published: true, origin: origin.encode_to_vec().into(), ..Default::default() }
}

pub(crate) fn step(group: &mut TestGroup, cluster: [u8; 16], step: Step) -> Reply {
    group.run(Command::Recovery(log::Recovery { cluster_id: cluster.to_vec().into(), step: Some(step) })).unwrap()
}

fn stage(group: &mut TestGroup, cluster: [u8; 16], versions: &[StoredVersion]) {
    step(group, cluster, Step::StageAdoptions(log::AdoptCopies { versions: versions.to_vec() }));
}

fn stage_paths(group: &mut TestGroup, cluster: [u8; 16], files: &[(u64, &str)]) {
    let versions: Vec<_> = files.iter().map(|(id, path)| stored(&origin_at(group, *id, path), 10)).collect();
    stage(group, cluster, &versions);
}

/// Returns the version and the path of each adopted file, with a star if it is superseded.
fn adopt(group: &mut TestGroup) -> Vec<String> {
    let command = log::AdoptFiles { user_id: group.user("root").id.get(), ..Default::default() };
    let (mut files, mut more) = (Vec::new(), true);
    while more {
        let Reply::Adopted(page) = step(group, ALPHA, Step::AdoptFiles(command)) else { panic!("another reply") };
        let line = |it: &RecoveredFile| format!("{} {}{}", it.version, it.path, if it.superseded { "*" } else { "" });
        files.extend(page.adopted.iter().map(line));
        more = page.more;
    }
    group.check_accounts();
    files
}

#[test]
fn versions_return_in_order_with_their_copies_and_replace_nothing_newer() {
    let mut group = TestGroup::new();
    group.register("beta", BETA).unwrap();
    group.put("ada", "/ada/a");
    roll_back(&group);
    group.put("ada", "/ada/rewritten");
    for _ in 0..2 {
        stage_paths(&mut group, ALPHA, &[(102, "/ada/a"), (103, "/ada/rewritten"), (104, "/ada/d/e")]);
    }
    stage_paths(&mut group, BETA, &[(101, "/ada/a")]);
    let copy = StoredVersion { id: 105, ..stored(&Origin { version: 104, ..Origin::default() }, 10) };
    stage(&mut group, BETA, &[copy]);
    assert_eq!(adopt(&mut group), ["101 /ada/a", "102 /ada/a", "103 /ada/rewritten*", "104 /ada/d/e"]);
    assert_eq!(group.count("locations WHERE version_id = 104 AND stored_as IN (104, 105)"), 2);
    // The trash is off, but keeps the replaced versions.
    assert_eq!((group.count("trash WHERE due_millis > 86400000"), group.count("outbox")), (3, 0));

    stage_paths(&mut group, ALPHA, &[(102, "/ada/a")]);
    assert_eq!(adopt(&mut group), [""; 0]);
}

#[test]
fn time_decides_which_version_becomes_current() {
    let mut group = TestGroup::new();
    roll_back(&group);
    let versions = [(102, 1), (101, 2)].map(|(id, modified_wall_millis)| StoredVersion {
        modified_wall_millis,
        ..stored(&origin_at(&group, id, "/ada/a"), 10)
    });
    stage(&mut group, ALPHA, &versions);
    assert_eq!(adopt(&mut group), ["102 /ada/a", "101 /ada/a"]);
}

#[test]
fn deleted_discarded_and_later_versions_are_not_adopted() {
    let mut group = TestGroup::new();
    let deleted = group.put("ada", "/ada/deleted");
    group.delete("ada", "/ada/deleted", false);
    group.now += 1_000_000;
    group.expire(10);
    let open = group.open("ada", "/ada/open").get();
    roll_back(&group);
    let files = [(deleted.get(), "/ada/deleted"), (open, "/ada/open"), (101, "/ada/x"), (TIMELINE + 5, "/ada/y")];
    stage_paths(&mut group, ALPHA, &files);
    step(&mut group, ALPHA, Step::ReleaseUnreferenced(Versions { ids: vec![101] }));
    assert_eq!(adopt(&mut group), [format!("{open} /ada/open")]);
}

#[test]
fn divergence_skips_the_lost_ids_and_recovers_their_files() {
    let mut group = TestGroup::new();
    let deleted = group.put("ada", "/ada/deleted");
    group.delete("ada", "/ada/deleted", false);
    group.now += 1_000_000;
    group.expire(10);
    let open = group.open("ada", "/ada/open").get();
    // The clock of the second leader is behind.
    for first_id in [TIMELINE, 0] {
        let at = DivergenceContext { first_id, now: group.time() };
        recovery::hold_content(&group.tables, &at).unwrap();
    }
    assert!(group.put("ada", "/ada/rewritten").get() > TIMELINE);
    stage_paths(&mut group, ALPHA, &[(deleted.get(), "/ada/deleted"), (open, "/ada/open"), (101, "/ada/rewritten")]);
    assert_eq!(adopt(&mut group), [format!("{open} /ada/open"), "101 /ada/rewritten*".to_owned()]);
}

#[test]
fn neither_an_heir_nor_a_group_becomes_the_writer_of_an_adopted_file() {
    use log::change_access::Change;

    let mut group = TestGroup::new();
    let leaver = group.user("bob").id;
    let project = log::CreateBucket { name: "project".into(), owner: "group:lab".into(), quota_bytes: None };
    let hand_over = log::HandOverUser { name: "bob".into(), heir: "ada".into() };
    for change in [Change::CreateGroup("lab".into()), Change::CreateBucket(project), Change::HandOverUser(hand_over)] {
        assert_eq!(group.change("root", change), "ok");
    }
    roll_back(&group);
    let of_leaver = Origin { user_id: leaver.get(), ..origin_at(&group, 101, "/project/of-bob") };
    let of_later_user = origin_at(&group, 102, "/project/other");
    stage(&mut group, ALPHA, &[stored(&of_leaver, 10), stored(&of_later_user, 10)]);
    assert_eq!(adopt(&mut group), ["101 /project/of-bob", "102 /project/other"]);
    let writers = [101, 102].map(|id| version::referenced(&group.tables, VersionId::new(id)).unwrap().user);
    assert_eq!(writers, [leaver, group.user("root").id]);
}

#[test]
fn file_without_a_safe_path_goes_to_a_private_lost_and_found() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/file");
    group.make_directory("ada", "/ada/directory");
    roll_back(&group);
    stage_paths(&mut group, ALPHA, &[(101, "/ada/directory"), (102, "/ada/file/x"), (103, "/new/a"), (104, "/new/a")]);
    let transferred = Origin { owner_id: group.user("bob").id.get(), ..origin_at(&group, 105, "/ada/of-bob") };
    let hinted = Origin { version: 106, path: "/ada/file".into(), ..Origin::default() };
    let unreadable = StoredVersion { unreadable: true, ..stored(&origin_at(&group, 107, "/ada/b"), 10) };
    let unknown = StoredVersion { origin: Default::default(), ..stored(&origin_at(&group, 108, "/ada/c"), 10) };
    stage(&mut group, ALPHA, &[stored(&transferred, 10), stored(&hinted, 10), unreadable, unknown]);
    let expected = [
        "101 /root/lost+found/ada/directory",
        "102 /root/lost+found/ada/file/x",
        "103 /root/lost+found/new/a.~103~",
        "104 /root/lost+found/new/a",
        "105 /root/lost+found/ada/of-bob",
        "106 /root/lost+found/ada/file.~106~",
        "107 /root/lost+found/ada/b.~maybe-partial-107~",
        "108 /root/lost+found/~108~",
    ];
    assert_eq!(adopt(&mut group), expected);

    group.grant("root", "/root", "bob", Rights::READ);
    stage_paths(&mut group, ALPHA, &[(109, "/new/b")]);
    assert_eq!(adopt(&mut group), ["109 /lost-found/lost+found/new/b"]);
}

#[test]
fn file_in_lost_and_found_keeps_its_place_or_else_its_cluster() {
    let mut group = TestGroup::new();
    group.register("beta", BETA).unwrap();
    group.set_bucket(places::place("alpha"));
    group.make_directory("ada", "/ada/directory");
    group.make_directory("bob", "/bob/directory");
    roll_back(&group);
    stage_paths(&mut group, ALPHA, &[(101, "/ada/directory"), (102, "/bob/directory"), (103, "/new/a")]);
    stage_paths(&mut group, BETA, &[(104, "/new/b")]);
    let expected = [
        "101 /lost-found/lost+found/ada/directory",
        "102 /root/lost+found/bob/directory",
        "103 /lost-found/lost+found/new/a",
        "104 /lost-found-2/lost+found/new/b",
    ];
    assert_eq!(adopt(&mut group), expected);
    let place_of = |name| clusters::place::of(&group.tables, group.bucket(name).id).unwrap().names().join(",");
    assert_eq!(["root", "lost-found", "lost-found-2"].map(place_of), ["", "alpha", "beta"]);
}

#[test]
fn missing_parents_of_an_adopted_file_are_private() {
    let mut group = TestGroup::new();
    group.make_directory("ada", "/ada/kept");
    roll_back(&group);
    stage_paths(&mut group, ALPHA, &[(101, "/ada/kept/lost/deeper/f")]);
    adopt(&mut group);
    let mut directory = group.bucket("ada").directory;
    for (name, mode) in [("kept", None), ("lost", Some("0700")), ("deeper", Some("0700"))] {
        directory = tree::child(&group.tables, directory, name).unwrap().unwrap();
        let entries = to_map(&tree::metadata(&group.tables, directory).unwrap().entries);
        assert_eq!(entries.get(MODE).map(String::as_str), mode, "{name}");
    }
}

#[test]
fn origin_keeps_the_mode_of_a_file_with_large_metadata() {
    let mut group = TestGroup::new();
    let entry = |key: &str, value: String| log::Metadata { key: key.to_owned(), value };
    let metadata = vec![entry("note", "x".repeat(5000)), entry(MODE, "0600".to_owned())];
    let command = log::OpenUpload { metadata, ..group.open_command("ada", "/ada/a") };
    let id = group.open_with(command).unwrap();
    group.publish(id, 10);
    let origin = origin::of_upload(&group.tables, id).unwrap();
    assert_eq!(decode_metadata(&origin).entries, [entry(MODE, "0600".to_owned())]);
}

#[test]
fn keys_and_multipart_uploads_are_put_together_again() {
    let mut group = TestGroup::new();
    roll_back(&group);
    let by_key = |version, key: &str| Origin {
        key: key.to_owned(),
        ..origin_at(&group, version, path_of_key("ada", key).unwrap().as_str())
    };
    let part = |version, key, multipart_id, part_number, size| {
        stored(&Origin { multipart_id, part_number, ..by_key(version, key) }, size)
    };
    let versions = [
        part(102, "whole", 101, 2, 7),
        part(103, "whole", 101, 1, PART_BYTES_MIN),
        part(104, "whole", 101, 2, 9),
        part(111, "cut", 110, 1, PART_BYTES_MIN),
        stored(&by_key(120, "a//b"), 10),
    ];
    stage(&mut group, ALPHA, &versions);
    let alias = format!("120 {}", path_of_key("ada", "a//b").unwrap());
    assert_eq!(adopt(&mut group), ["101 /ada/whole", "110 /root/lost+found/ada/cut.~maybe-partial-110~", &alias]);
    let parts = extents::all(&group.tables, VersionId::new(101)).unwrap();
    assert_eq!(
        Vec::from_iter(parts.iter().map(|it| (it.blob.get(), it.start_bytes))),
        [(103, 0), (104, PART_BYTES_MIN)]
    );
    assert_eq!((group.count("aliases WHERE rest = '/b'"), group.count("multiparts")), (1, 0));
}

#[test]
fn origin_names_the_path_the_bucket_and_the_uploader() {
    let mut group = TestGroup::new();
    let id = group.put("ada", "/ada/a");
    let expected = Origin { user_id: group.user("ada").id.get(), ..origin_at(&group, id.get(), "/ada/a") };
    assert_eq!(origin::of_upload(&group.tables, id.upload()).unwrap(), expected);
}

#[test]
fn origin_of_a_part_names_its_key_its_upload_and_its_number() {
    let mut group = TestGroup::new();
    let upload = group.begin_multipart();
    let part = VersionId::new(group.put_part(upload, 2, 7));
    let origin = origin::of_upload(&group.tables, part.upload()).unwrap();
    assert_eq!((origin.key.as_str(), origin.multipart_id, origin.part_number), ("big", upload, 2));
}

#[test]
fn copy_that_a_repair_rewrote_replaces_the_listed_one() {
    let mut group = TestGroup::new();
    let file = group.put("ada", "/ada/a");
    roll_back(&group);
    let original = stored(&Origin { version: file.get(), ..Origin::default() }, 100);
    let other_content = StoredVersion { id: 300, digest: vec![0xee; 32].into(), ..original.clone() };
    let [older, newer] = [100, 200].map(|id| StoredVersion { id, ..original.clone() });
    step(&mut group, ALPHA, Step::AdoptCopies(log::AdoptCopies { versions: vec![newer, older, other_content] }));
    let places = recovery::version_locations(&group.tables, file).unwrap();
    assert_eq!(places, [(ClusterNumber::new(1), VersionId::new(200))]);
}

#[test]
fn imported_versions_return_in_their_original_order() {
    let mut group = versioned();
    roll_back(&group);
    let versions = [(101, "b", 30), (102, "c", 20), (103, "d", 10), (104, "a", 40)].map(|(id, imported_id, millis)| {
        let attributes = Some(imports::with_origin(imports::origin(imported_id, millis, Position::NewerThan(0))));
        let metadata = log::MetadataList { attributes, ..Default::default() }.encode_to_vec().into();
        StoredVersion {
            modified_wall_millis: id,
            ..stored(&Origin { metadata, ..origin_at(&group, id, "/ada/k") }, 10)
        }
    });
    stage(&mut group, ALPHA, &versions);
    adopt(&mut group);
    assert_eq!(group.version_ids(), "a b c d");
    assert_eq!(group.count("versions WHERE modified_wall_millis <= 40"), 4);
}
