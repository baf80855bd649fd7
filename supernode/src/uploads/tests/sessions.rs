//! Tests that each idempotency key has one upload session, and each session has one outcome.

use common::ids::UploadId;
use common::lifecycle::Session;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use rusqlite::params;

use crate::machine::fixture::{ALPHA, KEEP_MILLIS, TestGroup, WINDOW_MILLIS};
use crate::model::uploads::session;
use crate::model::versions::version;

fn abandon_command(id: UploadId) -> Command {
    Command::AbandonedUploads(log::AbandonedUploads { cluster_id: ALPHA.to_vec().into(), upload_ids: vec![id.get()] })
}

fn acknowledge_command(bench: &TestGroup, id: UploadId) -> Command {
    let mut command = bench.publish_command(id, 1);
    command.items.clear();
    command.outcomes_recorded = vec![id.get()];
    Command::Publish(command)
}

fn forget(bench: &TestGroup, id: UploadId) -> Command {
    bench.forget_command(&[id.get()], id.get(), 0)
}

#[test]
fn the_same_key_finds_the_same_session() {
    let mut bench = TestGroup::new();
    let opening = bench.open_command("ada", "/ada/x");
    let first = bench.open_with(opening.clone()).unwrap();
    assert_eq!(bench.open_with(opening.clone()), Ok(first));
    assert_eq!(bench.publish(first, 100), "ok");
    assert_eq!(bench.open_with(opening.clone()), Ok(first));
    let mut other_path = opening.clone();
    other_path.path = "/ada/y".to_owned();
    assert_eq!(bench.code(Command::OpenUpload(other_path)), "E_KEY_REUSED");
    let mut other_command = opening.clone();
    other_command.command_digest = vec![1; 32].into();
    assert_eq!(bench.code(Command::OpenUpload(other_command)), "E_KEY_REUSED");
    // Keys of different users are independent.
    let mut by_bob = opening;
    by_bob.caller = Some(bench.caller("bob"));
    by_bob.path = "/bob/x".to_owned();
    assert_ne!(bench.open_with(by_bob), Ok(first));
    bench.check_accounts();
}

#[test]
fn key_outside_its_time_window_cannot_open_a_new_upload() {
    let mut bench = TestGroup::new();
    bench.now = 500_000;
    bench.run(bench.forget_command(&[], 0, 0)).unwrap();
    let mut old = bench.open_command("ada", "/ada/x");
    old.key_born_millis = bench.now - WINDOW_MILLIS - 1;
    assert_eq!(bench.code(Command::OpenUpload(old)), "E_KEY_EXPIRED");
    let mut early = bench.open_command("ada", "/ada/x");
    early.key_born_millis = bench.now + 60_001;
    assert_eq!(bench.code(Command::OpenUpload(early)), "E_KEY_FROM_FUTURE");
    assert_eq!(bench.count("uploads"), 0);
    // An existing session is found however old its key is.
    let opening = bench.open_command("ada", "/ada/x");
    let id = bench.open_with(opening.clone()).unwrap();
    bench.now += 10 * WINDOW_MILLIS;
    assert_eq!(bench.open_with(opening), Ok(id));
}

#[test]
fn an_upload_has_one_outcome() {
    let mut bench = TestGroup::new();
    // A published upload stays published, whatever commands follow.
    let published = bench.open("ada", "/ada/a");
    assert_eq!(bench.publish(published, 100), "ok");
    assert_eq!(bench.abort("ada", published), Ok(Session::Published));
    bench.run(abandon_command(published)).unwrap();
    assert_eq!(bench.publish(published, 100), "ok");
    assert_eq!(bench.state(published), Session::Published);
    // An aborted upload is never published.
    let aborted = bench.open("ada", "/ada/b");
    assert_eq!(bench.abort("ada", aborted), Ok(Session::Aborted));
    assert_eq!(bench.publish(aborted, 100), "E_UPLOAD_ABORTED");
    assert_eq!(bench.abort("ada", aborted), Ok(Session::Aborted));
    // A refused upload is never published, even after the reason for the refusal is gone.
    let absent = log::Condition { if_absent: true, ..log::Condition::default() };
    let mut opening = bench.open_command("ada", "/ada/c");
    opening.condition = Some(absent);
    let refused = bench.open_with(opening).unwrap();
    bench.put("ada", "/ada/c");
    assert_eq!(bench.publish(refused, 100), "E_EXISTS");
    assert_eq!(bench.delete("ada", "/ada/c", false), "ok");
    assert_eq!(bench.publish(refused, 100), "E_EXISTS");
    assert_eq!(bench.abort("ada", refused), Ok(Session::Refused));
    // An upload that the cluster abandons is aborted in the names group.
    let left = bench.open("ada", "/ada/d");
    bench.run(abandon_command(left)).unwrap();
    assert_eq!(bench.state(left), Session::Aborted);
    assert_eq!(bench.publish(left, 100), "E_UPLOAD_ABORTED");
    assert_eq!(bench.count("files"), 1);
    bench.check_accounts();
}

#[test]
fn conditions_are_rechecked_when_publish_is_applied() {
    let mut bench = TestGroup::new();
    let first = bench.put("ada", "/ada/x");
    let condition = Some(log::Condition { if_version: Some(first.get()), ..log::Condition::default() });
    let opening = |bench: &TestGroup| log::OpenUpload { condition, ..bench.open_command("ada", "/ada/x") };
    let one = bench.open_with(opening(&bench)).unwrap();
    let two = bench.open_with(opening(&bench)).unwrap();
    assert_eq!(bench.publish(two, 100), "ok");
    assert_eq!(bench.publish(one, 100), "E_VERSION");
    // A condition that already fails is reported before any data is sent.
    assert_eq!(bench.code(Command::OpenUpload(opening(&bench))), "E_VERSION");
    let mut impossible = bench.open_command("ada", "/ada/x");
    impossible.condition = Some(log::Condition { if_absent: true, if_present: true, ..log::Condition::default() });
    assert_eq!(bench.code(Command::OpenUpload(impossible)), "E_CONDITION");
}

#[test]
fn a_replaced_version_waits_in_the_trash() {
    let mut bench = TestGroup::new();
    let old = bench.put("ada", "/ada/x");
    let new = bench.put("ada", "/ada/x");
    assert_ne!(version::by_id(&bench.tables, old).unwrap().unwrap().trash_id, 0);
    bench.check_accounts();
    assert_eq!(bench.user("ada").used_bytes, 200);
    assert_eq!(bench.expire(100), (0, 1));
    bench.now += 10_000;
    assert_eq!(bench.expire(100), (1, 1));
    assert!(version::by_id(&bench.tables, old).unwrap().is_none());
    assert!(version::by_id(&bench.tables, new).unwrap().is_some());
    assert_eq!(bench.count("outbox"), 1);
    bench.check_accounts();
}

#[test]
fn upload_creates_parents_and_refuses_file_directory_conflicts() {
    let mut bench = TestGroup::new();
    bench.put("ada", "/ada/a/b/c");
    assert_eq!(bench.count("directories"), 3 + 2);
    for (path, code) in [
        ("/ada/a/b", "E_IS_A_DIRECTORY"),
        ("/ada", "E_IS_A_DIRECTORY"),
        ("/ada/a/b/c/d", "E_NOT_A_DIRECTORY"),
        ("/", "E_NOT_FOUND"),
        ("/nobody/x", "E_NOT_FOUND"),
        ("/bob/x", "E_NOT_FOUND"),
        ("ada/x", "E_PATH"),
    ] {
        assert_eq!(bench.try_open("ada", path), code, "{path}");
    }
    // Conflicts that arise after the upload is opened are detected when it is published.
    let id = bench.open("ada", "/ada/d");
    assert_eq!(bench.make_directory("ada", "/ada/d"), "ok");
    assert_eq!(bench.publish(id, 100), "E_IS_A_DIRECTORY");
    let below = bench.open("ada", "/ada/f/g");
    bench.put("ada", "/ada/f");
    assert_eq!(bench.publish(below, 100), "E_NOT_A_DIRECTORY");
    assert_eq!(bench.count("directories"), 3 + 3);
    bench.check_accounts();
}

#[test]
fn the_quota_counts_reservations_and_the_trash() {
    let mut bench = TestGroup::new();
    bench.tables.execute("UPDATE users SET quota_bytes = 250 WHERE name = 'ada'", []).unwrap();
    let first = bench.open("ada", "/ada/a");
    let second = bench.open("ada", "/ada/b");
    assert_eq!(bench.try_open("ada", "/ada/c"), "E_QUOTA");
    // An upload may exceed its expected size if there is room, but may not use space reserved by another upload.
    assert_eq!(bench.publish(first, 151), "E_QUOTA");
    assert_eq!(bench.publish(second, 250), "ok");
    assert_eq!(bench.try_open("ada", "/ada/d"), "E_QUOTA");
    assert_eq!(bench.delete("ada", "/ada/b", false), "ok");
    assert_eq!(bench.user("ada").used_bytes, 250);
    bench.empty_trash_fully();
    assert_eq!((bench.user("ada").used_bytes, bench.user("ada").reserved_bytes), (0, 0));
    bench.check_accounts();
}

#[test]
fn administrator_upload_is_charged_to_the_bucket_owner() {
    let mut bench = TestGroup::new();
    let id = bench.open("root", "/ada/x");
    assert_eq!((bench.user("ada").reserved_bytes, bench.user("root").uploads_open), (100, 1));
    assert_eq!(bench.publish(id, 40), "ok");
    assert_eq!((bench.user("ada").used_bytes, bench.user("root").used_bytes), (40, 0));
    bench.check_accounts();
}

#[test]
fn disabled_user_cannot_publish() {
    let mut bench = TestGroup::new();
    let id = bench.open("ada", "/ada/x");
    bench.tables.execute("UPDATE users SET enabled = 0 WHERE name = 'ada'", []).unwrap();
    assert_eq!(bench.publish(id, 100), "E_DENIED");
    assert_eq!(bench.count("files"), 0);
    bench.check_accounts();
}

#[test]
fn a_cluster_publishes_only_its_own_uploads() {
    let mut bench = TestGroup::new();
    bench.register("beta", [0xbe; 16]).unwrap();
    let id = bench.open("ada", "/ada/x");
    let mut foreign = bench.publish_command(id, 100);
    foreign.cluster_id = vec![0xbe; 16].into();
    assert_eq!(bench.run_publish(foreign), "E_WRONG_CLUSTER");
    assert_eq!(bench.state(id), Session::Open);
    let mut foreign = bench.publish_command(id, 100);
    foreign.cluster_id = vec![0xcc; 16].into();
    assert_eq!(bench.code(Command::Publish(foreign)), "E_CLUSTER_UNKNOWN");
    let mut stale = bench.publish_command(id, 100);
    stale.generation = 2;
    assert_eq!(bench.code(Command::Publish(stale)), "E_GENERATION");
    assert_eq!(bench.publish(id, 100), "ok");
}

#[test]
fn cluster_can_abandon_and_acknowledge_only_its_own_uploads() {
    let mut bench = TestGroup::new();
    bench.register("beta", [0xbe; 16]).unwrap();
    let open = bench.open("ada", "/ada/x");
    let published = bench.put("ada", "/ada/y").upload();
    let giving_up = log::AbandonedUploads { cluster_id: vec![0xbe; 16].into(), upload_ids: vec![open.get()] };
    bench.run(Command::AbandonedUploads(giving_up)).unwrap();
    assert_eq!(bench.state(open), Session::Open);
    let mut recording = bench.publish_command(open, 1);
    recording.cluster_id = vec![0xbe; 16].into();
    recording.items.clear();
    recording.outcomes_recorded = vec![published.get()];
    bench.run(Command::Publish(recording)).unwrap();
    let row = session::by_id(&bench.tables, published).unwrap().unwrap();
    assert!(!row.recorded, "only the upload's own cluster can record the outcome");
    assert_eq!(bench.publish(open, 1), "ok");
}

#[test]
fn publish_batch_returns_an_outcome_per_upload() {
    let mut bench = TestGroup::new();
    let good = bench.open("ada", "/ada/a");
    let bad = bench.open("ada", "/ada/b");
    bench.abort("ada", bad).unwrap();
    let mut both = bench.publish_command(bad, 1);
    both.items.extend(bench.publish_command(good, 1).items);
    let Ok(Reply::Outcomes(all)) = bench.run(Command::Publish(both)) else {
        panic!("the whole Publish command was refused");
    };
    let seen: Vec<_> = all.outcomes.iter().map(|one| (one.upload_id, one.published)).collect();
    assert_eq!(seen, [(bad.get(), false), (good.get(), true)]);
}

#[test]
fn undecidable_uploads_do_not_block_the_rest_of_a_batch() {
    let mut bench = TestGroup::new();
    // The outcome was recorded, the row deleted, and the version released.
    let gone = bench.open("ada", "/ada/gone");
    bench.publish(gone, 1);
    bench.run(acknowledge_command(&bench, gone)).unwrap();
    bench.now += WINDOW_MILLIS + 60_001;
    bench.run(forget(&bench, gone)).unwrap();
    bench.delete("ada", "/ada/gone", false);
    bench.now += KEEP_MILLIS;
    assert_eq!(bench.expire(10).0, 1);
    let good: Vec<UploadId> = ["a", "b", "c"].map(|name| bench.open("ada", &format!("/ada/{name}"))).into();
    let never = UploadId::new(good[2].get() + 1);
    let largest = UploadId::new(i64::MAX as u64);
    let mut command = bench.publish_command(good[0], 1);
    for id in [never, good[1], gone, largest, good[2]] {
        command.items.extend(bench.publish_command(id, 1).items);
    }
    // An upload whose `Opening` is invalid.
    let mut upload = bench.open_command("ada", "/ada/d");
    upload.idempotency_key = vec![1].into();
    let opening = bench.open_in_memory(upload);
    let odd = UploadId::new(opening.upload_id);
    command.items.extend(bench.publish_command(odd, 1).items);
    command.items.last_mut().unwrap().opening = Some(opening);
    let Ok(Reply::Outcomes(all)) = bench.run(Command::Publish(command)) else {
        panic!("the whole Publish command was refused");
    };
    let seen: Vec<_> =
        all.outcomes.iter().map(|one| (one.published, one.undecided, one.refused_code.as_str())).collect();
    // Reserving an upload id for `odd` has raised the counter past `never`, so `never` now counts as forgotten.
    let done = (true, false, "");
    assert_eq!(seen[0], done);
    assert_eq!(seen[1], (false, true, "E_UPLOAD_FORGOTTEN"));
    assert_eq!(seen[2], done);
    assert_eq!(seen[3], (false, true, "E_UPLOAD_FORGOTTEN"));
    assert_eq!(seen[4], (false, true, "E_STATE_LOST"));
    assert_eq!(seen[5], done);
    assert_eq!(seen[6], (false, true, "E_KEY"));
    assert!(good.iter().all(|id| bench.state(*id) == Session::Published));
    bench.check_accounts();
}

#[test]
fn outcomes_are_kept_until_recorded_and_past_the_window() {
    let mut bench = TestGroup::new();
    let id = bench.open("ada", "/ada/x");
    bench.publish(id, 100);
    let begun = bench.now;
    let known = |bench: &TestGroup| session::by_id(&bench.tables, id).unwrap().is_some();
    let run_forget = |bench: &mut TestGroup, now: u64| {
        bench.now = now;
        bench.run(forget(bench, id)).unwrap();
    };
    run_forget(&mut bench, begun + WINDOW_MILLIS);
    assert!(known(&bench), "its key may still be used, and nobody has recorded the outcome");
    bench.run(acknowledge_command(&bench, id)).unwrap();
    run_forget(&mut bench, begun + WINDOW_MILLIS);
    assert!(known(&bench), "its key may still be used");
    run_forget(&mut bench, begun + WINDOW_MILLIS + 1);
    assert!(!known(&bench));
    assert_eq!(bench.publish(id, 100), "ok", "the version exists, so the upload was published");
    bench.check_accounts();
    let silent = bench.open("ada", "/ada/y");
    bench.publish(silent, 100);
    bench.now += 2 * WINDOW_MILLIS;
    bench.run(forget(&bench, silent)).unwrap();
    assert!(session::by_id(&bench.tables, silent).unwrap().is_some(), "not recorded yet");
}

#[test]
fn aborted_uploads_are_sent_until_the_cluster_knows() {
    let mut bench = TestGroup::new();
    let id = bench.open("ada", "/ada/x");
    bench.abort("ada", id).unwrap();
    let number = session::by_id(&bench.tables, id).unwrap().unwrap().cluster;
    let unrecorded = |bench: &TestGroup| session::aborted_unrecorded(&bench.tables, number, 10).unwrap();
    assert_eq!(unrecorded(&bench), [id]);
    bench.run(abandon_command(id)).unwrap();
    assert!(unrecorded(&bench).is_empty());
    // The cluster seals the upload before it learns of the abort. It asks to publish, is refused, and records the
    // refusal.
    let id = bench.open("ada", "/ada/y");
    bench.abort("ada", id).unwrap();
    assert_eq!(bench.publish(id, 100), "E_UPLOAD_ABORTED");
    assert_eq!(unrecorded(&bench), [id]);
    bench.run(acknowledge_command(&bench, id)).unwrap();
    assert!(unrecorded(&bench).is_empty());
}

#[test]
fn idle_sessions_expire() {
    let mut bench = TestGroup::new();
    let silent = bench.open("ada", "/ada/a");
    let opening = bench.open_command("ada", "/ada/b");
    let busy = bench.open_with(opening.clone()).unwrap();
    bench.now += 900;
    bench.open_with(opening).unwrap();
    bench.now += 200;
    let expire = Command::ExpireSessions(log::ExpireSessions { idle_millis: 1_000, limit: 10, reserving_millis: None });
    let worked = bench.work(expire);
    assert_eq!((worked.count, worked.more), (1, false));
    assert_eq!((bench.state(silent), bench.state(busy)), (Session::Aborted, Session::Open));
    bench.check_accounts();
}

/// A killed client's quota reservation is freed. If the client returns, it can still publish if there is room.
#[test]
fn idle_sessions_release_their_reservations() {
    let mut bench = TestGroup::new();
    let silent = bench.open("ada", "/ada/a");
    let opening = bench.open_command("ada", "/ada/b");
    bench.open_with(opening.clone()).unwrap();
    bench.now += 900;
    bench.open_with(opening).unwrap();
    bench.now += 200;
    assert_eq!(bench.user("ada").reserved_bytes, 200);
    for _ in 0..2 {
        let command = log::ExpireSessions { idle_millis: 100_000, limit: 10, reserving_millis: Some(1_000) };
        let worked = bench.work(Command::ExpireSessions(command));
        assert_eq!((worked.count, worked.more), (0, false));
        assert_eq!((bench.state(silent), bench.user("ada").reserved_bytes), (Session::Open, 100));
        bench.check_accounts();
    }
    assert_eq!(bench.publish(silent, 100), "ok");
    bench.check_accounts();
}

#[test]
fn a_user_has_a_bounded_number_of_open_uploads() {
    let mut bench = TestGroup::new();
    for number in 0..3 {
        bench.open("ada", &format!("/ada/{number}"));
    }
    let mut one_more = bench.open_command("ada", "/ada/x");
    one_more.open_per_user_max = 3;
    assert_eq!(bench.code(Command::OpenUpload(one_more)), "E_TOO_MANY_UPLOADS");
    let mut huge = bench.open_command("ada", "/ada/x");
    huge.size_hint = Some(u64::MAX);
    assert_eq!(bench.code(Command::OpenUpload(huge)), "E_TOO_LARGE");
}

#[test]
fn upload_of_another_user_appears_not_to_exist() {
    let mut bench = TestGroup::new();
    let id = bench.open("ada", "/ada/x");
    let hidden = bench.abort("bob", id).unwrap_err();
    bench.tables.execute("DELETE FROM uploads WHERE upload_id = ?1", params![id.get() as i64]).unwrap();
    assert_eq!(bench.abort("bob", id).unwrap_err(), hidden);
}
