//! Checks a bucket's notification rules, and keeps its subscriptions in step with them.

use std::collections::BTreeSet;

use common::ids::BucketId;
use proto::error::ErrorCode;
use proto::objects::KEY_BYTES_MAX;
use proto::webhooks::v1::Rule;
use proto::webhooks::{RULES_MAX, is_event, name_in_arn};
use rusqlite::Connection;

use super::subscription::{self, Subscription};
use super::webhook;
use crate::core::refusal::Refusal;
use crate::model::changes::feed;
use crate::model::error::ApplyError;

/// The limit on an id, an ARN and an event type.
const NAME_BYTES_MAX: usize = 255;
/// The most sets of rules that one subscription keeps for its waiting events.
pub(crate) const PERIODS_MAX: usize = 16;

pub(crate) fn names_webhook(rule: &Rule, webhook: &str) -> bool {
    name_in_arn(&rule.arn).is_some_and(|name| name.eq_ignore_ascii_case(webhook))
}

/// Checks that `rules` can replace those of `bucket`.
pub(crate) fn check(tables: &Connection, bucket: BucketId, rules: &[Rule]) -> Result<(), ApplyError> {
    if rules.len() > RULES_MAX {
        let message = format!("a bucket can have at most {RULES_MAX} notification rules");
        return Err(Refusal::invalid(ErrorCode::Limit, message).into());
    }
    let invalid = |reason: String| Refusal::invalid(ErrorCode::Invalid, reason);
    let mut ids = BTreeSet::new();
    for rule in rules {
        webhook::require_by_name(tables, check_rule(rule).map_err(invalid)?)?;
        if !rule.id.is_empty() && !ids.insert(&rule.id) {
            return Err(invalid(format!("two notification rules have the id '{}'", rule.id)).into());
        }
    }
    let Some(feed) = feed::of_bucket(tables, bucket)? else { return Ok(()) };
    let is_full = |it: &Subscription| it.periods.0.periods.len() > PERIODS_MAX && !it.current_rules().is_empty();
    if let Some(full) = plan(tables, bucket, feed.head, rules)?.into_iter().find(is_full) {
        let message = format!("events of {PERIODS_MAX} earlier sets of rules wait for webhook '{}'", full.webhook);
        let hint = "repair its receiver, or run `dbfs webhook resume --discard-backlog`";
        return Err(Refusal::invalid(ErrorCode::Limit, message).hint(hint).into());
    }
    Ok(())
}

/// Returns the name of the rule's webhook.
fn check_rule(rule: &Rule) -> Result<&str, String> {
    if [&rule.id, &rule.arn].into_iter().chain(&rule.events).any(|name| name.len() > NAME_BYTES_MAX) {
        return Err(format!("the id, ARN and event types of a rule have at most {NAME_BYTES_MAX} bytes each"));
    }
    if rule.prefix().len().max(rule.suffix().len()) > KEY_BYTES_MAX {
        return Err(format!("a prefix or suffix has at most {KEY_BYTES_MAX} bytes"));
    }
    if rule.events.is_empty() {
        return Err("a notification rule needs an event type, such as s3:ObjectCreated:*".to_owned());
    }
    if let Some(unknown) = rule.events.iter().find(|name| !is_event(name)) {
        return Err(format!("'{unknown}' is not an event type, such as s3:ObjectCreated:*"));
    }
    name_in_arn(&rule.arn)
        .ok_or_else(|| format!("'{}' is neither arn:aws:sqs:::NAME nor arn:minio:sqs::NAME:webhook", rule.arn))
}

/// Applies `rules` to the later changes of `bucket`. Call it after the settings have opened or closed the feed.
pub(crate) fn subscribe(tables: &Connection, bucket: BucketId, rules: &[Rule]) -> rusqlite::Result<()> {
    match feed::of_bucket(tables, bucket)? {
        Some(feed) => plan(tables, bucket, feed.head, rules)?.into_iter().try_for_each(|it| it.save(tables)),
        None if webhook::tables_exist(tables)? => subscription::delete_of_bucket(tables, bucket),
        None => Ok(()),
    }
}

/// The subscriptions that `rules` change, in their new state.
fn plan(tables: &Connection, bucket: BucketId, head: u64, rules: &[Rule]) -> rusqlite::Result<Vec<Subscription>> {
    let mut changed = Vec::new();
    for webhook in webhook::all(tables)? {
        let own: Vec<Rule> = rules.iter().filter(|rule| names_webhook(rule, &webhook.name)).cloned().collect();
        let known = subscription::find(tables, &webhook.name, bucket)?;
        let mut subscription = known.unwrap_or_else(|| Subscription::new(bucket, webhook.name, head));
        if subscription.current_rules() != own {
            subscription.set_rules(head, own);
            changed.push(subscription);
        }
    }
    Ok(changed)
}
