//! The waiting events, while rules are edited, feeds are trimmed and the group is rebuilt.

use proto::webhooks::v1::{Resume, WebhookStatus};

use super::*;
use crate::model::webhooks::rules::PERIODS_MAX;
use crate::model::webhooks::{subscription, webhook};
use crate::webhooks::page::Page;
use crate::webhooks::status;

fn next_page(group: &TestGroup) -> Option<Page> {
    Page::read(&group.tables, &webhook::all(&group.tables).unwrap()[0], group.bucket("ada").id).unwrap()
}

fn commit(group: &mut TestGroup, page: &Page) {
    group.run(Command::AdvanceWebhook(page.advance(page.end).unwrap())).unwrap();
}

/// Returns the keys of the events.
fn deliver(group: &mut TestGroup) -> Vec<String> {
    let page = next_page(group).unwrap();
    commit(group, &page);
    page.events().iter().map(|event| event.key.to_owned()).collect()
}

fn trim_all(group: &mut TestGroup) {
    let command = log::TrimChanges { bucket_id: group.bucket("ada").id.get(), through: raft_server::row::NUMBER_MAX };
    group.run(Command::TrimChanges(command)).unwrap();
}

fn resume(group: &mut TestGroup, discard_backlog: bool) {
    change(group, "root", "hook", Action::Resume(Resume { discard_backlog })).unwrap();
}

fn shown(group: &TestGroup) -> WebhookStatus {
    status::of_tables(&group.tables, group.time()).unwrap().remove(0)
}

/// The event of the key `first` waits.
fn group_with_backlog() -> TestGroup {
    let mut group = group_with_hook();
    set_rules(&mut group, "ada", &[rule("")]).unwrap();
    group.put("ada", "/ada/first");
    group
}

#[test]
fn webhook_is_behind_only_while_changes_wait() {
    assert!(subscription::behind(&group_with_hook().tables, "hook").unwrap().is_empty());
    let mut group = group_with_backlog();
    group.now += 700;
    assert_eq!(shown(&group).lag_millis, 700);
    assert_eq!(subscription::behind(&group.tables, "hook").unwrap(), [group.bucket("ada").id]);
    assert_eq!(deliver(&mut group), ["first"]);
    assert_eq!(shown(&group).lag_millis, 0);
    assert!(subscription::behind(&group.tables, "hook").unwrap().is_empty());
}

#[test]
fn change_is_judged_by_the_rules_of_its_time() {
    let mut group = group_with_hook();
    for (number, prefix) in [None, Some("a"), None, Some("b"), Some(""), None].into_iter().enumerate() {
        set_rules(&mut group, "ada", prefix.map(rule).as_slice()).unwrap();
        group.put("ada", &format!("/ada/a{number}"));
        group.put("ada", &format!("/ada/b{number}"));
    }
    assert_eq!(deliver(&mut group), ["a1", "b3", "a4", "b4"]);
    assert_eq!(group.count("subscriptions"), 0);
}

#[test]
fn earlier_rules_are_bounded_but_rules_can_always_be_removed() {
    let mut group = group_with_backlog();
    for number in 1..PERIODS_MAX {
        set_rules(&mut group, "ada", &[rule(&number.to_string())]).unwrap();
        group.put("ada", &format!("/ada/{number}"));
    }
    assert_eq!(set_rules(&mut group, "ada", &[rule("")]).unwrap_err(), "E_LIMIT");
    set_rules(&mut group, "ada", &[]).unwrap();
    assert_eq!(deliver(&mut group).len(), PERIODS_MAX);
    set_rules(&mut group, "ada", &[rule("")]).unwrap();
}

#[test]
fn trimmed_events_are_reported_until_resume_unless_they_were_read_in_time() {
    let mut group = group_with_backlog();
    let page = next_page(&group).unwrap();
    trim_all(&mut group);
    commit(&mut group, &page);
    assert!(shown(&group).missed_buckets.is_empty());

    group.put("ada", "/ada/missed");
    trim_all(&mut group);
    for key in ["next", "last"] {
        group.put("ada", &format!("/ada/{key}"));
        assert_eq!(deliver(&mut group), [key]);
        assert_eq!(shown(&group).missed_buckets, ["ada"]);
    }
    resume(&mut group, false);
    assert!(shown(&group).missed_buckets.is_empty());
}

#[test]
fn late_commit_does_not_bring_back_a_discarded_backlog() {
    let mut group = group_with_backlog();
    let page = next_page(&group).unwrap();
    group.put("ada", "/ada/second");
    resume(&mut group, true);
    commit(&mut group, &page);
    assert!(next_page(&group).is_none());
}

#[test]
fn rebuilt_group_keeps_the_backlog_but_sends_nothing_until_resume() {
    let mut group = group_with_backlog();
    group.restore_backup(5000);
    change(&mut group, "root", "hook", Action::Add(Add { replace: true, ..add() })).unwrap();
    assert!(shown(&group).paused && next_page(&group).is_none());
    resume(&mut group, false);
    assert_eq!(deliver(&mut group), ["first"]);
}
