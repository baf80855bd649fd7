//! Small files that are stored inline in the names group.

use common::ids::{UploadId, VersionId};
use common::lifecycle::Session;
use proto::buckets::v1::BucketConfig;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;

use crate::machine::fixture::{ALPHA, KEEP_MILLIS, TestGroup, WINDOW_MILLIS};
use crate::model::counter;
use crate::model::versions::locate::ContentLocation;
use crate::model::versions::{content, version};

fn in_trash(bench: &TestGroup, id: VersionId) -> Vec<u8> {
    let row = version::by_id(&bench.tables, id).unwrap().unwrap();
    assert!(row.trash_id != 0);
    content::read_checked(&bench.tables, id, row.size_bytes).unwrap()
}

fn put(bench: &mut TestGroup, command: &log::PutFile) -> String {
    bench.code(Command::PutFile(command.clone()))
}

#[test]
fn inline_files_are_stored_read_replaced_restored_and_released() {
    let mut bench = TestGroup::new();
    let old = bench.put_small("ada", "/ada/dir/f", b"old");
    assert_eq!(bench.read("/ada/dir/f", None).unwrap(), b"old");
    let new = bench.put_small("ada", "/ada/dir/f", b"newer");
    assert_eq!(bench.read("/ada/dir/f", None).unwrap(), b"newer");
    assert_eq!(in_trash(&bench, old), b"old");
    bench.check_accounts();
    // A file in a cluster replaces the inline file, and vice versa.
    bench.put("ada", "/ada/dir/f");
    assert!(matches!(bench.resolve("ada", "/ada/dir/f", None).unwrap().content.holder, ContentLocation::Clusters(_)));
    bench.put_small("ada", "/ada/dir/f", b"");
    assert_eq!(bench.read("/ada/dir/f", None).unwrap(), b"");
    bench.check_accounts();
    assert_eq!(bench.delete("ada", "/ada/dir", true), "ok");
    bench.now += KEEP_MILLIS;
    bench.expire(3);
    bench.check_accounts();
    assert_eq!((bench.count("contents"), bench.count("versions"), bench.count("outbox")), (0, 0, 1));
    assert_eq!(counter::INLINE_BYTES.get(&bench.tables).unwrap(), 0);
    assert!(version::by_id(&bench.tables, new).unwrap().is_none());
}

#[test]
fn a_repeated_command_stores_nothing_twice() {
    let mut bench = TestGroup::new();
    let command = bench.put_command("ada", "/ada/f", b"once");
    for made in [true, false] {
        match bench.run(Command::PutFile(command.clone())).unwrap() {
            Reply::Upload(upload) => assert_eq!((upload.made, upload.cluster_id.len()), (made, 0)),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(bench.count("versions"), 1);
    // An ordinary upload with the same key finds the stored file. If the upload names another path, the key is refused.
    let mut opening = command.upload.clone().unwrap();
    assert_eq!(bench.open_with(opening.clone()).unwrap(), UploadId::new(1));
    opening.path = "/ada/g".to_owned();
    assert_eq!(bench.open_with(opening).unwrap_err().code(), "E_KEY_REUSED");
    // Once the window has passed, the key is forgotten and refused.
    bench.now += 2 * WINDOW_MILLIS;
    bench.run(bench.forget_command(&[1], 1, 10)).unwrap();
    assert_eq!(bench.count("uploads"), 0);
    assert_eq!(put(&mut bench, &command), "E_KEY_EXPIRED");
    bench.check_accounts();
}

#[test]
fn an_aborted_key_stores_nothing_later() {
    let mut bench = TestGroup::new();
    let late = bench.put_command("ada", "/ada/f", b"late");
    let opening = log::OpenUpload { cluster_id: ALPHA.to_vec().into(), ..late.upload.clone().unwrap() };
    let opened = bench.open_with(opening).unwrap();
    bench.abort("ada", opened).unwrap();
    assert_eq!(put(&mut bench, &late), "ok", "the reply reports the outcome of the key's session");
    assert_eq!(bench.state(opened), Session::Aborted);
    assert_eq!((bench.count("versions"), bench.count("contents")), (0, 0));
}

#[test]
fn inline_upload_checks_condition_permission_and_quota() {
    let mut bench = TestGroup::new();
    bench.put_small("ada", "/ada/f", b"here");
    let mut absent = bench.put_command("ada", "/ada/f", b"x");
    absent.upload.as_mut().unwrap().condition = Some(log::Condition { if_absent: true, ..log::Condition::default() });
    assert_eq!(put(&mut bench, &absent), "E_EXISTS");
    assert_eq!(bench.try_put("bob", "/ada/g", 1), "E_NOT_FOUND");
    assert_eq!(bench.try_put("ada", "/ada/f/g", 1), "E_NOT_A_DIRECTORY");
    assert_eq!(bench.set_quota(6), "ok");
    assert_eq!(bench.try_put("ada", "/ada/g", 3), "E_QUOTA");
    assert_eq!(bench.try_put("ada", "/ada/g", 2), "ok");
    bench.check_accounts();
}

#[test]
fn file_beyond_the_inline_limits_is_refused_as_not_inline() {
    let mut bench = TestGroup::new();
    let mut command = bench.put_command("ada", "/ada/f", b"1234");
    command.inline_bytes_max = 3;
    assert_eq!(put(&mut bench, &command), "E_NOT_INLINE");
    command.inline_bytes_max = 4;
    command.copies = 1;
    assert_eq!(put(&mut bench, &command), "E_NOT_INLINE", "the bucket requires 2 copies");
    command.copies = 2;
    assert_eq!(put(&mut bench, &command), "ok", "refused puts do not consume the idempotency key");
    let more = bench.put_command("ada", "/ada/g", b"");
    assert_eq!(put(&mut bench, &log::PutFile { inline_bytes_max: 4, ..more }), "ok");
    bench.check_accounts();
}

#[test]
fn synchronous_bucket_takes_new_versions_only_while_another_site_answers() {
    let mut bench = TestGroup::new();
    bench.register("beta", [0xb2; 16]).unwrap();
    bench.set_bucket(BucketConfig { clusters: Some(2), cluster_sync: Some(true), ..BucketConfig::default() });
    let apply = |bench: &mut TestGroup, body: Command, other_site_answers| {
        let reply = bench.apply(log::Command { body: Some(body), other_site_answers, ..log::Command::default() });
        reply.refusal.map_or(Ok(reply.awaits_other_site), |refusal| Err(refusal.code))
    };
    let file = Command::PutFile(bench.put_command("ada", "/ada/f", b"content"));
    assert_eq!(apply(&mut bench, file.clone(), Some(false)), Err("E_NOT_ENOUGH_CLUSTERS".to_owned()));
    assert_eq!(apply(&mut bench, file.clone(), Some(true)), Ok(true));
    assert!(apply(&mut bench, file, Some(false)).is_ok(), "a retry must not learn that nothing was stored");

    let in_one_site = Command::PutFile(bench.put_command("ada", "/ada/g", b"content"));
    assert_eq!(apply(&mut bench, in_one_site, None), Ok(false));
    let asynchronous = Command::PutFile(bench.put_command("bob", "/bob/f", b"content"));
    assert_eq!(apply(&mut bench, asynchronous, Some(false)), Ok(false));

    let body = Command::PutFile(bench.put_command("ada", "/ada/h", b"content"));
    let keyed = bench.keyed("ada", [7; 16], body);
    for answers in [true, false] {
        assert!(bench.apply(log::Command { other_site_answers: Some(answers), ..keyed.clone() }).awaits_other_site);
    }
}
