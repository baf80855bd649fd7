//! Exchanges signatures for tokens, and caches each token with its signing key.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use client::names::User;
use common::time::Instant;
use proto::objects::v1::AuthenticateRequest;
use quick_cache::sync::Cache;

use super::Signature;
use crate::auth::{Caller, KEY_TOKEN_AGE_MAX, key_cache_id};
use crate::exchange::Exchange;
use crate::s3::error::{Code, Error, Result};

const LOGINS_MAX: usize = 4096;
const CREDENTIAL_BYTES_MAX: usize = 256;

/// The cached logins, keyed by access key id and credential scope.
pub(in crate::s3) struct Logins(Cache<(String, String), Arc<Login>>);

struct Login {
    token: String,
    user: User,
    signing_key: hmac::Key,
    reuse_until: Instant,
}

impl Default for Logins {
    fn default() -> Self {
        Self(Cache::new(LOGINS_MAX))
    }
}

impl Logins {
    /// Verifies `signature`. Returns a client for its access key, and the key that signs the chunks of the body.
    pub(in crate::s3) async fn authenticate(
        &self,
        exchange: &Exchange,
        signature: &Signature,
    ) -> Result<(Caller, hmac::Key)> {
        let (id, now) = (cache_key(exchange, signature), exchange.gateway.seams.clock.now());
        if id.0.len() + id.1.len() > CREDENTIAL_BYTES_MAX {
            return Err(Error::new(Code::InvalidAccessKeyId, "the credential is too long"));
        }
        let matches = |login: &Arc<Login>| {
            signature
                .strings_to_sign
                .iter()
                .any(|text| hmac::verify(&login.signing_key, text, &signature.value).is_ok())
        };
        // A wrong signature goes to the supernodes too, so that it appears in the audit log.
        let login = match self.0.get(&id).filter(|login| now < login.reuse_until).filter(matches) {
            Some(login) => login,
            None => {
                let login = Arc::new(log_in(exchange, signature, now).await?);
                // Signature Version 2 has no signing key, so the supernodes must verify every request.
                if !signature.scope.is_empty() {
                    self.0.insert(id, Arc::clone(&login));
                }
                login
            }
        };
        exchange.notes.set_user(&login.user.name);
        exchange.notes.set_access_key_id(&signature.access_key_id);
        Ok((Caller::from_login(exchange.clone(), &login.token, login.user.clone())?, login.signing_key.clone()))
    }

    pub(in crate::s3) fn forget(&self, exchange: &Exchange, signature: &Signature) {
        self.0.remove(&cache_key(exchange, signature));
    }
}

fn cache_key(exchange: &Exchange, signature: &Signature) -> (String, String) {
    (key_cache_id(exchange, &signature.access_key_id), signature.scope.clone())
}

async fn log_in(exchange: &Exchange, signature: &Signature, now: Instant) -> Result<Login> {
    let client = exchange.client(None);
    let mut outcome = Err(Error::new(Code::SignatureDoesNotMatch, "the request has nothing to sign"));
    for text in &signature.strings_to_sign {
        let request = AuthenticateRequest {
            access_key_id: signature.access_key_id.clone(),
            scope: signature.scope.clone(),
            string_to_sign: text.clone().into(),
            signature: signature.value.clone().into(),
        };
        outcome = client.objects().authenticate(request).await.map_err(Error::from);
        if !outcome.as_ref().is_err_and(|error| error.code == Code::SignatureDoesNotMatch) {
            break;
        }
    }
    let reply = outcome?;
    let login = reply.login.unwrap_or_default();
    Ok(Login {
        user: login.user.unwrap_or_default().try_into()?,
        token: login.token,
        signing_key: hmac::Key::new(hmac::HMAC_SHA256, &reply.signing_key),
        reuse_until: now + KEY_TOKEN_AGE_MAX.min(Duration::from_millis(login.expires_in_millis / 2)),
    })
}
