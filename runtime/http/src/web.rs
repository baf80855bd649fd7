//! Exchanges small documents with an identity provider, or with the receiver of a webhook.

use std::time::Duration;

use bytes::Bytes;
use common::error::chain;
use common::time::Clock;
use futures::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE};
use hyper::{Method, Request, Uri};
use rustls::CertificateError;
use url::Url;

use crate::address::{has_metadata_address, is_loopback};
use crate::client::{Client, RequestBody, Settings};
use crate::error::{Error, causes, root_cause};
use crate::proxy::{Proxy, Variables};

const REPLY_BYTES_MAX: usize = 1 << 20;
/// The limit on a whole exchange.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a [`Poster`] reads the body of a reply, which it does only to reuse the connection.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);
/// Short, because many servers close an idle connection after a few seconds, and some serve only one at a time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

pub struct WebClient {
    client: Client,
    clock: Clock,
}

pub struct WebReply {
    pub status: u16,
    /// The `WWW-Authenticate` header; empty if there is none.
    pub challenge: String,
    pub body: Bytes,
}

/// Accepts an `https` URL, or an `http` URL on loopback. The URL must not contain credentials.
pub fn parse_url(text: &str) -> Option<Url> {
    let url = parse_http_url(text).ok()?;
    (url.scheme() == "https" || is_loopback(&url.host()?.to_owned())).then_some(url)
}

/// Like [`parse_url`], but accepts `http` for any host.
pub fn parse_http_url(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or("the URL must be an HTTP URL such as https://example.com/events")?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err("the URL must not contain credentials");
    }
    if has_metadata_address(&url) { Err("the URL has a link-local or cloud metadata address") } else { Ok(url) }
}

impl WebClient {
    /// Trusts the certificates in `ca_pem`, or those of the system if it is empty.
    pub fn new(ca_pem: &str, clock: Clock) -> Result<Self, Error> {
        let client = Client::new(Settings {
            ca_pem,
            uses_tls: true,
            proxy: None,
            connect_timeout: TIMEOUT,
            stall_timeout: TIMEOUT,
            idle_timeout: None,
        })?;
        Ok(Self { client, clock })
    }

    /// Posts the URL-encoded `form`, or else sends a GET. An error says why there is no reply.
    pub fn send(
        &self,
        url: &Url,
        authorization: Option<&str>,
        form: Option<String>,
    ) -> BoxFuture<'_, Result<WebReply, String>> {
        let mut request = Request::get(url.as_str()).header(ACCEPT, "application/json");
        if let Some(value) = authorization {
            request = request.header(AUTHORIZATION, value);
        }
        if form.is_some() {
            request = request.method(Method::POST).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        let exchange = async move {
            let request = request.body(RequestBody::new(form.unwrap_or_default())).map_err(|error| chain(&error))?;
            let (head, body) = self.client.send(request).await.map_err(|error| chain(&error))?.into_parts();
            let body = Limited::new(body, REPLY_BYTES_MAX).collect().await.map_err(|error| chain(&*error))?;
            let challenge = head.headers.get(WWW_AUTHENTICATE).and_then(|it| it.to_str().ok()).unwrap_or_default();
            Ok(WebReply { status: head.status.as_u16(), challenge: challenge.to_owned(), body: body.to_bytes() })
        };
        Box::pin(async move {
            self.clock.timeout(TIMEOUT, exchange).await.unwrap_or_else(|| Err(format!("no reply in {TIMEOUT:?}")))
        })
    }
}

/// Posts documents to one URL, and reuses its connections.
pub struct Poster {
    client: Client,
    uri: Uri,
    timeout: Duration,
    clock: Clock,
}

impl Poster {
    /// `url` comes from [`parse_http_url`], and `ca_pem` is as for [`WebClient::new`]. The environment may name a
    /// proxy.
    pub fn new(
        url: &Url,
        ca_pem: &str,
        environment: Variables<'_>,
        timeout: Duration,
        clock: Clock,
    ) -> Result<Self, Error> {
        let uri = url.as_str().parse().map_err(Error::Url)?;
        let uses_tls = url.scheme() == "https";
        if !uses_tls && !ca_pem.is_empty() {
            return Err(Error::CaWithoutTls);
        }
        let client = Client::new(Settings {
            ca_pem,
            uses_tls,
            proxy: Proxy::for_url(url.as_str(), environment)?,
            connect_timeout: timeout,
            stall_timeout: timeout,
            idle_timeout: Some(IDLE_TIMEOUT),
        })?;
        Ok(Self { client, uri, timeout, clock })
    }

    /// Succeeds if the status is 2xx. An error quotes neither the URL nor the reply's body.
    pub fn post_json(&self, headers: Vec<(&'static str, String)>, body: String) -> BoxFuture<'_, Result<(), String>> {
        let mut request = Request::post(&self.uri).header(CONTENT_TYPE, "application/json");
        for (name, value) in headers {
            request = request.header(name, value);
        }
        Box::pin(async move {
            let request = request.body(RequestBody::new(body)).map_err(|error| root_cause(&error))?;
            let reply = self.clock.timeout(self.timeout, self.client.send(request)).await;
            let reply = reply.ok_or_else(|| format!("no reply in {:?}", self.timeout))?;
            let (head, mut body) = reply.map_err(|error| describe_failure(&error))?.into_parts();
            self.clock.timeout(DRAIN_TIMEOUT, async { while let Some(Ok(_)) = body.frame().await {} }).await;
            match head.status {
                status if status.is_success() => Ok(()),
                status if status.is_redirection() => Err(format!("the reply is {status}; redirects are not followed")),
                status => Err(format!("the reply is {status}")),
            }
        })
    }
}

fn describe_failure(error: &(dyn std::error::Error + 'static)) -> String {
    match causes(error).find_map(|cause| cause.downcast_ref::<rustls::Error>()) {
        // A self-signed certificate usually causes `Other`.
        Some(tls @ rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::Other(_))) => {
            format!("the certificate is not trusted, and may need --receiver-ca-file: {tls}")
        }
        Some(tls) => format!("TLS failed: {tls}"),
        None => root_cause(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_certificate_names_the_option() {
        let error = std::io::Error::other(rustls::Error::from(CertificateError::UnknownIssuer));
        assert!(describe_failure(&error).contains("--receiver-ca-file"));
    }

    #[test]
    fn literal_link_local_address_is_refused_in_every_notation() {
        for host in ["169.254.0.1", "0xA9FE0001", "169.254.1", "[::ffff:169.254.0.1]", "[fe80::1]"] {
            assert!(parse_http_url(&format!("http://{host}/")).unwrap_err().contains("link-local"), "{host}");
        }
    }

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
