//! Single sign-on. The supernodes talk to the identity provider, so a client never sees an ID token.

use std::time::Duration;

use proto::access::v1 as wire;

use super::sso_answer::SsoAnswer;
use super::user::Login;
use crate::error::Error;
use crate::handles::Sso;
use crate::routing::CallSpec;

/// How long the supernodes may wait for the provider before a call is tried again.
const PROVIDER_WAIT_MAX: Duration = Duration::from_secs(25);
/// RFC 8628 adds this to the interval when the provider asks for fewer requests.
const SLOW_DOWN: Duration = Duration::from_secs(5);

/// A login that waits for the user to visit the identity provider.
#[derive(Clone)]
#[non_exhaustive]
pub struct SsoAttempt {
    /// Identifies the attempt. Keep it secret.
    pub secret: String,
    /// Where the user logs in.
    pub url: String,
    /// In the device flow, the code that the user enters or compares.
    pub user_code: String,
    /// How long the user has.
    pub expires_in: Duration,
    interval: Duration,
}

impl<'a> Sso<'a> {
    /// The display name of the identity provider; `None` if single sign-on is not set up. Needs no login.
    ///
    /// # Errors
    /// No supernode answers.
    pub async fn provider(self) -> Result<Option<String>, Error> {
        let spec = CallSpec::member("describe single sign-on", self.0.0.supernodes());
        Ok(self.0.0.ask(spec, wire::DescribeSsoRequest {}).await?.provider)
    }

    /// Begins the code flow if there is a `redirect_url`, and otherwise the device flow.
    ///
    /// # Errors
    /// `E_SSO` if single sign-on is not set up, `E_SSO_PROVIDER`.
    pub async fn begin(self, redirect_url: Option<&str>) -> Result<SsoAttempt, Error> {
        let redirect_url = redirect_url.unwrap_or_default().to_owned();
        self.begin_attempt(wire::BeginSsoRequest { redirect_url, paste_code: false }).await
    }

    /// Begins the code flow through a gateway, which shows the user a code for [`SsoAnswer::from_login_code`].
    ///
    /// # Errors
    /// `E_NO_GATEWAY`, and the same as for [`Sso::begin`].
    pub async fn begin_with_login_code(self) -> Result<SsoAttempt, Error> {
        self.begin_attempt(wire::BeginSsoRequest { paste_code: true, ..Default::default() }).await
    }

    async fn begin_attempt(self, request: wire::BeginSsoRequest) -> Result<SsoAttempt, Error> {
        let reply: wire::BeginSsoReply = self.0.0.ask(self.sso_call_spec(), request).await?;
        let [expires_in, interval] = [reply.expires_in_millis, reply.interval_millis].map(Duration::from_millis);
        Ok(SsoAttempt { secret: reply.attempt, url: reply.url, user_code: reply.user_code, expires_in, interval })
    }

    /// Waits until the user has completed the device flow. This client and its clones then use the new token.
    /// Calls `warn` with the reason whenever the provider begins to fail.
    ///
    /// # Errors
    /// `E_SSO` if the login is refused or expires, `E_SSO_PROVIDER`.
    pub async fn wait_for(self, attempt: SsoAttempt, warn: impl Fn(&str)) -> Result<Login, Error> {
        let mut was_failing = false;
        let request = wire::FinishSsoRequest { attempt: attempt.secret, ..Default::default() };
        let mut interval = attempt.interval;
        loop {
            self.0.0.settings.seams.clock.sleep(interval).await;
            let reply: wire::FinishSsoReply = self.0.0.ask(self.sso_call_spec(), request.clone()).await?;
            let is_failing = !reply.provider_failure.is_empty();
            if is_failing && !was_failing {
                warn(&reply.provider_failure);
            }
            was_failing = is_failing;
            match reply.login {
                Some(login) => return self.0.adopt_login(login),
                None if reply.slow_down => interval += SLOW_DOWN,
                None => {}
            }
        }
    }

    /// Finishes the code flow with [`SsoAttempt::secret`] and the parameters of the provider's redirect. After a
    /// refusal, fails with the provider's reason.
    ///
    /// # Errors
    /// The same as for [`Sso::wait_for`].
    pub async fn answer(self, secret: &str, answer: SsoAnswer) -> Result<Login, Error> {
        let SsoAnswer { code, state, issuer, error, error_description } = answer;
        let request =
            wire::FinishSsoRequest { attempt: secret.to_owned(), code, state, issuer, error, error_description };
        let reply: wire::FinishSsoReply = self.0.0.ask(self.sso_call_spec(), request).await?;
        self.0.adopt_login(reply.login.ok_or_else(|| Error::protocol("an unfinished login"))?)
    }

    fn sso_call_spec(self) -> CallSpec<'a> {
        CallSpec::leader("single sign-on", self.0.0.supernodes()).within(PROVIDER_WAIT_MAX)
    }
}
