//! Tests the webhooks against in-memory tables. Nothing here sends a request.

mod backlog;
mod commands;
mod messages;

use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::objects::v1::change::Action as BucketAction;
use proto::webhooks::v1::change::Action;
use proto::webhooks::v1::{Add, Change, Rule, Rules, Target};

use crate::machine::fixture::TestGroup;
use crate::objects::tests::objects;

pub(super) fn target() -> Target {
    Target {
        url: "http://localhost/events?key=hidden".into(),
        secret: "whsec_MDEyMzQ1Njc4OWFiY2RlZg==".into(),
        auth_token: "hidden".into(),
        ca_pem: String::new(),
        batch_records: 1,
        timeout_millis: 1000,
    }
}

fn add() -> Add {
    Add { target: Some(target()), ..Add::default() }
}

/// Selects the creations and removals below `prefix` for the webhook `hook`.
fn rule(prefix: &str) -> Rule {
    let events = vec!["s3:ObjectCreated:*".into(), "s3:ObjectRemoved:*".into()];
    Rule { arn: proto::webhooks::arn("HOOK"), events, prefix: Some(prefix.into()), ..Rule::default() }
}

fn group_with_hook() -> TestGroup {
    let mut group = TestGroup::new();
    change(&mut group, "root", "hook", Action::Add(add())).unwrap();
    group
}

/// Returns `uses_secret`, or the code of the refusal.
fn change(group: &mut TestGroup, user: &str, name: &str, action: Action) -> Result<bool, String> {
    let change = Some(Change { name: name.into(), action: Some(action) });
    match group.run(Command::ChangeWebhook(log::ChangeWebhook { caller: Some(group.caller(user)), change })) {
        Ok(Reply::WebhookChanged(reply)) => Ok(reply.uses_secret),
        other => Err(other.unwrap_err().code().to_owned()),
    }
}

/// Sets the rules of the bucket `ada`.
fn set_rules(group: &mut TestGroup, user: &str, rules: &[Rule]) -> Result<(), String> {
    let action = BucketAction::SetNotifications(Rules { rules: rules.to_vec() });
    group.change_object(user, objects::change("", None, action)).map(drop)
}
