//! Keys and links expire by either clock, and the wall clock deletes none (P9).

use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;

use super::chosen_keys::chosen;
use super::shares::{id, link};
use crate::machine::fixture::TestGroup;
use crate::model::access::access_key;
use crate::model::access::expiry::{self, DualTime};
use crate::model::levels;

const CREATED: u64 = 1_000_000;
const LIFETIME: u64 = 5000;

fn change(group: &mut TestGroup, user: &str, wall_millis: u64, change: Change) -> String {
    let caller = Some(group.caller(user));
    group.code(Command::ChangeAccess(log::ChangeAccess { caller, wall_millis, change: Some(change) }))
}

fn new_key() -> Change {
    Change::CreateKey(log::CreateKey { lifetime_millis: Some(LIFETIME), key_id: id(1), ..chosen(1) })
}

fn new_link(number: u64) -> Change {
    Change::CreateShare(log::CreateShare { lifetime_millis: LIFETIME, ..link(number, "/ada/f") })
}

/// Has the key 1 and the link 2 of `ada`.
fn with_credentials(mut group: TestGroup) -> TestGroup {
    group.put("ada", "/ada/f");
    assert_eq!(change(&mut group, "root", CREATED, new_key()), "ok");
    assert_eq!(change(&mut group, "ada", CREATED, new_link(2)), "ok");
    group
}

fn left(group: &TestGroup, number: u64, wall_millis: u64) -> u64 {
    let key = access_key::of_login(&group.tables, id(number)).unwrap().unwrap();
    let now = DualTime { cluster: group.time(), wall_millis };
    expiry::millis_left(&group.tables, &key, now).unwrap().unwrap()
}

#[test]
fn either_clock_refuses_and_a_corrected_clock_restores() {
    let mut group = with_credentials(TestGroup::new());
    let holder = |number| format!("ada:{}", id(number));
    let end = CREATED + LIFETIME;
    assert_eq!(change(&mut group, &holder(2), end, Change::CountDownload(id(2))), "E_SHARE_ENDED");
    assert_eq!(change(&mut group, "root", end, new_key()), "E_EXISTS");
    // A link does not outlive the key that creates it.
    assert_eq!(change(&mut group, &holder(1), end - 100, new_link(3)), "ok");
    assert_eq!([1, 2, 3].map(|number| left(&group, number, end - 100)), [100; 3]);

    assert_eq!(change(&mut group, &holder(2), CREATED, Change::CountDownload(id(2))), "ok");
    assert_eq!(change(&mut group, "root", CREATED, new_key()), "ok");
    group.now += LIFETIME;
    assert_eq!([1, 2].map(|number| left(&group, number, 0)), [0; 2]);
}

#[test]
fn upload_is_not_published_after_its_key_has_expired_by_the_wall_clock() {
    let mut group = with_credentials(TestGroup::new());
    for (wall_millis, is_published) in [(CREATED + LIFETIME, false), (CREATED, true)] {
        let upload = group.open(&format!("ada:{}", id(1)), "/ada/new");
        let mut command = group.publish_command(upload, 100);
        command.items[0].modified_wall_millis = wall_millis;
        group.run_publish(command);
        assert_eq!(group.count("files") == 2, is_published);
    }
}

#[test]
fn credentials_of_the_previous_release_keep_the_time_that_they_have_left() {
    let mut group = TestGroup::at_level(levels::PREVIOUS_LEVEL);
    group.now = 500_000;
    let mut group = with_credentials(group);
    let download = Change::CountDownload(id(2));
    assert_eq!(change(&mut group, &format!("ada:{}", id(2)), CREATED * 2, download), "ok", "old logs replay unchanged");
    assert_eq!(left(&group, 2, CREATED + LIFETIME), 0, "the age of a link is known");

    group.now += 1000;
    group.migrate(levels::WALL_EXPIRY);
    // The first clock is behind, and the last one comes too late.
    for wall_millis in [1, CREATED + 1000, CREATED + 3000] {
        group.run(Command::DateKeys(log::DateKeys { wall_millis })).unwrap();
    }
    assert!(expiry::undated(&group.tables).unwrap().is_empty());
    assert_eq!([1, 2].map(|number| left(&group, number, CREATED + 4000)), [1000; 2]);
}
