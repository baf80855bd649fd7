//! Identifies the caller of a request.
//!
//! Invariant (P9): the supernodes validate the credentials of every request, and decide every permission.

use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use client::Client;
use client::access::KeyCredentials;
use client::names::{Entry, Login, User};
use common::error::Kind;
use common::ids::UserId;
use common::path::RemotePath;
use headers::authorization::{Basic, Bearer};
use headers::{Authorization, HeaderMapExt};
use proto::error::ErrorCode;

use crate::exchange::Exchange;
use crate::memory::Reservation;
use crate::problem::Problem;
use crate::state::Gateway;

pub(crate) const COOKIE: &str = "dbfs_session";
/// The header that protects against CSRF. A page of another origin cannot send this header, because the gateway
/// approves no CORS preflight.
pub(crate) const CSRF_HEADER: &str = "x-dbfs-csrf";
/// How long an access key's token is reused. Without reuse, every request would add a login to the audit log.
pub(crate) const KEY_TOKEN_AGE_MAX: Duration = Duration::from_secs(300);
const CREDENTIAL_BYTES_MAX: usize = 1024;

/// A client that acts as the request's user.
#[derive(Clone)]
pub(crate) struct Caller {
    client: Client,
    pub(crate) user: User,
    /// The account to which the request's connection and memory are charged.
    account: UserId,
    pub(crate) exchange: Exchange,
}

impl std::ops::Deref for Caller {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl FromRequestParts<Gateway> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &Gateway) -> Result<Self, Problem> {
        let (exchange, headers) = (Exchange::from_extensions(&parts.extensions), &parts.headers);
        if let Some(Authorization(key)) = headers.typed_get::<Authorization<Basic>>() {
            let id = key.username().trim();
            let caller = Box::pin(Self::with_key(exchange, id, key.password().trim())).await?;
            caller.exchange.notes.set_access_key_id(id);
            return Ok(caller);
        }
        Self::with_token(exchange, &token(parts)?).await
    }
}

/// A client for calls that work without a quorum. Unlike a [`Caller`], it does not first ask whose token it has,
/// because that question needs a quorum. So does a login with an access key.
pub(crate) struct WithoutQuorum(pub(crate) Client);

impl FromRequestParts<Gateway> for WithoutQuorum {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, gateway: &Gateway) -> Result<Self, Problem> {
        if parts.headers.typed_get::<Authorization<Basic>>().is_some() {
            return Ok(Self(Caller::from_request_parts(parts, gateway).await?.client));
        }
        client_with(&Exchange::from_extensions(&parts.extensions), &token(parts)?).map(Self)
    }
}

/// The bearer token of a request, or else the token in its session cookie.
fn token(parts: &Parts) -> Result<String, Problem> {
    let headers = &parts.headers;
    if let Some(Authorization(bearer)) = headers.typed_get::<Authorization<Bearer>>() {
        return Ok(bearer.token().to_owned());
    }
    let token = cookie(headers, COOKIE).filter(|_| !headers.contains_key(header::AUTHORIZATION));
    let token = token.ok_or_else(unauthenticated)?;
    if !parts.method.is_safe() && !headers.contains_key(CSRF_HEADER) {
        let detail = "a change with the session cookie needs the header X-DBFS-CSRF";
        return Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::Csrf, detail));
    }
    Ok(token.to_owned())
}

fn client_with(exchange: &Exchange, token: &str) -> Result<Client, Problem> {
    if token.len() > CREDENTIAL_BYTES_MAX || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(unauthenticated());
    }
    Ok(exchange.client(Some(token.to_owned())))
}

impl Caller {
    /// A user's share links are charged to a separate account, so that link recipients cannot use up the user's
    /// connections and memory.
    pub(crate) async fn for_link(exchange: Exchange, token: &str) -> Result<Self, Problem> {
        let caller = Self::identify(exchange, token).await?;
        Self { account: UserId::new(!caller.user.id.get()), ..caller }.admit()
    }

    /// Creates a caller from a token that the supernodes have issued to this gateway for `user`.
    pub(crate) fn from_login(exchange: Exchange, token: &str, user: User) -> Result<Self, Problem> {
        Self { client: exchange.client(Some(token.to_owned())), account: user.id, user, exchange }.admit()
    }

    /// `exchange` must have been admitted as anonymous. Its connection gets none of the users' slots.
    pub(crate) fn for_everyone(exchange: Exchange, login: Login, account: UserId) -> Self {
        Self { client: exchange.client(Some(login.token)), user: login.user, account, exchange }
    }

    pub(crate) const fn is_anonymous(&self) -> bool {
        self.exchange.anonymous.is_some()
    }

    async fn with_token(exchange: Exchange, token: &str) -> Result<Self, Problem> {
        Self::identify(exchange, token).await?.admit()
    }

    async fn identify(exchange: Exchange, token: &str) -> Result<Self, Problem> {
        let client = client_with(&exchange, token)?;
        let user = Box::pin(client.users().whoami()).await?;
        exchange.notes.set_user(&user.name);
        Ok(Self { client, account: user.id, user, exchange })
    }

    async fn with_key(exchange: Exchange, id: &str, secret: &str) -> Result<Self, Problem> {
        if id.len() + secret.len() > CREDENTIAL_BYTES_MAX {
            return Err(unauthenticated());
        }
        let (tokens, now) = (&exchange.gateway.key_tokens, exchange.gateway.seams.clock.now());
        let digest = blake3::hash(format!("{}:{secret}", key_cache_id(&exchange, id)).as_bytes());
        if let Some((token, _)) = tokens.get(&digest).filter(|(_, issued)| now.since(*issued) < KEY_TOKEN_AGE_MAX) {
            match Self::with_token(exchange.clone(), &token).await {
                Err(problem) if problem.status == StatusCode::UNAUTHORIZED => drop(tokens.remove(&digest)),
                outcome => return outcome,
            }
        }
        let token = exchange.client(None).login_with_key(KeyCredentials::new(id, secret)).await?.token;
        tokens.insert(digest, (token.clone(), now));
        Self::with_token(exchange, &token).await
    }

    fn admit(self) -> Result<Self, Problem> {
        if self.exchange.slot.admit_principal(self.account) {
            return Ok(self);
        }
        Err(Problem::busy("this user has too many connections to the gateway"))
    }

    /// The entry at `path`; `None` if there is none, or if the caller may not see it.
    pub(crate) async fn find(&self, path: &RemotePath) -> Result<Option<Entry>, Problem> {
        match Box::pin(self.stat(path)).await {
            Err(error) if error.kind() == Kind::NotFound => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    pub(crate) async fn reserve(&self, bytes: u64) -> Result<Reservation, Problem> {
        self.exchange.memory().reserve(self.account, bytes).await
    }
}

/// The first non-empty value of the cookie `name`. Other programs on the same host set cookies with any bytes, so each
/// cookie is read on its own.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let pairs = headers.get_all(header::COOKIE).into_iter().flat_map(|line| line.as_bytes().split(|it| *it == b';'));
    pairs
        .filter_map(|pair| str::from_utf8(pair).ok()?.split_once('='))
        .map(|(key, value)| (key.trim_ascii(), value.trim_ascii().trim_matches('"')))
        .find_map(|(key, value)| (key == name && !value.is_empty()).then_some(value))
}

/// The name under which logins with the access key `id` are cached. The supernodes limit the guesses of a chosen secret
/// per address, so the login of one address must not confirm a guess from another.
pub(crate) fn key_cache_id(exchange: &Exchange, id: &str) -> String {
    if proto::account::is_generated_key_id(id) { id.to_owned() } else { format!("{id} {}", exchange.address) }
}

fn unauthenticated() -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, ErrorCode::Unauthenticated, "the request has no valid credentials")
        .hint("log in, or send an access key from `dbfs key create` as in `curl -u KEY_ID:SECRET`")
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn other_cookies_do_not_hide_a_cookie() {
        let read = |lines: &[&[u8]]| {
            let lines = lines.iter().map(|line| (header::COOKIE, HeaderValue::from_bytes(line).unwrap()));
            cookie(&lines.collect(), "id").map(str::to_owned)
        };
        for other in ["city=Zürich".as_bytes(), b"city=Z\xfcrich", b"a=\"b", b"\"", b"", b"id=", b"ID=2", b"a=id=2;a=3"]
        {
            assert_eq!(read(&[other]), None);
            assert_eq!(read(&[other, b"id=1", other]).as_deref(), Some("1"));
            assert_eq!(read(&[&[other, b"id=1", other].join(&b';')]).as_deref(), Some("1"));
        }
        assert_eq!(read(&[b"a=b; id=\"1\" ; id=2"]).as_deref(), Some("1"));
    }
}
