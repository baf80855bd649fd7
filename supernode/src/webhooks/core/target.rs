//! Checks the settings of a target, and signs its requests in the format of Standard Webhooks.

use std::ops::RangeInclusive;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use common::time::WallTime;
use proto::webhooks::{SECRET_PREFIX, v1 as wire};
use url::Url;

const URL_BYTES_MAX: usize = 2048;
const KEY_BYTES: RangeInclusive<usize> = 16..=256;
const TOKEN_BYTES_MAX: usize = 4096;
const CA_BYTES_MAX: usize = 32 << 10;
const BATCH_RECORDS_MAX: u32 = 1000;
const TIMEOUT_MILLIS: RangeInclusive<u32> = 1000..=300_000;
const TIMEOUT_MILLIS_DEFAULT: u32 = 10_000;

pub(crate) struct Target {
    pub(crate) url: Url,
    key: hmac::Key,
    authorization: Option<String>,
    pub(crate) batch_records: u32,
    pub(crate) timeout: Duration,
}

pub(crate) fn fill_defaults(target: &mut wire::Target) {
    target.batch_records = target.batch_records.max(1);
    if target.timeout_millis == 0 {
        target.timeout_millis = TIMEOUT_MILLIS_DEFAULT;
    }
}

/// The errors quote nothing, because every text may contain a secret.
impl TryFrom<&wire::Target> for Target {
    type Error = String;

    fn try_from(target: &wire::Target) -> Result<Self, String> {
        let token = &target.auth_token;
        if target.url.len() > URL_BYTES_MAX {
            return Err(format!("the URL is longer than {URL_BYTES_MAX} bytes"));
        }
        if token.len() > TOKEN_BYTES_MAX || !token.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) {
            return Err(format!("the token must be at most {TOKEN_BYTES_MAX} printable ASCII characters"));
        }
        if target.ca_pem.len() > CA_BYTES_MAX {
            return Err(format!("the CA certificates are longer than {CA_BYTES_MAX} bytes"));
        }
        if !(1..=BATCH_RECORDS_MAX).contains(&target.batch_records) {
            return Err(format!("a batch has 1 to {BATCH_RECORDS_MAX} records"));
        }
        if !TIMEOUT_MILLIS.contains(&target.timeout_millis) {
            return Err("the timeout must be from 1 second to 5 minutes".to_owned());
        }
        let scheme = if token.contains(' ') { "" } else { "Bearer " };
        Ok(Self {
            url: http_client::web::parse_http_url(&target.url)?,
            key: parse_secret(&target.secret)?,
            authorization: (!token.is_empty()).then(|| format!("{scheme}{token}")),
            batch_records: target.batch_records,
            timeout: Duration::from_millis(target.timeout_millis.into()),
        })
    }
}

impl Target {
    /// The id depends only on the body, so a receiver recognizes a repetition by another leader too.
    pub(crate) fn headers(&self, body: &str, now: WallTime) -> Vec<(&'static str, String)> {
        let id = format!("msg_{:.32}", blake3::hash(body.as_bytes()).to_hex().as_str());
        let seconds = now.as_millis() / 1000;
        let signature = hmac::sign(&self.key, format!("{id}.{seconds}.{body}").as_bytes());
        let mut headers = vec![
            ("webhook-id", id),
            ("webhook-timestamp", seconds.to_string()),
            ("webhook-signature", format!("v1,{}", BASE64_STANDARD.encode(signature))),
        ];
        headers.extend(self.authorization.clone().map(|value| ("authorization", value)));
        headers
    }
}

fn parse_secret(secret: &str) -> Result<hmac::Key, String> {
    let key = match secret.strip_prefix(SECRET_PREFIX) {
        Some(text) => BASE64_STANDARD.decode(text).or_else(|_| BASE64_STANDARD_NO_PAD.decode(text)),
        None => Ok(secret.as_bytes().to_vec()),
    };
    let key = key.map_err(|_| format!("the secret is not base64 after {SECRET_PREFIX}"))?;
    if !KEY_BYTES.contains(&key.len()) {
        return Err(format!("the secret must have {} to {} bytes", KEY_BYTES.start(), KEY_BYTES.end()));
    }
    Ok(hmac::Key::new(hmac::HMAC_SHA256, &key))
}

/// Hides the query, which may contain a secret.
pub(crate) fn shown_url(url: &str) -> String {
    url.split_once('?').map_or_else(|| url.to_owned(), |(start, _)| format!("{start}?..."))
}
