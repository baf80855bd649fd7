//! Keeps the controller logged in as an administrator. An access key is not enough, because it cannot create keys.
//!
//! One task owns the login. It renews the token of the same client, so that long operations continue, and it reads the
//! CA certificate again after every failure.

use std::convert::Infallible;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::{Exit, Failure};
use client::Client;
use client::names::{Login, NewUser, Role};
use common::time::Clock;
use proto::error::ErrorCode;
use server::seams::Seams;
use tokio::sync::watch;
use tonic::Status;

const KEY_SEED: &str = "DBFS_CSI_KEY_SEED";
const KEY_SEED_CHARS_MIN: usize = 16;
const OWN_PASSWORD: &str = "DBFS_CSI_PASSWORD";
const OWN_USER: &str = "csi-controller";

/// How often the controller checks that its token has not been revoked.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Frequent wrong passwords would delay the account's other logins.
const REFUSED_RETRY_DELAY: Duration = Duration::from_secs(60);
/// How long a call waits for a login. Shorter than the provisioner's timeout, so that the claim shows the reason.
const LOGIN_WAIT_MAX: Duration = Duration::from_secs(5);

/// A logged-in client, or the reason why there is none.
pub(super) type Session = Result<Client, String>;

pub(super) struct Credentials {
    user: String,
    password: String,
    own_password: Option<String>,
    pub(super) seed: String,
}

impl Credentials {
    /// Fails if a setting is missing or malformed, which no retry would repair.
    pub(super) fn read(context: &Context) -> Result<Self, Failure> {
        let optional = |name: &str| context.environment.value(name).map(str::to_owned);
        let required = |name: &str| optional(name).ok_or_else(|| Failure::usage(format!("{name} is not set")));
        let seed = required(KEY_SEED)?;
        if seed.trim().chars().count() < KEY_SEED_CHARS_MIN {
            return Err(Failure::usage(format!("{KEY_SEED} needs at least {KEY_SEED_CHARS_MIN} random characters")));
        }
        let own_password = optional(OWN_PASSWORD);
        if let Some(Err(reason)) = own_password.as_deref().map(proto::account::check_password) {
            return Err(Failure::usage(format!("{OWN_PASSWORD}: {reason}")));
        }
        context.target(None)?;
        Ok(Self { user: required("DBFS_USER")?, password: required("DBFS_PASSWORD")?, own_password, seed })
    }

    pub(super) async fn log_in(&self, client: &Client) -> Result<Login, Failure> {
        let login = match &self.own_password {
            Some(password) => self.log_in_with_own_account(client, password).await?,
            None => client.login(&self.user, &self.password).await?,
        };
        if login.user.role != Role::Admin {
            let message = format!("the user {} is not an administrator", login.user.name);
            return Err(Failure::new(Exit::Denied, ErrorCode::Denied, message));
        }
        Ok(login)
    }

    /// Creates the account if it is missing. Never changes an existing account.
    async fn log_in_with_own_account(&self, client: &Client, password: &str) -> Result<Login, client::Error> {
        match client.login(OWN_USER, password).await {
            Err(error) if error.error_code() == ErrorCode::Login => {}
            result => return result,
        }
        let fallback = client.login(&self.user, &self.password).await?;
        let user =
            NewUser { name: OWN_USER.to_owned(), password: password.to_owned(), role: Role::Admin, quota: Some(None) };
        match client.users().add(user).await {
            Ok(_) => client.login(OWN_USER, password).await,
            Err(error) if error.error_code() == ErrorCode::UserExists => {
                tracing::warn!("{OWN_USER} exists, but cannot log in with {OWN_PASSWORD}; using DBFS_USER instead");
                Ok(fallback)
            }
            Err(error) => Err(error),
        }
    }
}

pub(super) async fn maintain(
    context: &Context,
    credentials: &Credentials,
    session: &watch::Sender<Session>,
    seams: &Seams,
) -> Infallible {
    loop {
        let Err(failure) = renew_until_failure(context, credentials, session, seams).await;
        tracing::warn!(error = failure.message, "cannot log in");
        _ = session.send(Err(failure.message));
        let is_refused = matches!(failure.code, ErrorCode::Login | ErrorCode::Denied);
        seams.clock.sleep(if is_refused { REFUSED_RETRY_DELAY } else { RETRY_DELAY }).await;
    }
}

async fn renew_until_failure(
    context: &Context,
    credentials: &Credentials,
    session: &watch::Sender<Session>,
    seams: &Seams,
) -> Result<Infallible, Failure> {
    let client = context.connect(&context.target(None)?, None).await?;
    loop {
        let login = credentials.log_in(&client).await?;
        tracing::info!(user = login.user.name, "logged in");
        _ = session.send(Ok(client.clone()));
        seams.readiness.set_ready(true);
        seams.clock.timeout(login.expires_in / 2, watch_token(&client, &seams.clock)).await.transpose()?;
    }
}

async fn watch_token(client: &Client, clock: &Clock) -> Result<Infallible, client::Error> {
    loop {
        clock.sleep(CHECK_INTERVAL).await;
        client.users().whoami().await?;
    }
}

pub(super) async fn wait_for_client(mut session: watch::Receiver<Session>, clock: &Clock) -> Result<Client, Status> {
    clock.timeout(LOGIN_WAIT_MAX, async { drop(session.wait_for(Result::is_ok).await) }).await;
    session.borrow().clone().map_err(|reason| Status::unavailable(format!("the controller cannot log in: {reason}")))
}
