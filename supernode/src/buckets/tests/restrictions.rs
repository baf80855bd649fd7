//! A bucket's limits on the size and the extension of its files.

use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;

use crate::machine::fixture::TestGroup;

pub(crate) fn restrict(group: &mut TestGroup, bytes: Option<u64>, extensions: &[&str]) -> String {
    let change = log::UpdateBucket {
        name: "ada".into(),
        max_file_size: Some(log::SizeLimit { bytes }),
        allowed_extensions: Some(log::Extensions { extensions: extensions.iter().map(|it| (*it).into()).collect() }),
        ..Default::default()
    };
    group.change("root", Change::UpdateBucket(change))
}

#[test]
fn size_limit_applies_at_opening_publication_and_inline() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/old");
    let early = group.open("ada", "/ada/early");
    restrict(&mut group, Some(99), &[]);
    let opening = group.open_command("root", "/ada/f");
    assert_eq!(group.code(Command::OpenUpload(opening.clone())), "E_FILE_TOO_LARGE");
    let stream = group.open_with(log::OpenUpload { size_hint: None, ..opening }).unwrap();
    assert_eq!([early, stream].map(|id| group.publish(id, 100)), ["E_FILE_TOO_LARGE"; 2]);
    assert_eq!([99, 100].map(|size| group.try_put("ada", "/ada/f", size)), ["ok", "E_FILE_TOO_LARGE"]);
    assert_eq!(group.rename("ada", "/ada/old", "/ada/moved", false), "ok");
    assert_eq!(group.try_put("bob", "/bob/f", 100), "ok");
    group.check_accounts();
}

#[test]
fn extensions_apply_to_uploads_moves_and_restores_of_files() {
    let (mut group, refused) = (TestGroup::new(), "E_EXTENSION_NOT_ALLOWED");
    let early = group.open("ada", "/ada/early");
    restrict(&mut group, None, &[".PDF", "tar.gz"]);
    assert_eq!(group.publish(early, 1), refused);
    for name in ["pdf", "apdf", "a.pdf.exe", "a.pdf.", "a.gz", "star.gz", "a.pdf/b"] {
        let opening = group.open_command("ada", &format!("/ada/{name}"));
        assert_eq!(group.try_put("ada", &opening.path, 1), refused, "{name}");
        assert_eq!(group.code(Command::OpenUpload(opening)), refused, "{name}");
    }
    group.put("ada", "/ada/a.Pdf");
    group.put("ada", "/ada/d/ü.1.TAR.gz");
    assert_eq!(group.rename("ada", "/ada/a.Pdf", "/ada/a.exe", false), refused);
    assert_eq!(group.rename("ada", "/ada/d", "/ada/d.exe", false), "ok");
    group.delete("ada", "/ada/a.Pdf", false);
    assert_eq!(["/ada/a.exe", ""].map(|to| group.restore("ada", 1, "", to)), [refused, "ok"]);
}

#[test]
fn invalid_restrictions_change_nothing() {
    let mut group = TestGroup::new();
    for extension in ["", ".", "a,b", "*.pdf", "a..b", "a/b", &"x".repeat(33)] {
        assert_eq!(restrict(&mut group, Some(1), &[extension]), "E_INVALID", "{extension}");
    }
    assert_eq!(restrict(&mut group, None, &["x"; 101]), "E_INVALID");
    assert_eq!(restrict(&mut group, Some(u64::MAX), &[]), "E_NUMBER");
    assert_eq!(group.count("bucket_restrictions"), 0);
}
