//! Exchanges small documents with a web server, over the same kind of connection as a tier. It follows no redirect.

use std::time::Duration;

use bytes::Bytes;
use common::error::chain;
use common::time::Clock;
use futures::future::BoxFuture;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use hyper::{Method, Request};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use url::{Host, Url};

use crate::connector::{self, Connector};
use crate::{Error, location};

const REPLY_BYTES_MAX: usize = 1 << 20;
/// The limit on a whole exchange.
const TIMEOUT: Duration = Duration::from_secs(5);

pub struct WebClient {
    client: Client<Connector, Full<Bytes>>,
    clock: Clock,
}

/// Accepts an `https` URL, or an `http` URL on loopback. The URL must not contain credentials.
pub fn parse_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok().filter(|url| url.username().is_empty() && url.password().is_none())?;
    let (is_loopback, is_metadata) = match url.host()? {
        Host::Domain(name) => (name == "localhost" || name.ends_with(".localhost"), false),
        Host::Ipv4(address) => (address.is_loopback(), location::is_metadata_address(address.into())),
        Host::Ipv6(address) => (address.is_loopback(), location::is_metadata_address(address.into())),
    };
    (!is_metadata && (url.scheme() == "https" || (url.scheme() == "http" && is_loopback))).then_some(url)
}

impl WebClient {
    /// Trusts the certificates in `ca_pem`, or those of the system if it is empty.
    pub fn new(ca_pem: &str, clock: Clock) -> Result<Self, Error> {
        let connector = connector::new(connector::tls_config(ca_pem, true)?, TIMEOUT, TIMEOUT);
        Ok(Self { client: Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector), clock })
    }

    /// Posts the URL-encoded `form`, or else sends a GET. Returns the status and the body, or why there is no reply.
    pub fn send(
        &self,
        url: &Url,
        authorization: Option<&str>,
        form: Option<String>,
    ) -> BoxFuture<'_, Result<(u16, Bytes), String>> {
        let mut request = Request::get(url.as_str())
            .header(ACCEPT, "application/json")
            .header(USER_AGENT, concat!("dbfs/", env!("CARGO_PKG_VERSION")));
        if let Some(value) = authorization {
            request = request.header(AUTHORIZATION, value);
        }
        if form.is_some() {
            request = request.method(Method::POST).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        let exchange = async move {
            let request = request.body(Full::from(form.unwrap_or_default())).map_err(|error| chain(&error))?;
            let (head, body) = self.client.request(request).await.map_err(|error| chain(&error))?.into_parts();
            let body = Limited::new(body, REPLY_BYTES_MAX).collect().await.map_err(|error| chain(&*error))?;
            Ok((head.status.as_u16(), body.to_bytes()))
        };
        Box::pin(async move {
            self.clock.timeout(TIMEOUT, exchange).await.unwrap_or_else(|| Err(format!("no reply in {TIMEOUT:?}")))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_accepted_only_on_loopback() {
        for good in ["https://id.example/a?b", "http://localhost:1", "http://127.0.0.2", "HTTP://[::1]:9/"] {
            assert!(parse_url(good).is_some(), "{good}");
        }
        for bad in ["", "id.example", "http://id.example", "http://localhost.example", "https://a:b@c", "file:///a"] {
            assert!(parse_url(bad).is_none(), "{bad}");
        }
    }
}
