//! Logs in with an access key, and again when the supernodes reject the key's token.
//!
//! Invariant: if the same token is rejected in several concurrent calls, those calls share one login and its result.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use proto::access::v1::LoginWithKeyRequest;
use proto::names::v1::LoginReply;

use super::session::{Renewal, Session};
use super::{Call, CallSpec, Router, decode};
use crate::error::Error;
use crate::model::KeyCredentials;

/// How long calls reuse the error of a failed login, so that a revoked key does not cause one login per file.
const FAILURE_REUSE_MAX: Duration = Duration::from_secs(2);

impl Router {
    pub(crate) fn login_with_key(&self, credentials: KeyCredentials) -> BoxFuture<'_, Result<LoginReply, Error>> {
        Box::pin(async move {
            let reply = self.request_token(&credentials).await?;
            *self.session.write() =
                Session { token: Some(reply.token.clone()), renewal: Some(Renewal::new(credentials)) };
            Ok(reply)
        })
    }

    /// The shared state of the next login, which replaces the current token; `None` if the client has no access key.
    pub(super) fn renewal(&self) -> Option<Arc<Renewal>> {
        let renewal = self.session.read().renewal.clone()?;
        if let Some(Err((_, failed))) = renewal.outcome.get()
            && self.settings.seams.clock.now().since(*failed) > FAILURE_REUSE_MAX
        {
            self.replace_renewal(&renewal, self.token());
            return self.session.read().renewal.clone();
        }
        Some(renewal)
    }

    /// Performs the login, or waits for the call that performs it.
    pub(super) fn renew(&self, renewal: Arc<Renewal>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let log_in = || async {
                let reply = self.request_token(&renewal.credentials).await;
                let reply = reply.map_err(|error| (error, self.settings.seams.clock.now()))?;
                self.replace_renewal(&renewal, Some(reply.token));
                Ok(())
            };
            renewal.outcome.get_or_init(log_in).await.as_ref().copied().map_err(|(error, _)| error.clone_for_batch())
        })
    }

    /// Stores `token` together with a fresh renewal. Does nothing if another login has already replaced the renewal
    /// `used`.
    fn replace_renewal(&self, used: &Arc<Renewal>, token: Option<String>) {
        let mut session = self.session.write();
        if session.renewal.as_ref().is_some_and(|current| Arc::ptr_eq(current, used)) {
            *session = Session { token, renewal: Some(Renewal::new(used.credentials.clone())) };
        }
    }

    async fn request_token(&self, credentials: &KeyCredentials) -> Result<LoginReply, Error> {
        let request = LoginWithKeyRequest {
            access_key_id: credentials.id().to_owned(),
            secret_access_key: credentials.secret().to_owned(),
        };
        let spec = CallSpec::any("login with the access key", self.supernodes());
        decode::<LoginWithKeyRequest>(self.call_without_renewal(&Call::new(spec, request))).await
    }
}
