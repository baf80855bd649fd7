//! Who may change webhooks and rules, and which changes are refused.

use common::time::ClusterTime;
use proto::rights::Rights;
use proto::webhooks::RULES_MAX;
use proto::webhooks::v1::Remove;

use super::*;
use crate::machine::fixture::only;
use crate::model::webhooks::webhook;
use crate::webhooks::apply::WEBHOOKS_MAX;
use crate::webhooks::{audit, status};

fn turn_feed_off(group: &mut TestGroup) -> String {
    group.configure_bucket("ada", "ada", only!(changes: false))
}

#[test]
fn only_administrators_add_webhooks_up_to_the_limit() {
    let mut group = TestGroup::new();
    assert_eq!(change(&mut group, "ada", "hook", Action::Add(add())).unwrap_err(), "E_DENIED");
    assert_eq!(change(&mut group, "root", "a:b", Action::Add(add())).unwrap_err(), "E_INVALID");
    for number in 0..WEBHOOKS_MAX {
        change(&mut group, "root", &number.to_string(), Action::Add(add())).unwrap();
    }
    assert_eq!(change(&mut group, "root", "more", Action::Add(add())).unwrap_err(), "E_LIMIT");
}

#[test]
fn commands_work_before_the_tables_exist() {
    let mut group = TestGroup::new();
    assert_eq!(set_rules(&mut group, "ada", &[]), Ok(()));
    assert_eq!(set_rules(&mut group, "ada", &[rule("")]).unwrap_err(), "E_WEBHOOK_NOT_FOUND");
    assert_eq!(group.code(Command::AdvanceWebhook(log::AdvanceWebhook::default())), "ok");
}

#[test]
fn secret_changes_only_on_request() {
    let mut group = group_with_hook();
    let mut add_again = |keep_secret, replace| {
        let target = Some(Target { secret: "new".into(), ..target() });
        let uses_secret = change(&mut group, "root", "Hook", Action::Add(Add { target, replace, keep_secret }))?;
        assert_eq!(webhook::all(&group.tables).unwrap()[0].target.0.secret == "new", uses_secret);
        Ok::<_, String>(uses_secret)
    };
    assert_eq!(add_again(true, false), Ok(false));
    assert_eq!(add_again(true, true), Ok(false));
    assert_eq!(add_again(false, false).unwrap_err(), "E_WEBHOOK_EXISTS");
    assert_eq!(add_again(false, true), Ok(true));
}

#[test]
fn status_and_audit_record_have_no_secret() {
    let shown = format!("{:?}", status::of_tables(&group_with_hook().tables, ClusterTime::default()).unwrap());
    assert!(shown.contains("/events?...") && !shown.contains("hidden") && !shown.contains("whsec"), "{shown}");
    let event = audit::describe(&Change { name: "hook".into(), action: Some(Action::Add(add())) });
    assert_eq!(event.record.detail, "host=localhost replace=false");
}

#[test]
fn rules_need_manage_and_list_at_the_bucket() {
    let mut group = group_with_hook();
    for rights in [Rights::LIST, Rights::MANAGE] {
        assert_eq!(group.grant("ada", "/ada", "bob", rights), "ok");
        assert_eq!(set_rules(&mut group, "bob", &[rule("")]).unwrap_err(), "E_DENIED");
    }
    assert_eq!(set_rules(&mut group, "bob", &[]), Ok(()));
    group.grant("ada", "/ada", "bob", Rights::MANAGE.union(Rights::LIST));
    assert_eq!(set_rules(&mut group, "bob", &[rule("")]), Ok(()));
}

#[test]
fn invalid_rules_change_nothing() {
    let mut group = group_with_hook();
    let good = Rule { id: "one".into(), ..rule("") };
    for bad in [
        good.clone(),
        rule(&"p".repeat(1025)),
        Rule { id: "i".repeat(256), ..rule("") },
        Rule { arn: "arn:minio:sqs::hook:kafka".into(), ..rule("") },
        Rule { events: Vec::new(), ..rule("") },
        Rule { events: vec!["s3:ObjectCreated".into()], ..rule("") },
    ] {
        assert_eq!(set_rules(&mut group, "ada", &[good.clone(), bad]).unwrap_err(), "E_INVALID");
    }
    assert_eq!(set_rules(&mut group, "ada", &vec![rule(""); RULES_MAX + 1]).unwrap_err(), "E_LIMIT");
    assert_eq!(group.count("subscriptions"), 0);
}

#[test]
fn rules_keep_their_webhook_and_their_feed() {
    let mut group = group_with_hook();
    set_rules(&mut group, "ada", &[rule("")]).unwrap();
    group.put("ada", "/ada/waiting");
    assert_eq!(turn_feed_off(&mut group), "E_BUCKET_STATE");
    let mut remove = |force| change(&mut group, "root", "hook", Action::Remove(Remove { force }));
    assert_eq!(remove(false).unwrap_err(), "E_WEBHOOK_IN_USE");
    remove(true).unwrap();
    assert_eq!(group.count("subscriptions"), 0);
    assert_eq!(turn_feed_off(&mut group), "ok");
}

#[test]
fn subscription_ends_with_its_feed_or_bucket() {
    let mut group = group_with_hook();
    set_rules(&mut group, "ada", &[rule("")]).unwrap();
    group.make_directory("ada", "/ada/waiting");
    set_rules(&mut group, "ada", &[]).unwrap();
    assert_eq!(group.count("subscriptions"), 1);
    assert_eq!(turn_feed_off(&mut group), "ok");
    assert_eq!(group.count("subscriptions"), 0);

    set_rules(&mut group, "ada", &[rule("")]).unwrap();
    let delete = objects::change("", None, BucketAction::DeleteBucket(Default::default()));
    while group.change_object("root", delete.clone()).unwrap().more {}
    assert_eq!(group.count("subscriptions"), 0);
}
