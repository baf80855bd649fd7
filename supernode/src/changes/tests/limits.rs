//! A feed is bounded (P10), and a cursor never skips a change silently.

use std::time::Duration;

use consensus::DivergenceContext;
use proto::names_log::v1::command::Body as Command;
use proto::objects::v1::change::Action;
use proto::objects::v1::{BucketRules, Unit};
use raft_server::row::{self, Encoded, sql};

use super::{Watcher, fill, set_feed};
use crate::machine::fixture::TestGroup;
use crate::model::backups::recovery;
use crate::model::changes::feed;
use crate::model::changes::subtree::ENTRIES_MAX;
use crate::model::changes::trim::{Limits, plan};

const LIMITS: Limits = Limits { bytes_max: 4000, keep: Duration::from_secs(64) };
const EXPIRED: &str = "E_CURSOR_EXPIRED";

fn trim(group: &mut TestGroup) {
    while let Some(command) = plan(&group.tables, LIMITS, group.time()).unwrap() {
        group.run(Command::TrimChanges(command)).unwrap();
    }
}

#[test]
fn busy_bucket_loses_its_own_oldest_changes_and_not_those_of_a_quiet_one() {
    let mut group = TestGroup::new();
    let mut quiet = Watcher::of_owner(&mut group, "bob");
    let mut late = Watcher::of_owner(&mut group, "ada");
    group.put("bob", "/bob/f");
    fill(&mut group, "ada", "/ada", 100);
    let mut prompt = Watcher::of_owner(&mut group, "ada");
    fill(&mut group, "ada", "/ada", 10);
    trim(&mut group);
    assert!((3000..=4000).contains(&feed::total_bytes(&group.tables).unwrap()));
    assert_eq!(late.poll(&group).unwrap_err(), EXPIRED);
    assert_eq!([quiet.changes(&group).len(), prompt.changes(&group).len()], [1, 10]);
}

#[test]
fn age_expires_only_a_cursor_that_has_missed_a_change() {
    let mut group = TestGroup::new();
    let mut late = Watcher::of_owner(&mut group, "ada");
    group.put("ada", "/ada/old");
    let mut prompt = Watcher::of_owner(&mut group, "ada");
    group.now += 10_000;
    group.put("ada", "/ada/new");
    group.now += 60_000;
    trim(&mut group);
    assert_eq!(late.poll(&group).unwrap_err(), EXPIRED);
    assert_eq!(prompt.lines(&group), ["Created /ada/new"]);
    group.now += 60_000;
    trim(&mut group);
    assert_eq!((prompt.changes(&group), feed::total_bytes(&group.tables).unwrap()), (vec![], 0));
}

#[test]
fn cursor_of_another_feed_or_timeline_is_refused() {
    let mut group = TestGroup::new();
    let mut watcher = Watcher::of_owner(&mut group, "ada");
    let mut other = Watcher::of_owner(&mut group, "bob");
    other.request.cursor.clone_from(&watcher.request.cursor);
    assert_eq!(other.poll(&group).unwrap_err(), EXPIRED);
    other.request.cursor.pop();
    assert_eq!(other.poll(&group).unwrap_err(), "E_INVALID");
    watcher.request.cursor = format!("\u{feff}{}\r\n", watcher.request.cursor.to_uppercase());
    assert_eq!(watcher.changes(&group), []);

    set_feed(&mut group, "ada", "ada", false);
    assert_eq!(watcher.poll(&group).unwrap_err(), "E_BUCKET_STATE");
    let mut later = Watcher::of_owner(&mut group, "ada");
    assert_eq!(watcher.poll(&group).unwrap_err(), EXPIRED);

    let divergence = DivergenceContext { first_id: 1 << 40, now: group.time() };
    recovery::hold_content(&group.tables, &divergence).unwrap();
    assert_eq!(later.poll(&group).unwrap_err(), EXPIRED);
}

#[test]
fn closed_feed_and_deleted_bucket_leave_no_rows() {
    let mut group = TestGroup::new();
    for user in ["ada", "bob"] {
        Watcher::of_owner(&mut group, user);
        assert_eq!(group.make_directory(user, &format!("/{user}/d")), "ok");
    }
    set_feed(&mut group, "bob", "bob", false);
    group.configure(Action::DeleteBucket(Unit {}));
    trim(&mut group);
    assert_eq!([group.count("changes"), group.count("change_feeds")], [0, 0]);
}

#[test]
fn oversized_directory_is_a_rescan_unless_webhooks_would_miss_its_files() {
    let mut group = TestGroup::new();
    fill(&mut group, "ada", "/ada/a/s", ENTRIES_MAX);
    let mut watcher = Watcher::of_owner(&mut group, "ada");
    assert_eq!(group.rename("ada", "/ada/a", "/ada/b", false), "ok");
    assert_eq!(watcher.lines(&group), ["Rescan /ada/a/", "Rescan /ada/b/"]);

    let rules = BucketRules { notifications: vec![Default::default()], ..Default::default() };
    row::execute(&group.tables, "UPDATE bucket_settings SET rules = ?1", [sql(Encoded(rules))]).unwrap();
    assert_eq!(group.rename("ada", "/ada/b", "/ada/new/c", false), "E_VERSIONED");
    assert_eq!(group.delete("ada", "/ada/b", true), "E_VERSIONED");
    assert_eq!(watcher.changes(&group), []);
    assert_eq!(group.delete("ada", "/ada/b/s", true), "ok");
    assert_eq!(watcher.changes(&group).len() as u64, ENTRIES_MAX + 1);
}
