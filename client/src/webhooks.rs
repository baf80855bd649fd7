//! Webhooks: HTTP servers that receive the changes of buckets as S3 events. All calls need an administrator.
//!
//! A bucket selects its events through the S3 API, or with the action `set_notifications` of `objects.proto`.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use common::random::Random;
use proto::webhooks::v1 as wire;
use proto::webhooks::v1::change::Action;
use proto::webhooks::{SECRET_PREFIX, arn};
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Webhooks;
use crate::routing::CallSpec;

const GENERATED_KEY_BYTES: usize = 32;

/// The settings for [`Webhooks::add`].
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct NewWebhook {
    /// Up to 63 letters, digits, `-`, `_` or `.`. Comparisons ignore letter case.
    pub name: String,
    /// An `http` or `https` URL without credentials.
    pub url: String,
    /// The secret that signs the requests. With `None`, a new webhook gets a random one and an existing one keeps
    /// its own.
    pub secret: Option<String>,
    /// Sent as `Authorization: Bearer TOKEN`, or as the header's whole value if it contains a space.
    pub auth_token: Option<String>,
    /// The certificates to trust instead of the system's, in PEM.
    pub ca_pem: Option<String>,
    /// The most events in one request, up to 1,000. The default is 1.
    pub batch_records: Option<u32>,
    /// How long the receiver may take for a request, from 1 s to 5 minutes. The default is 10 s.
    pub timeout: Option<Duration>,
    /// Whether to replace the settings of an existing webhook. Its waiting events go to the new URL.
    pub replace: bool,
}

impl NewWebhook {
    /// A webhook with the default settings.
    pub fn new(name: impl Into<String>, url: impl Into<String>) -> Self {
        Self { name: name.into(), url: url.into(), ..Self::default() }
    }
}

/// Omits the secrets, and the URL, which may contain one.
impl std::fmt::Debug for NewWebhook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewWebhook").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The settings of a webhook without its secrets, and the state of its deliveries.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct WebhookStatus {
    /// The webhook's name.
    pub name: String,
    /// An ARN by which notification rules can name it.
    pub arn: String,
    /// The receiver's URL. A query is shown as `?...`.
    pub url: String,
    /// Whether requests have an `Authorization` header.
    pub has_auth_token: bool,
    /// Whether the webhook has its own trusted certificates.
    pub has_ca: bool,
    /// The most events in one request.
    pub batch_records: u32,
    /// How long the receiver may take for a request.
    pub timeout_millis: u32,
    /// The names of the buckets with rules or waiting events for this webhook.
    pub buckets: Vec<String>,
    /// The age of the oldest change that waits; 0 if there is none.
    pub lag_millis: u64,
    /// Why deliveries fail, or null.
    pub problem: Option<String>,
    /// The names of the buckets whose feeds dropped changes before their delivery, since the last `webhook resume`.
    pub missed_buckets: Vec<String>,
    /// Whether the webhook waits for `webhook resume` after a restore or recovery.
    pub paused: bool,
}

impl From<wire::WebhookStatus> for WebhookStatus {
    fn from(wire: wire::WebhookStatus) -> Self {
        Self {
            arn: arn(&wire.name),
            name: wire.name,
            url: wire.url,
            has_auth_token: wire.has_auth_token,
            has_ca: wire.has_ca,
            batch_records: wire.batch_records,
            timeout_millis: wire.timeout_millis,
            buckets: wire.buckets,
            lag_millis: wire.lag_millis,
            problem: Some(wire.problem).filter(|text| !text.is_empty()),
            missed_buckets: wire.missed_buckets,
            paused: wire.paused,
        }
    }
}

impl Webhooks<'_> {
    /// Lists the webhooks in order of name.
    ///
    /// # Errors
    /// `Denied`.
    pub async fn list(self) -> Result<Vec<WebhookStatus>, Error> {
        let spec = CallSpec::leader("list webhooks", self.0.0.supernodes());
        let reply = self.0.0.ask(spec, wire::ListWebhooksRequest {}).await?;
        Ok(reply.webhooks.into_iter().map(WebhookStatus::from).collect())
    }

    /// Adds a webhook without contacting it. Returns its secret if this call has generated it; no call returns it
    /// again. With `dry_run`, only checks the request.
    ///
    /// # Errors
    /// `Denied`, `Invalid`, `Conflict` if the webhook exists with other settings.
    pub async fn add(self, new: NewWebhook, dry_run: bool) -> Result<Option<String>, Error> {
        let is_generated = new.secret.is_none();
        let secret = new.secret.unwrap_or_else(generate_secret);
        // The supernodes refuse a timeout outside their range, but would read 0 as the default.
        let to_millis = |timeout: Duration| u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1);
        let target = wire::Target {
            url: new.url,
            secret: secret.clone(),
            auth_token: new.auth_token.unwrap_or_default(),
            ca_pem: new.ca_pem.unwrap_or_default(),
            batch_records: new.batch_records.unwrap_or_default(),
            timeout_millis: new.timeout.map_or(0, to_millis),
        };
        let add = wire::Add { target: Some(target), replace: new.replace, keep_secret: is_generated };
        let reply = self.change_webhook(&new.name, Action::Add(add), dry_run).await?;
        Ok((is_generated && reply.uses_secret && !dry_run).then_some(secret))
    }

    /// Removes a webhook and discards its waiting events. With `force`, also removes the rules that name it.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Conflict` if a rule names the webhook.
    pub async fn remove(self, name: &str, force: bool, dry_run: bool) -> Result<(), Error> {
        self.change_webhook(name, Action::Remove(wire::Remove { force }), dry_run).await.map(drop)
    }

    /// Clears [`WebhookStatus::paused`] and [`WebhookStatus::missed_buckets`]. With `discard_backlog`, also discards
    /// the waiting events.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn resume(self, name: &str, discard_backlog: bool, dry_run: bool) -> Result<(), Error> {
        self.change_webhook(name, Action::Resume(wire::Resume { discard_backlog }), dry_run).await.map(drop)
    }

    async fn change_webhook(
        self,
        name: &str,
        action: Action,
        dry_run: bool,
    ) -> Result<wire::ChangeWebhookReply, Error> {
        let change = Some(wire::Change { name: name.to_owned(), action: Some(action) });
        self.0.change("change webhook", wire::ChangeWebhookRequest { change, dry_run }).await
    }
}

fn generate_secret() -> String {
    format!("{SECRET_PREFIX}{}", BASE64_STANDARD.encode(Random::system().bytes::<GENERATED_KEY_BYTES>()))
}
