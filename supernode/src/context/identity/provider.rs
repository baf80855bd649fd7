//! The requests to the identity provider, and the cache of its endpoints and keys.
//!
//! Invariant: the provider and the files of `supernode.sso` are first used by a login, so a fault in them cannot keep a
//! supernode from starting.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use common::error::Kind;
use common::text::Secret;
use common::time::{Clock, Instant};
use http_client::web::{WebClient, parse_url};
use proto::error::{ErrorCode, RpcError};
use serde_json::Value;
use server::slots::network_of;
use url::{Url, form_urlencoded};

use crate::config::Sso;
use crate::context::identity::limits::Limits;
use crate::context::identity::reply::{self, Fault};
use crate::core::id_token::{self, Key, text};

/// The fields of a form that are credentials, in addition to the client secret.
const SECRET_FIELDS: [&str; 3] = ["code", "device_code", "code_verifier"];
/// A key that the provider has withdrawn is trusted for at most this long.
const CACHE_AGE_MAX: Duration = Duration::from_secs(300);
/// The shortest time between two discoveries.
const DISCOVERY_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(300);
const QUOTE_BYTES_MAX: usize = 400;

/// The place of the client's credentials in a request. Okta refuses a request that uses both.
#[derive(Clone, Copy)]
pub(crate) enum Credentials {
    Header,
    Form,
}

type Discovered = Result<Arc<Discovery>, RpcError>;

pub(crate) struct Provider {
    config: Sso,
    clock: Clock,
    /// Guards the latest discovery. It is held during the next one, so that concurrent logins share it.
    cache: tokio::sync::Mutex<Option<(Instant, Discovered)>>,
    limits: parking_lot::Mutex<Limits>,
}

/// The provider's metadata and keys, and the means to call it.
pub(crate) struct Discovery {
    web: WebClient,
    clock: Clock,
    client_id: String,
    client_secret: String,
    pub(crate) metadata: Value,
    /// Spelled as in the provider's tokens.
    pub(crate) issuer: String,
    pub(crate) keys: Vec<Key>,
}

impl Provider {
    pub(crate) fn new(config: Sso, clock: Clock) -> Self {
        if !config.issuer.is_empty()
            && let Err(error) = Discovery::prepare(&config, &clock)
        {
            tracing::error!("{}", error.message);
        }
        Self { config, clock, cache: Default::default(), limits: Default::default() }
    }

    /// Counts a call of `peer` that will contact the provider.
    pub(crate) fn admit_call(&self, peer: &str) -> Result<(), RpcError> {
        self.limits.lock().admit_call(network_of(peer), self.clock.now())
    }

    pub(crate) fn admit_warning(&self) -> bool {
        self.limits.lock().admit_warning(self.clock.now())
    }

    /// Returns the cached discovery, unless it is too old or the `outdated` one.
    pub(crate) async fn discover(&self, outdated: Option<&Arc<Discovery>>) -> Discovered {
        let mut cache = self.cache.lock().await;
        if let Some((fetched, known)) = &*cache {
            let age = self.clock.now().since(*fetched);
            let is_current = |known| age < CACHE_AGE_MAX && outdated.is_none_or(|old| !Arc::ptr_eq(old, known));
            if known.as_ref().map_or(age < DISCOVERY_PAUSE, is_current) {
                return known.clone();
            }
            self.clock.sleep(DISCOVERY_PAUSE.saturating_sub(age)).await;
        }
        let discovered = Discovery::fetch(&self.config, &self.clock).await.map(Arc::new);
        *cache = Some((self.clock.now(), discovered.clone()));
        discovered
    }
}

impl Discovery {
    /// Checks the configuration and reads its files.
    fn prepare(config: &Sso, clock: &Clock) -> Result<(Self, Url), RpcError> {
        let wrong = |key: &str, reason: &dyn std::fmt::Display| failure(format!("supernode.sso.{key}: {reason}"));
        let url = parse_url(&format!("{}/.well-known/openid-configuration", config.issuer()));
        let url = url.filter(|url| url.query().is_none() && !config.issuer().contains([' ', '#']));
        let url = url.ok_or_else(|| wrong("issuer", &"write an https URL; http works only on loopback"))?;
        if config.client_id.is_empty() {
            return Err(wrong("client_id", &"write the id that DBFS has at the provider"));
        }
        let client_secret = match &config.client_secret_file {
            file if file.as_os_str().is_empty() => config.client_secret.clone(),
            file => {
                Secret::read_file(file).map_err(|error| wrong("client_secret_file", &error))?.text.trim().to_owned()
            }
        };
        let ca_pem = match &config.ca_file {
            file if file.as_os_str().is_empty() => String::new(),
            file => common::text::read(file).map_err(|error| wrong("ca_file", &error))?,
        };
        let web = WebClient::new(&ca_pem, clock.clone()).map_err(|error| wrong("ca_file", &error))?;
        let (client_id, issuer) = (config.client_id.clone(), config.issuer().to_owned());
        Ok((
            Self {
                web,
                clock: clock.clone(),
                client_id,
                client_secret,
                metadata: Value::Null,
                issuer,
                keys: Vec::new(),
            },
            url,
        ))
    }

    async fn fetch(config: &Sso, clock: &Clock) -> Result<Self, RpcError> {
        let (mut found, url) = Self::prepare(config, clock)?;
        found.metadata = found.get(&url, None).await?;
        let issuer = text(&found.metadata, "issuer").unwrap_or_default();
        if issuer.trim_end_matches('/') != found.issuer {
            return Err(failure(format!("supernode.sso.issuer differs from the provider's issuer {}", quote(issuer))));
        }
        found.issuer = issuer.to_owned();
        found.keys = id_token::parse_keys(&found.get(&found.endpoint("jwks_uri")?, None).await?);
        Ok(found)
    }

    /// A remote provider must not direct requests to plain services on this machine.
    pub(crate) fn endpoint(&self, name: &str) -> Result<Url, RpcError> {
        let url = text(&self.metadata, name).and_then(parse_url);
        url.filter(|url| url.scheme() == "https" || self.issuer.starts_with("http:"))
            .ok_or_else(|| failure(format!("the identity provider has no {name} with https")))
    }

    /// Dex serves this endpoint even if the grant is turned off, and then shows the client's secret to the browser.
    pub(crate) fn device_endpoint(&self) -> Result<Url, RpcError> {
        if !may_have_device_grant(&self.metadata) {
            return Err(failure("the identity provider's grant_types_supported lacks the device flow".to_owned()));
        }
        self.endpoint("device_authorization_endpoint")
    }

    /// Repeats the request once after a temporary fault, because the login's code may already be spent.
    pub(crate) async fn get(&self, url: &Url, authorization: Option<&str>) -> Result<Value, RpcError> {
        let mut reply = self.send(url, authorization, None).await;
        if reply.as_ref().is_err_and(Fault::is_temporary) {
            self.clock.sleep(RETRY_PAUSE).await;
            reply = self.send(url, authorization, None).await;
        }
        reply.map_err(|fault| failure(describe_fault(url, &fault)))
    }

    /// The place that the provider advertises for its token endpoint.
    pub(crate) fn token_credentials(&self) -> Credentials {
        let methods = self.metadata.get("token_endpoint_auth_methods_supported").and_then(Value::as_array);
        let has_basic = methods.is_none_or(|all| all.iter().any(|it| it == "client_secret_basic"));
        if has_basic { Credentials::Header } else { Credentials::Form }
    }

    /// Posts `fields` with the client's credentials. Some providers fix their place for each client, which the metadata
    /// does not show, so the other place is tried if the provider rejects the `first`.
    pub(crate) async fn post(&self, url: &Url, fields: &[(&str, &str)], first: Credentials) -> Result<Value, Fault> {
        if self.client_secret.is_empty() {
            return self.post_once(url, fields, Credentials::Form).await;
        }
        let rejection = match self.post_once(url, fields, first).await {
            Err(fault) if fault.rejects_credentials() => fault,
            reply => return reply,
        };
        let second = match first {
            Credentials::Header => Credentials::Form,
            Credentials::Form => Credentials::Header,
        };
        match self.post_once(url, fields, second).await {
            reply if rejection.code() == "invalid_client" => reply,
            // The first request failed for another reason than the place, and may have spent the code.
            Err(fault) if fault.rejects_credentials() || fault.code() == "invalid_grant" => Err(rejection),
            reply => reply,
        }
    }

    async fn post_once(&self, url: &Url, fields: &[(&str, &str)], place: Credentials) -> Result<Value, Fault> {
        let mut fields = fields.to_vec();
        let authorization = match place {
            Credentials::Header => {
                let encode = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
                let pair = format!("{}:{}", encode(&self.client_id), encode(&self.client_secret));
                Some(format!("Basic {}", BASE64_STANDARD.encode(pair)))
            }
            Credentials::Form => {
                fields.push(("client_id", &self.client_id));
                if !self.client_secret.is_empty() {
                    fields.push(("client_secret", &self.client_secret));
                }
                None
            }
        };
        let secrets = fields.iter().filter(|(name, _)| SECRET_FIELDS.contains(name)).map(|(_, value)| *value);
        let secrets = Vec::from_iter(secrets.chain([self.client_secret.as_str()]));
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        self.send(url, authorization.as_deref(), Some(form)).await.map_err(|fault| fault.without_secrets(&secrets))
    }

    async fn send(&self, url: &Url, authorization: Option<&str>, form: Option<String>) -> Result<Value, Fault> {
        let reply = self.web.send(url, authorization, form).await.map_err(Fault::Unreachable)?;
        let credentials = authorization.and_then(|value| value.rsplit(' ').next()).unwrap_or_default();
        reply::parse(&reply).map_err(|fault| fault.without_secrets(&[credentials]))
    }
}

/// Entra ID lists no grants, and GitLab uses a short name.
fn may_have_device_grant(metadata: &Value) -> bool {
    let grants = metadata.get("grant_types_supported").and_then(Value::as_array);
    grants.is_none_or(|all| all.iter().filter_map(Value::as_str).any(|grant| grant.ends_with("device_code")))
}

pub(crate) fn describe_fault(url: &Url, fault: &Fault) -> String {
    match fault {
        Fault::Unreachable(reason) => format!("cannot reach the identity provider at {url}: {reason}"),
        Fault::OAuth { code, description, .. } => {
            format!("the identity provider refuses DBFS at {url} {}", quote_error(code, description))
        }
        Fault::Unexpected { status: status @ 200..300, .. } => {
            format!("the identity provider answers {url} with status {status} and no JSON")
        }
        Fault::Unexpected { status, description } => {
            format!("the identity provider answers {url} with status {status}{}", quote_description(description))
        }
    }
}

/// Formats an OAuth error as `(code): "description"`.
pub(crate) fn quote_error(code: &str, description: &str) -> String {
    let code = if code.is_empty() { "no error code" } else { code };
    format!("({}){}", quote(code).trim_matches('"'), quote_description(description))
}

fn quote_description(description: &str) -> String {
    let words: Vec<&str> = description.split_whitespace().collect();
    if words.is_empty() { String::new() } else { format!(": {}", quote(&words.join(" "))) }
}

/// The error is not retryable, because a retry would present a code that is already spent.
pub(crate) fn failure(message: String) -> RpcError {
    RpcError::new(Kind::Invalid, ErrorCode::SsoProvider, message)
}

/// Makes a text of the provider safe for logs and terminals.
pub(crate) fn quote(text: &str) -> String {
    format!("{:?}", text.get(..text.floor_char_boundary(QUOTE_BYTES_MAX)).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn device_flow_is_refused_only_if_the_list_of_grants_lacks_it() {
        let allows = |grant: &str| may_have_device_grant(&json!({"grant_types_supported": [grant]}));
        assert!(allows("urn:ietf:params:oauth:grant-type:device_code") && allows("device_code"));
        assert!(!allows("authorization_code"));
        assert!(may_have_device_grant(&json!({})));
    }
}
