//! The audit records of changes to webhooks. They name only the receiver's host, because a path may be a secret.

use proto::webhooks::v1::Change;
use proto::webhooks::v1::change::Action;

use crate::model::audit::event::{Event, Topic};

pub(super) fn describe(change: &Change) -> Event {
    let record =
        |action, detail: String| Topic::Settings.event(action, "", &format!("webhook:{}", change.name), &detail);
    match &change.action {
        None => Event::empty(),
        Some(Action::Add(add)) => {
            let address = add.target.as_ref().and_then(|target| target.url.split_once("://"));
            let host = address.and_then(|(_, rest)| rest.split(['/', '\\', '?', '#']).next()).unwrap_or_default();
            record("webhook.add", format!("host={host} replace={}", add.replace))
        }
        Some(Action::Remove(remove)) => record("webhook.remove", format!("force={}", remove.force)),
        Some(Action::Resume(resume)) => record("webhook.resume", format!("discard_backlog={}", resume.discard_backlog)),
    }
}
