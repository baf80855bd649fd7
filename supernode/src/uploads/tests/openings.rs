//! Tests upload sessions that exist only in the leader's memory until a command writes their `Opening` to the log.

use common::ids::UploadId;
use common::lifecycle::Session;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use crate::machine::fixture::{TestGroup, WINDOW_MILLIS};
use crate::model::counter;
use crate::model::uploads::{lost, session};

fn id(opening: &log::Opening) -> UploadId {
    UploadId::new(opening.upload_id)
}

fn is_lost(bench: &TestGroup, opening: &log::Opening) -> bool {
    lost::contains(&bench.tables, id(opening)).unwrap()
}

fn record(opening: &log::Opening) -> Command {
    Command::RecordUploads(log::RecordUploads { openings: vec![opening.clone()] })
}

fn forget(bench: &TestGroup, opening: &log::Opening, closed_up_to: u64) -> Command {
    bench.forget_command(&[opening.upload_id], closed_up_to, 0)
}

/// Simulates a leader change, which starts a new epoch.
fn change_leader(bench: &mut TestGroup) {
    bench.run(Command::CloseUploads(log::CloseUploads {})).unwrap();
}

#[test]
fn publishing_an_unrecorded_session_creates_its_row() {
    let mut bench = TestGroup::new();
    let upload = bench.open_command("ada", "/ada/docs/x");
    let opening = bench.open_in_memory(upload.clone());
    assert_eq!(bench.count("uploads"), 0);
    assert_eq!(bench.publish_opening(&opening), "ok");
    assert_eq!(bench.state(id(&opening)), Session::Published);
    assert_eq!(bench.publish_opening(&opening), "ok", "publishing is idempotent");
    assert_eq!(bench.publish(id(&opening), 100), "ok");
    assert_eq!((bench.count("files"), bench.count("versions")), (1, 1));
    assert_eq!(bench.open_with(upload), Ok(id(&opening)), "the key finds the session");
    bench.check_accounts();
}

#[test]
fn refusal_of_a_publication_is_its_final_outcome() {
    let mut bench = TestGroup::new();
    let mut upload = bench.open_command("ada", "/ada/x");
    upload.condition = Some(log::Condition { if_absent: true, ..log::Condition::default() });
    let opening = bench.open_in_memory(upload);
    bench.put("ada", "/ada/x");
    assert_eq!(bench.publish_opening(&opening), "E_EXISTS");
    bench.delete("ada", "/ada/x", false);
    assert_eq!(bench.publish_opening(&opening), "E_EXISTS", "decided once");
    assert_eq!(bench.state(id(&opening)), Session::Refused);
    // The bucket belongs to another user.
    let mut upload = bench.open_command("bob", "/bob/y");
    upload.path = "/ada/y".to_owned();
    let opening = bench.open_in_memory(upload);
    assert_eq!(bench.publish_opening(&opening), "E_NOT_FOUND");
    bench.check_accounts();
}

#[test]
fn unrecorded_session_is_lost_on_leader_change() {
    let mut bench = TestGroup::new();
    let before = bench.put("ada", "/ada/before");
    let upload = bench.open_command("ada", "/ada/x");
    let gone = bench.open_in_memory(upload.clone());
    let recorded = bench.open("ada", "/ada/y");
    change_leader(&mut bench);
    assert!(is_lost(&bench, &gone));
    // The session stays lost even if a late command from the previous leader carries its `Opening`.
    assert_eq!(bench.publish_opening(&gone), "E_SESSION_LOST");
    assert_eq!(bench.publish(id(&gone), 100), "E_SESSION_LOST");
    assert_eq!(bench.abort("ada", id(&gone)).unwrap_err().code(), "E_UPLOAD_NOT_FOUND");
    bench.run(record(&gone)).unwrap();
    assert!(session::by_id(&bench.tables, id(&gone)).unwrap().is_none());
    // Sessions with a row continue.
    assert_eq!(bench.publish(recorded, 100), "ok");
    assert_eq!(bench.publish(before.upload(), 100), "ok");
    // The client opens the upload again under the same key.
    let again = bench.open_in_memory(upload);
    assert_ne!(again.upload_id, gone.upload_id);
    assert_eq!(bench.publish_opening(&again), "ok");
    change_leader(&mut bench);
    change_leader(&mut bench);
    assert!(!is_lost(&bench, &again));
    assert_eq!(bench.publish_opening(&again), "ok");
    assert_eq!(bench.count("files"), 3);
    bench.check_accounts();
}

#[test]
fn a_key_never_leads_to_two_versions() {
    let mut bench = TestGroup::new();
    let upload = bench.open_command("ada", "/ada/x");
    let first = bench.open_in_memory(upload.clone());
    let second = bench.open_in_memory(upload.clone());
    assert_eq!(bench.publish_opening(&first), "ok");
    assert_eq!(bench.publish_opening(&second), "E_SESSION_LOST");
    assert_eq!(bench.publish(id(&second), 100), "E_SESSION_LOST", "the loss is permanent");
    let third = bench.open_in_memory(upload);
    bench.run(record(&third)).unwrap();
    assert!(is_lost(&bench, &third));
    assert_eq!(bench.count("versions"), 1);
    bench.check_accounts();
}

#[test]
fn recorded_session_reserves_quota_and_survives_a_leader_change() {
    let mut bench = TestGroup::new();
    let opening = bench.open_in_memory(bench.open_command("root", "/ada/x"));
    bench.run(record(&opening)).unwrap();
    assert_eq!((bench.user("ada").reserved_bytes, bench.user("root").uploads_open), (100, 1));
    bench.run(record(&opening)).unwrap();
    bench.check_accounts();
    change_leader(&mut bench);
    assert_eq!(bench.publish_opening(&opening), "ok");
    bench.check_accounts();
}

#[test]
fn abort_of_an_unrecorded_session_is_committed() {
    let mut bench = TestGroup::new();
    let opening = bench.open_in_memory(bench.open_command("ada", "/ada/x"));
    let abort = |bench: &mut TestGroup, user: &str| {
        let caller = Some(bench.caller(user));
        let command = log::AbortUpload { caller, upload_id: opening.upload_id, opening: Some(opening.clone()) };
        bench.code(Command::AbortUpload(command))
    };
    assert_eq!(abort(&mut bench, "bob"), "E_UPLOAD_NOT_FOUND");
    assert_eq!(abort(&mut bench, "ada"), "ok");
    assert_eq!(bench.state(id(&opening)), Session::Aborted);
    assert_eq!(bench.publish_opening(&opening), "E_UPLOAD_ABORTED");
    let number = session::by_id(&bench.tables, id(&opening)).unwrap().unwrap().cluster;
    let unrecorded = session::aborted_unrecorded(&bench.tables, number, 10).unwrap();
    assert_eq!(unrecorded, [id(&opening)], "the cluster has not recorded it");
    bench.check_accounts();
}

#[test]
fn only_closed_sessions_are_forgotten() {
    let mut bench = TestGroup::new();
    let opening = bench.open_in_memory(bench.open_command("ada", "/ada/x"));
    bench.publish_opening(&opening);
    let mut recorded = bench.publish_command(id(&opening), 1);
    recorded.items.clear();
    recorded.outcomes_recorded = vec![opening.upload_id];
    bench.run(Command::Publish(recorded)).unwrap();
    bench.now += WINDOW_MILLIS + 60_001;
    bench.run(forget(&bench, &opening, opening.upload_id - 1)).unwrap();
    assert_eq!(bench.count("uploads"), 1, "without its row, the next leader would mark the upload as lost");
    bench.run(forget(&bench, &opening, opening.upload_id)).unwrap();
    assert_eq!(bench.count("uploads"), 0);
    change_leader(&mut bench);
    assert!(!is_lost(&bench, &opening));
    assert_eq!(counter::UPLOADS_CLOSED.get(&bench.tables).unwrap(), opening.upload_id);
    assert_eq!(bench.publish(id(&opening), 100), "ok", "the version is there");
}

#[test]
fn lost_numbers_are_eventually_forgotten() {
    let mut bench = TestGroup::new();
    let gone = bench.open_in_memory(bench.open_command("ada", "/ada/x"));
    change_leader(&mut bench);
    let kept = u64::try_from(lost::KEPT.as_millis()).unwrap();
    for (later, rows) in [(kept, 1), (1, 0)] {
        bench.now += later;
        bench.run(bench.forget_command(&[], 0, 0)).unwrap();
        assert_eq!(bench.count("uploads_lost"), rows);
    }
    assert_eq!(bench.publish(id(&gone), 100), "E_UPLOAD_FORGOTTEN", "a missing row implies no outcome");
}
