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
use proto::error::{ErrorCode, RpcError};
use serde_json::Value;
use server::slots::network_of;
use tier::web::{WebClient, parse_url};
use url::{Url, form_urlencoded};

use crate::config::Sso;
use crate::context::identity::limits::Limits;
use crate::core::id_token::{self, Key, text};

/// A key that the provider has withdrawn is trusted for at most this long.
const CACHE_AGE_MAX: Duration = Duration::from_secs(300);
/// The shortest time between two discoveries.
const DISCOVERY_PAUSE: Duration = Duration::from_secs(1);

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
            file => Secret::read_file(file).map_err(|error| wrong("client_secret_file", &error))?.text,
        };
        let ca_pem = match &config.ca_file {
            file if file.as_os_str().is_empty() => String::new(),
            file => common::text::read(file).map_err(|error| wrong("ca_file", &error))?,
        };
        let web = WebClient::new(&ca_pem, clock.clone()).map_err(|error| wrong("ca_file", &error))?;
        let (client_id, issuer) = (config.client_id.clone(), config.issuer().to_owned());
        Ok((Self { web, client_id, client_secret, metadata: Value::Null, issuer, keys: Vec::new() }, url))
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

    pub(crate) async fn get(&self, url: &Url, authorization: Option<&str>) -> Result<Value, RpcError> {
        match self.send(url, authorization, None).await? {
            (200, document) => Ok(document),
            (status, _) => Err(failure(format!("the identity provider answers {url} with status {status}"))),
        }
    }

    /// Posts `fields` with the client's credentials. The reply may be an OAuth error.
    pub(crate) async fn post(&self, endpoint: &str, fields: &[(&str, &str)]) -> Result<Value, RpcError> {
        let (id, secret) = (self.client_id.as_str(), self.client_secret.as_str());
        let methods = self.metadata.get("token_endpoint_auth_methods_supported").and_then(Value::as_array);
        let uses_basic =
            !secret.is_empty() && methods.is_none_or(|all| all.iter().any(|it| it == "client_secret_basic"));
        let encode = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
        let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{}", encode(id), encode(secret))));
        let credentials = [("client_id", id), ("client_secret", secret)];
        let credentials = credentials.iter().filter(|(_, value)| !uses_basic && !value.is_empty());
        let form =
            form_urlencoded::Serializer::new(String::new()).extend_pairs(fields.iter().chain(credentials)).finish();
        Ok(self.send(&self.endpoint(endpoint)?, uses_basic.then_some(basic.as_str()), Some(form)).await?.1)
    }

    async fn send(
        &self,
        url: &Url,
        authorization: Option<&str>,
        form: Option<String>,
    ) -> Result<(u16, Value), RpcError> {
        let reply = self.web.send(url, authorization, form).await;
        let (status, body) =
            reply.map_err(|why| failure(format!("cannot reach the identity provider at {url}: {why}")))?;
        let document = serde_json::from_slice(&body).ok().filter(Value::is_object);
        let no_json = || failure(format!("the identity provider answers {url} with status {status} and no JSON"));
        Ok((status, document.ok_or_else(no_json)?))
    }
}

/// The error is not retryable, because a retry would present a code that is already spent.
pub(crate) fn failure(message: String) -> RpcError {
    RpcError::new(Kind::Invalid, ErrorCode::SsoProvider, message)
}

/// Makes a text of the provider safe for logs and terminals.
pub(crate) fn quote(text: &str) -> String {
    format!("{:?}", text.get(..text.floor_char_boundary(200)).unwrap_or_default())
}
