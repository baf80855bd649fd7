//! Applies the commands that change a webhook or move its position.
//!
//! Invariant: every notification rule names an existing webhook. The rules themselves are set in `objects/apply/`.

use common::error::Kind;
use common::ids::BucketId;
use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::webhooks::v1::change::Action;
use proto::webhooks::v1::{Add, Change, ChangeWebhookReply, Resume};
use raft_server::recovery::TIMELINE;
use raft_server::row::Encoded;
use rusqlite::Connection;

use super::audit;
use crate::core::permission::{self, check};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Event;
use crate::model::buckets::bucket;
use crate::model::buckets::update::{Update, invalid};
use crate::model::changes::feed;
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, encode, largest};
use crate::model::error::ApplyError;
use crate::model::fields::caller;
use crate::model::schema;
use crate::model::webhooks::rules::names_webhook;
use crate::model::webhooks::subscription;
use crate::model::webhooks::webhook::{self, Webhook};

pub(super) const WEBHOOKS_MAX: usize = 64;

enum Plan {
    Add {
        webhook: Webhook,
        uses_secret: bool,
    },
    /// With the updates that remove its rules.
    Remove(Webhook, Vec<Update>),
    Resume(Webhook, Resume),
}

impl Plan {
    const fn reply(&self) -> ChangeWebhookReply {
        ChangeWebhookReply { uses_secret: matches!(self, Self::Add { uses_secret: true, .. }) }
    }
}

impl LogCommand for log::ChangeWebhook {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, ref change } = *self;
        Declaration {
            level: FeatureLevel::FIRST,
            space: SpaceUse::Frees,
            largest_number: largest(caller, []),
            audit: Audit::of(caller, move |_| Ok(change.as_ref().map_or_else(Event::empty, audit::describe))),
            effects: Effects::WATCHED,
            reply: RpcReply::built(|_, reply, proposed| match reply {
                Reply::WebhookChanged(changed) => Ok(Some(encode(changed))),
                _ => Ok(proposed),
            }),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        check(caller(at, self.caller)?, permission::Action::Administer("manage webhooks"))?;
        let tables = at.tables;
        let plan = plan(tables, &self.change.clone().unwrap_or_default())?;
        let reply = plan.reply();
        match plan {
            Plan::Add { webhook, .. } => {
                if !webhook::tables_exist(tables)? {
                    schema::create_webhook_tables(tables)?;
                }
                webhook.save(tables)?;
            }
            Plan::Remove(webhook, updates) => {
                updates.into_iter().try_for_each(|update| update.write(at))?;
                subscription::of_webhook(tables, &webhook.name)?.iter().try_for_each(|it| it.delete(tables))?;
                webhook.delete(tables)?;
            }
            Plan::Resume(webhook, options) => resume(tables, webhook, options)?,
        }
        Ok(Reply::WebhookChanged(reply))
    }
}

/// Checks `change` without writing anything.
pub(super) fn validate(tables: &Connection, change: &Change) -> Result<ChangeWebhookReply, ApplyError> {
    Ok(plan(tables, change)?.reply())
}

pub(super) fn check_name(name: &str) -> Result<(), Refusal> {
    if proto::webhooks::is_name(name) {
        return Ok(());
    }
    Err(Refusal::invalid(ErrorCode::Invalid, "a webhook's name must be 1 to 63 letters, digits, '-', '_' or '.'"))
}

fn plan(tables: &Connection, change: &Change) -> Result<Plan, ApplyError> {
    check_name(&change.name)?;
    let existing = || webhook::require_by_name(tables, &change.name);
    match &change.action {
        None => Err(invalid("the request names no change")),
        Some(Action::Add(add)) => plan_add(tables, &change.name, add),
        Some(Action::Remove(remove)) => plan_removal(tables, existing()?, remove.force),
        Some(Action::Resume(options)) => Ok(Plan::Resume(existing()?, *options)),
    }
}

fn plan_add(tables: &Connection, name: &str, add: &Add) -> Result<Plan, ApplyError> {
    let mut target = Encoded(add.target.clone().unwrap_or_default());
    let Some(known) = webhook::by_name(tables, name)? else {
        if webhook::all(tables)?.len() >= WEBHOOKS_MAX {
            let message = format!("there can be at most {WEBHOOKS_MAX} webhooks");
            return Err(Refusal::invalid(ErrorCode::Limit, message).into());
        }
        let webhook = Webhook { name: name.to_owned(), timeline: TIMELINE.get(tables)?, target };
        return Ok(Plan::Add { webhook, uses_secret: true });
    };
    let uses_secret = !add.keep_secret || target.0.secret == known.target.0.secret;
    if !uses_secret {
        target.0.secret.clone_from(&known.target.0.secret);
    }
    if target != known.target && !add.replace {
        let message = format!("webhook '{}' exists with other settings", known.name);
        return Err(Refusal::new(Kind::Conflict, ErrorCode::WebhookExists, message).into());
    }
    Ok(Plan::Add { webhook: Webhook { target, ..known }, uses_secret })
}

fn plan_removal(tables: &Connection, webhook: Webhook, force: bool) -> Result<Plan, ApplyError> {
    let name = &webhook.name;
    let mut updates = Vec::new();
    for subscription in subscription::of_webhook(tables, name)?.iter().filter(|it| !it.current_rules().is_empty()) {
        let Some(bucket) = bucket::by_id(tables, subscription.bucket)? else { continue };
        if !force {
            let message = format!("bucket '{}' has notification rules for webhook '{name}'", bucket.name);
            return Err(Refusal::new(Kind::Conflict, ErrorCode::WebhookInUse, message).into());
        }
        let mut update = Update::of(bucket);
        update.edit_settings(tables, |it| it.rules.0.notifications.retain(|rule| !names_webhook(rule, name)))?;
        updates.push(update);
    }
    Ok(Plan::Remove(webhook, updates))
}

fn resume(tables: &Connection, webhook: Webhook, options: Resume) -> rusqlite::Result<()> {
    for mut subscription in subscription::of_webhook(tables, &webhook.name)? {
        if let Some(feed) = feed::of_bucket(tables, subscription.bucket)? {
            let skipped = if options.discard_backlog { feed.head } else { feed.floor };
            subscription.position = subscription.position.max(skipped);
        }
        subscription.missed = false;
        subscription.save(tables)?;
    }
    Webhook { timeline: TIMELINE.get(tables)?, ..webhook }.save(tables)
}

impl LogCommand for log::AdvanceWebhook {
    fn declare(&self) -> Declaration<'_> {
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [self.bucket_id, self.to], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        if webhook::tables_exist(at.tables)?
            && let Some(mut subscription) = subscription::find(at.tables, &self.webhook, BucketId::new(self.bucket_id))?
            && subscription.position == self.from
        {
            subscription.position = self.to;
            subscription.missed |= self.missed;
            subscription.save(at.tables)?;
        }
        Ok(DONE)
    }
}
