//! Keeps a command logged in that runs for longer than a token lasts.

use std::time::Duration;

use client::profile::Profile;
use common::text::Secret;
use common::time::WallTime;
use futures::future::BoxFuture;

use crate::connection::{Connection, expiry};
use crate::context::Context;
use crate::output::human;

const PROFILE_POLL: Duration = Duration::from_secs(2);
const LOGIN_RETRY: Duration = Duration::from_secs(60);
const ADVICE: &str = "a lasting mount needs an access key (`dbfs key create`)";

impl Context {
    /// Returns a task that logs in again if the password is known, and adopts each new token of the profile. Warns if
    /// the login will expire. An access key needs neither, because the client renews its token.
    pub fn keep_logged_in(&self, connection: &Connection) -> BoxFuture<'static, ()> {
        let (context, connection) = (self.clone(), connection.clone());
        if connection.access_key_id.is_some() {
            return Box::pin(async {});
        }
        if self.environment.value("DBFS_TOKEN").is_some() {
            self.console.warn(&format!("the token in DBFS_TOKEN will expire: {ADVICE}"));
            return Box::pin(async {});
        }
        let profile = self.stored_profile(&connection);
        let is_renewed_by_server = profile.as_ref().is_some_and(|profile| profile.data_dir.is_some());
        if self.password(profile.as_ref()).is_none() && !is_renewed_by_server {
            let expires = profile.as_ref().and_then(|profile| profile.token_expires);
            let when = expires.map(|time| format!(" at {}", human::date(time))).unwrap_or_default();
            self.console.warn(&format!("your login expires{when}, unless you repeat `dbfs login`: {ADVICE}"));
        }
        Box::pin(async move { context.renew_forever(&connection, profile).await })
    }

    /// Like [`Context::keep_logged_in`], without the warnings, for a command that cannot use an access key.
    pub fn keep_logged_in_quietly(&self, connection: &Connection) -> BoxFuture<'static, ()> {
        let context = self.clone();
        let connection = connection.clone();
        Box::pin(async move {
            if context.environment.value("DBFS_TOKEN").is_none() {
                context.renew_forever(&connection, context.stored_profile(&connection)).await;
            }
        })
    }

    async fn renew_forever(&self, connection: &Connection, mut profile: Option<Profile>) {
        let clock = &self.seams.clock;
        let halfway_to = |expires: Option<WallTime>| {
            let left = expires.map_or(0, |expires| expires.as_millis().saturating_sub(clock.wall().as_millis()));
            clock.now() + Duration::from_millis(left / 2)
        };
        let mut renewal = halfway_to(profile.as_ref().and_then(|profile| profile.token_expires));
        loop {
            clock.sleep(PROFILE_POLL).await;
            // The file may be on a slow file system, or even on the mount.
            let (context, own) = (self.clone(), connection.clone());
            let stored = tokio::task::spawn_blocking(move || context.stored_profile(&own)).await.ok().flatten();
            if let (Some(known), Some(stored)) = (&mut profile, stored)
                && let Some(token) = &stored.token
                && stored.token != known.token
                && stored.ca_pem == known.ca_pem
            {
                connection.client.connection().set_token(token.clone());
                renewal = halfway_to(stored.token_expires);
                *known = stored;
            }
            if let Some(password) = self.password(profile.as_ref()).filter(|_| clock.now() >= renewal) {
                renewal = match self.log_in(&connection.client, &connection.user, &password).await {
                    Ok(login) => halfway_to(Some(expiry(clock.wall(), &login))),
                    Err(failure) => {
                        self.console.warn(&format!("cannot renew the login: {}", failure.message));
                        clock.now() + LOGIN_RETRY
                    }
                };
            }
        }
    }

    /// The connection's profile as it is stored now, if its token is the one in use and it has the same user.
    fn stored_profile(&self, connection: &Connection) -> Option<Profile> {
        if self.environment.value("DBFS_USER").is_some() && self.environment.password().is_some() {
            return None;
        }
        let (_, profile) = self.profile(Some(connection.profile.as_deref()?)).ok()??;
        Some(profile).filter(|profile| profile.user == connection.user)
    }

    fn password(&self, profile: Option<&Profile>) -> Option<Secret> {
        profile.and_then(|profile| profile.password.as_deref()).map(Secret::of).or_else(|| self.environment.password())
    }
}
