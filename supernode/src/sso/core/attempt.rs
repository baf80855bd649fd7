//! A login in progress. The caller keeps it in signed form, so that any supernode can finish it.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use common::time::ClusterTime;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct Attempt {
    /// The source of the state, the nonce and the PKCE verifier.
    pub(crate) secret: [u8; 32],
    pub(crate) expires_millis: u64,
    pub(crate) flow: Flow,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Flow {
    Code { redirect_url: String },
    Device { device_code: String },
}

/// The values that bind the provider's replies to one attempt.
pub(crate) struct Proofs {
    pub(crate) state: String,
    pub(crate) nonce: String,
    pub(crate) verifier: String,
    pub(crate) challenge: String,
}

impl Proofs {
    pub(crate) fn new(secret: &[u8; 32]) -> Self {
        let derive = |purpose| BASE64_URL_SAFE_NO_PAD.encode(blake3::derive_key(purpose, secret));
        let verifier = derive("dbfs sso verifier");
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, verifier.as_bytes()));
        Self { state: derive("dbfs sso state"), nonce: derive("dbfs sso nonce"), verifier, challenge }
    }
}

impl Attempt {
    /// Signs the attempt with a key that is derived from the `seed` of a signing key.
    pub(crate) fn seal(&self, seed: &[u8]) -> String {
        let body = BASE64_URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).expect("an attempt has no map"));
        format!("{body}.{}", tag(seed, &body))
    }

    /// Returns `None` if `seed` has not signed `text`, or if the attempt has expired.
    pub(crate) fn open(text: &str, seed: &[u8], now: ClusterTime) -> Option<Self> {
        // `Hash` compares in constant time.
        let is_signed =
            |(body, given): &(&str, &str)| given.parse().is_ok_and(|it: blake3::Hash| it == tag(seed, body));
        let (body, _) = text.split_once('.').filter(is_signed)?;
        let attempt: Self = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(body).ok()?).ok()?;
        (now.as_millis() < attempt.expires_millis).then_some(attempt)
    }
}

fn tag(seed: &[u8], body: &str) -> blake3::Hash {
    blake3::keyed_hash(&blake3::derive_key("dbfs sso attempt", seed), body.as_bytes())
}
