//! Every way to add bytes or files below a directory stops at its limit.

use proto::names_log::v1::reply::Body as Reply;
use proto::objects::v1::change::Action;
use proto::objects::v1::origin::Position;
use proto::objects::v1::{CompleteMultipart, CopyObject, Write};

use super::*;
use crate::objects::tests::imports::{origin, with_origin};

struct Row {
    name: &'static str,
    adds_file: bool,
    /// Makes `/ada/p` grow by this size.
    write: fn(&mut TestGroup, usize) -> String,
}

const fn adding(name: &'static str, write: fn(&mut TestGroup, usize) -> String) -> Row {
    Row { name, adds_file: true, write }
}

const fn replacing(name: &'static str, write: fn(&mut TestGroup, usize) -> String) -> Row {
    Row { name, adds_file: false, write }
}

fn code<T>(result: Result<T, String>) -> String {
    result.err().unwrap_or_else(|| "ok".to_owned())
}

/// Stores `/ada/out/x`, and returns its version.
fn put_outside(group: &mut TestGroup, size: usize) -> u64 {
    group.put_small("ada", "/ada/out/x", &vec![1; size]).get()
}

fn upload(group: &mut TestGroup, size_hint: Option<u64>, size: u64, write: Option<Write>) -> Result<u64, String> {
    let opening = log::OpenUpload { size_hint, write, ..group.open_command("ada", "/ada/p/new") };
    let id = group.open_with(opening).map_err(|refusal| refusal.code().to_owned())?;
    let code = group.publish(id, size);
    if code == "ok" { Ok(id.get()) } else { Err(code) }
}

fn create_multipart(group: &mut TestGroup) -> Result<u64, String> {
    Ok(group.change_key("p/new", None, Action::CreateMultipart(Default::default()))?.version)
}

fn upload_part(group: &mut TestGroup, multipart: u64, part_number: u32, size: u64) -> Result<u64, String> {
    let write = Write { key: "p/new".into(), multipart_id: Some(multipart), part_number, ..Write::default() };
    upload(group, Some(size), size, Some(write))
}

fn complete(group: &mut TestGroup, multipart_id: u64, part: u64) -> Result<(), String> {
    let action = Action::CompleteMultipart(CompleteMultipart { multipart_id, parts: vec![part], digests: None });
    group.change_key("p/new", None, action).map(drop)
}

fn upload_in_parts(group: &mut TestGroup, size: u64) -> Result<(), String> {
    let multipart = create_multipart(group)?;
    let part = upload_part(group, multipart, 1, size)?;
    complete(group, multipart, part)
}

fn restore_into_project(group: &mut TestGroup, size: usize, deleted: &str, part: &str) -> String {
    put_outside(group, size);
    ok(group.delete("ada", deleted, true));
    group.restore("ada", group.newest_trash(), part, "/ada/p/new")
}

const ROWS: &[Row] = &[
    adding("inline file", |group, size| group.try_put("ada", "/ada/p/new", size)),
    adding("file in new directories", |group, size| group.try_put("ada", "/ada/p/a/b/new", size)),
    adding("upload", |group, size| code(upload(group, Some(size as u64), size as u64, None))),
    adding("upload of unknown size", |group, size| code(upload(group, None, size as u64, None))),
    replacing("overwrite", |group, size| group.try_put("ada", "/ada/p/f", 60 + size)),
    adding("S3 object", |group, size| code(group.put_key("ada", "p/new", &vec![1; size]))),
    adding("multipart upload", |group, size| code(upload_in_parts(group, size as u64))),
    adding("S3 copy", |group, size| {
        let copy =
            CopyObject { source_key: "out/x".into(), source_version: put_outside(group, size), description: None };
        code(group.change_key("p/new", None, Action::CopyObject(copy)))
    }),
    adding("copy", |group, size| {
        put_outside(group, size);
        code(group.copy_file("/ada/out/x", None, "/ada/p/new"))
    }),
    adding("import", |group, size| {
        group.enable_versioning();
        let attributes = Some(with_origin(origin("v1", 5, Position::NewerThan(0))));
        let mut command = group.put_command("root", "/ada/p/new", &vec![1; size]);
        command.upload.as_mut().unwrap().write = Some(Write { key: "p/new".into(), attributes, ..Write::default() });
        group.code(Command::PutFile(command))
    }),
    adding("move of a file", |group, size| {
        put_outside(group, size);
        group.rename("ada", "/ada/out/x", "/ada/p/new", false)
    }),
    replacing("move over a file", |group, size| {
        put_outside(group, 60 + size);
        group.rename("ada", "/ada/out/x", "/ada/p/f", true)
    }),
    adding("move of a directory", |group, size| {
        put_outside(group, size);
        group.rename("ada", "/ada/out", "/ada/p/a/new", false)
    }),
    adding("restore of a file", |group, size| restore_into_project(group, size, "/ada/out/x", "")),
    adding("restore of a directory", |group, size| restore_into_project(group, size, "/ada/out", "")),
    adding("restore of a part", |group, size| restore_into_project(group, size, "/ada/out", "/ada/out/x")),
    adding("restore into the file's moved directory", |group, size| {
        put_outside(group, size);
        ok(group.delete("ada", "/ada/out/x", false));
        let item = group.newest_trash();
        ok(group.rename("ada", "/ada/out", "/ada/p/out", false));
        group.restore("ada", item, "", "/ada/p/out/x")
    }),
    adding("restore from a snapshot into the file's moved directory", |group, size| {
        put_outside(group, size);
        group.snapshot("s");
        ok(group.delete("ada", "/ada/out/x", false));
        ok(group.rename("ada", "/ada/out", "/ada/p/out", false));
        let code = code(group.begin_restore("s", "out/x", "/ada/p/out/x"));
        group.maintain_snapshots();
        code
    }),
    adding("copy of an earlier version", |group, size| {
        group.enable_versioning();
        let version = put_outside(group, size);
        put_outside(group, 0);
        code(group.copy_file("/ada/out/x", Some(version), "/ada/p/new"))
    }),
    adding("restore from a snapshot", |group, size| {
        put_outside(group, size);
        group.snapshot("s");
        let code = code(group.begin_restore("s", "out", "/ada/p/new"));
        group.maintain_snapshots();
        code
    }),
];

#[test]
fn every_write_fits_up_to_the_limit_and_not_one_byte_more() {
    for row in ROWS {
        for (size, expected, usage) in [(41, "E_QUOTA", "/ada/p 60/100"), (40, "ok", "/ada/p 100/100")] {
            let mut group = with_project();
            assert_eq!((row.write)(&mut group, size), expected, "{} of {size} bytes", row.name);
            assert_eq!(group.byte_quotas(), [usage], "{}", row.name);
            group.check_accounts();
        }
    }
}

#[test]
fn every_new_file_fits_up_to_the_limit_on_files() {
    for row in ROWS {
        for files in [1, 2] {
            let mut group = with_project();
            ok(group.set_path_quota("ada", "/ada/p", None, Some(files)));
            let expected = if row.adds_file && files == 1 { "E_QUOTA" } else { "ok" };
            assert_eq!((row.write)(&mut group, 1), expected, "{} with {files} files", row.name);
        }
    }
}

#[test]
fn directories_and_their_markers_are_no_files() {
    let mut group = with_project();
    ok(group.set_path_quota("ada", "/ada/p", None, Some(2)));
    ok(group.make_directory("ada", "/ada/p/d"));
    group.put_key("ada", "p/marked/", b"").unwrap();
    assert_eq!(["a", "b"].map(|name| group.try_put("ada", &format!("/ada/p/{name}"), 0)), ["ok", "E_QUOTA"]);
    group.put_key("ada", "p/other/", b"").unwrap();
    assert_eq!(group.path_quotas("ada", "/ada/p")[0].used_files, Some(2));
}

#[test]
fn ticket_has_the_room_of_the_directory_apart_from_the_owners_quota() {
    let mut group = with_project();
    let opening = log::OpenUpload { size_hint: None, ..group.open_command("ada", "/ada/p/f") };
    for attempt in ["first", "renewal"] {
        let Ok(Reply::Upload(state)) = group.run(Command::OpenUpload(opening.clone())) else { panic!("{attempt}") };
        assert_eq!((state.size_max, state.directory_size_max), (None, Some(100)), "{attempt}");
    }
}

#[test]
fn parts_count_together_early_and_the_completion_counts_exactly() {
    let mut group = with_project();
    let multipart = create_multipart(&mut group).unwrap();
    upload_part(&mut group, multipart, 1, 30).unwrap();
    assert_eq!(code(upload_part(&mut group, multipart, 2, 11)), "E_QUOTA");
    let part = upload_part(&mut group, multipart, 1, 40).unwrap();
    assert_eq!(code(upload_part(&mut group, multipart, 2, 1)), "E_QUOTA");
    group.check_accounts();
    ok(group.try_put("ada", "/ada/p/late", 1));
    assert_eq!(code(complete(&mut group, multipart, part)), "E_QUOTA");
    ok(group.delete("ada", "/ada/p/late", false));
    complete(&mut group, multipart, part).unwrap();
}

#[test]
fn directory_above_its_limit_accepts_all_that_brings_nothing_in() {
    let mut group = with_project();
    group.enable_versioning();
    group.snapshot("s");
    let large = group.put_small("ada", "/ada/p/f", &[1; 100]).get();
    ok(group.set_path_quota("ada", "/ada/p", Some(10), Some(0)));
    assert_eq!([100, 101, 90].map(|size| group.try_put("ada", "/ada/p/f", size)), ["ok", "E_QUOTA", "ok"]);
    group.copy_file("/ada/p/f", Some(large), "/ada/p/f").unwrap();
    let marker = group.delete_key("p/f", None).version;
    assert_eq!(group.byte_quotas(), ["/ada/p 0/10"]);
    group.delete_key("p/f", Some(marker));
    assert_eq!(group.byte_quotas(), ["/ada/p 100/10"]);
    ok(group.rename("ada", "/ada/p/f", "/ada/p/d/g", false));
    ok(group.rename("ada", "/ada/p/d", "/ada/p/e", false));
    group.begin_restore("s", "p", "").unwrap();
    group.maintain_snapshots();
    assert_eq!(group.byte_quotas(), ["/ada/p 60/10"]);
    group.check_accounts();
}

#[test]
fn trash_takes_no_room_and_returns_beyond_the_limit() {
    let mut group = with_project();
    ok(group.delete("ada", "/ada/p/f", false));
    let item = group.newest_trash();
    ok(group.try_put("ada", "/ada/p/g", 100));
    ok(group.restore("ada", item, "", ""));
    assert_eq!(group.byte_quotas(), ["/ada/p 160/100"]);
    ok(group.delete("ada", "/ada/p/g", false));
    let item = group.newest_trash();
    ok(group.rename("ada", "/ada/p", "/ada/q", false));
    ok(group.restore("ada", item, "", "/ada/q/elsewhere"));
    assert_eq!(group.byte_quotas(), ["/ada/q 160/100"]);
}

#[test]
fn directory_that_was_deleted_file_by_file_brings_in_only_what_fits() {
    let mut group = with_project();
    put_outside(&mut group, 41);
    for path in ["/ada/out/x", "/ada/out"] {
        ok(group.delete("ada", path, false));
    }
    let item = group.newest_trash();
    // The first step restores the empty directory.
    for expected in ["ok", "E_QUOTA"] {
        assert_eq!(group.restore("ada", item, "", "/ada/p/new"), expected);
        assert_eq!(group.byte_quotas(), ["/ada/p 60/100"]);
    }
    ok(group.delete("ada", "/ada/p/f", false));
    ok(group.restore("ada", item, "", "/ada/p/new"));
    assert_eq!(group.byte_quotas(), ["/ada/p 41/100"]);
}

#[test]
fn copy_of_an_earlier_version_needs_room_even_within_its_directory() {
    let mut group = with_project();
    group.enable_versioning();
    let earlier = group.put_small("ada", "/ada/p/f", &[1; 50]).get();
    group.snapshot("s");
    group.put_small("ada", "/ada/p/f", &[1; 51]);
    let by_key = CopyObject { source_key: "p/f".into(), source_version: earlier, description: None };
    assert_eq!(code(group.change_key("p/g", None, Action::CopyObject(by_key))), "E_QUOTA");
    assert_eq!(code(group.copy_file("/ada/p/f", Some(earlier), "/ada/p/g")), "E_QUOTA");
    for version in [None, Some(earlier)] {
        assert_eq!(code(group.copy_file("/ada@s/p/f", version, "/ada/p/g")), "E_QUOTA", "{version:?}");
    }
    assert_eq!(group.byte_quotas(), ["/ada/p 51/100"]);
}

#[test]
fn quotas_nest_and_a_move_counts_only_against_those_that_it_enters() {
    let mut group = with_project();
    for name in ["a", "b", "c", "d"] {
        ok(group.make_directory("ada", &format!("/ada/p/{name}")));
        ok(group.set_path_quota("ada", &format!("/ada/p/{name}"), Some(50), None));
    }
    assert_eq!([41, 40].map(|size| group.try_put("ada", "/ada/p/d/x", size)), ["E_QUOTA", "ok"]);
    ok(group.rename("ada", "/ada/p/d/x", "/ada/p/c/x", false));
    assert_eq!(group.rename("ada", "/ada/p/f", "/ada/p/d/f", false), "E_QUOTA");
    ok(group.try_put("ada", "/ada/other", 1000));
}
