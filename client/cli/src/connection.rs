//! Creates a logged-in client from options, environment and profile.
//!
//! Each setting is taken from the first of these that provides it: flag, `DBFS_*` variable, profile, default. Secrets
//! come from the environment, a prompt or stdin. A profile that `dbfs up` created stores its password and logs in again
//! automatically. With any other profile, the user must log in. An access key in the environment overrides every other
//! login, even if the key is refused, and is never stored.
//!
//! Invariant (P9): unless a profile is named, the saved login never replaces empty or incomplete credentials. It may
//! have more rights than the identity that was asked for.

use std::sync::Arc;
use std::time::Duration;

use common::path::RemotePath;
use common::text::Secret;
use common::time::WallTime;
use proto::error::ErrorCode;

use crate::context::Context;
use crate::options::{ACCESS_KEY_ID, SECRET_ACCESS_KEY, SERVER_DATA, SERVICE_DATA_DIR, server_profiles};
use crate::output::failure::{Exit, Failure};
use client::chunks_at_once;
use client::names::Login;
use client::profile::{Profile, Profiles, Store};
use client::{Client, Limits, Settings};
use proto::trace::TraceParent;

/// The typical number of concurrent file transfers that share the bandwidth limit.
const FILES_AT_ONCE: usize = 16;

/// The maximum number of addresses in a profile. Current supernodes come first, then former ones.
const SUPERNODES_MAX: usize = 16;

/// A token that expires within this time is renewed before the command begins.
const TOKEN_RENEW_BEFORE: Duration = Duration::from_secs(300);

/// A logged-in client, with its user and profile.
#[derive(Clone, Debug)]
pub struct Connection {
    pub client: Client,
    /// The login name; empty if only a token is known.
    pub user: String,
    /// The name of the profile; `None` if flags or environment provide all settings.
    pub profile: Option<String>,
    /// The id of the access key, if the client uses one.
    pub access_key_id: Option<String>,
}

impl Connection {
    /// The buckets that the user owns. Buckets shared by other users are excluded. The bucket that is named after the
    /// user comes first.
    pub async fn own_buckets(&self) -> Result<Vec<RemotePath>, Failure> {
        let user = if self.user.is_empty() { self.client.users().whoami().await?.name } else { self.user.clone() };
        let mut buckets = self.client.buckets().list().await?;
        buckets.retain(|bucket| bucket.owner == user);
        buckets.sort_by_key(|bucket| bucket.name != user);
        buckets.iter().map(|bucket| Ok(RemotePath::root().join(&bucket.name)?)).collect()
    }
}

/// The addresses and the CA certificate of an installation.
#[derive(Clone, Debug)]
pub struct Target {
    /// Control addresses of supernodes.
    pub supernodes: Vec<String>,
    pub ca_pem: String,
    /// The profile that provided the settings, if any.
    pub profile: Option<(String, Profile)>,
}

impl Context {
    /// Determines the installation. `named` is the profile prefix of a remote path.
    pub fn target(&self, named: Option<&str>) -> Result<Target, Failure> {
        let profile = self.profile(named.or(self.options.profile.as_deref()))?;
        let from_profile = profile.as_ref().map(|(_, profile)| profile);
        let supernodes = if self.options.endpoints.is_empty() {
            from_profile.map(|profile| profile.supernodes.clone()).unwrap_or_default()
        } else {
            for endpoint in &self.options.endpoints {
                common::address::parse(endpoint)?;
            }
            self.options.endpoints.clone()
        };
        if supernodes.is_empty() {
            return Err(Failure::new(Exit::Usage, ErrorCode::NoProfile, "no installation is configured")
                .hint("run `dbfs up` for one on this machine, or `dbfs login HOST:PORT` for one that runs elsewhere"));
        }
        let ca_pem = match (&self.options.ca, from_profile) {
            (Some(file), _) => common::text::read(file).map_err(|error| Failure::local("cannot read", file, &error))?,
            (None, Some(profile)) => profile.ca_pem.clone(),
            (None, None) => {
                return Err(Failure::usage("the installation's CA certificate is not known")
                    .hint("name its file with --ca or DBFS_CA, or log in once: `dbfs login HOST:PORT`"));
            }
        };
        Ok(Target { supernodes, ca_pem, profile })
    }

    /// Returns the profile `wanted`, or the default profile. An unreadable profile file is not an error if no profile
    /// is named and the options and environment provide all settings.
    pub(crate) fn profile(&self, wanted: Option<&str>) -> Result<Option<(String, Profile)>, Failure> {
        let found = self.environment.profiles().and_then(|store| {
            let profiles = store.load()?;
            let chosen = profiles.choose(wanted)?;
            Ok(chosen.map(|(name, profile)| (name.to_owned(), profile.clone())))
        });
        let has = |name| self.environment.get(name).is_some();
        let says_who = has(ACCESS_KEY_ID) || has("DBFS_TOKEN") || (has("DBFS_USER") && has("DBFS_PASSWORD"));
        let says_all = !self.options.endpoints.is_empty() && self.options.ca.is_some() && says_who;
        match found {
            Err(_) if says_all && wanted.is_none() => Ok(None),
            found @ Ok(Some(_)) => found,
            found => self.server_profile(wanted).map_or(found, |profile| Ok(Some(profile))),
        }
    }

    /// The profile of this machine's `dbfs server`, for a user who can read it and has chosen no other installation.
    fn server_profile(&self, wanted: Option<&str>) -> Option<(String, Profile)> {
        let has_profiles =
            |store: Store| store.path().exists() && !store.load().is_ok_and(|all| all.profiles.is_empty());
        if !self.options.endpoints.is_empty() || wanted.is_none() && self.environment.profiles().is_ok_and(has_profiles)
        {
            return None;
        }
        // A script that isolates its profiles must not reach the system's installation by accident.
        let service = self.environment.get("XDG_CONFIG_HOME").is_none().then_some(SERVICE_DATA_DIR);
        let data_dir = self.environment.get(SERVER_DATA).or(service)?;
        let profiles = server_profiles(data_dir.as_ref()).load().ok()?;
        let (name, profile) = profiles.choose(wanted).ok()??;
        Some((name.to_owned(), profile.clone()))
    }

    pub async fn connect(&self, target: &Target, token: Option<String>) -> Result<Client, Failure> {
        // Several files share the bandwidth limit.
        let at_once = (chunks_at_once(self.options.bwlimit) / FILES_AT_ONCE).max(1);
        let usual = Limits::default();
        let limits = Limits {
            bytes_per_second_max: self.options.bwlimit,
            upload_chunks_in_flight_max: usual.upload_chunks_in_flight_max.min(at_once),
            download_chunks_in_flight_max: usual.download_chunks_in_flight_max.min(at_once),
            ..usual
        };
        let defaults = Settings::new(target.supernodes.clone(), target.ca_pem.clone());
        let settings = Settings {
            host: self.environment.value("DBFS_MACHINE").unwrap_or(&defaults.host).to_owned(),
            site: self.environment.value("DBFS_SITE").unwrap_or_default().to_owned(),
            limits,
            token,
            agent: concat!("dbfs/", env!("CARGO_PKG_VERSION")).to_owned(),
            trace: self.environment.get("TRACEPARENT").and_then(TraceParent::parse),
            seams: self.seams.clone(),
            cache: client::CacheSettings {
                redis_url: self.environment.get("DBFS_REDIS_URL").map(str::to_owned),
                ..client::CacheSettings::default()
            },
            ..defaults
        };
        let (client, console) = (Client::connect(settings).await?, self.console.clone());
        client.connection().on_wait(move |reason| console.note_above_bar(reason));
        self.remember_supernodes(&client, target);
        Ok(client)
    }

    /// Creates a logged-in client. The installation is determined by `named` (the profile prefix of a remote path), the
    /// options, or the default profile.
    pub async fn connection(&self, named: Option<&str>) -> Result<Connection, Failure> {
        self.connection_with(named, false).await
    }

    /// Like [`Context::connection`], but for commands that a single supernode can answer. If the supernodes have no
    /// quorum to check the stored token, the command continues with that token.
    pub async fn connection_without_quorum(&self) -> Result<Connection, Failure> {
        self.connection_with(None, true).await
    }

    async fn connection_with(&self, named: Option<&str>, without_quorum: bool) -> Result<Connection, Failure> {
        let access_key = self.environment.access_key()?;
        let target = self.target(named)?;
        let connection = |client, user: &str| Connection {
            client,
            user: user.to_owned(),
            profile: target.profile.as_ref().map(|(name, _)| name.clone()),
            access_key_id: None,
        };
        if let Some(credentials) = access_key {
            let access_key_id = Some(credentials.id().to_owned());
            let client = self.connect(&target, None).await?;
            let login = client.login_with_key(credentials).await?;
            return Ok(Connection { access_key_id, ..connection(client, &login.user.name) });
        }
        if let Some(token) = self.environment.value("DBFS_TOKEN") {
            let client = self.connect(&target, Some(token.trim().to_owned())).await?;
            return Ok(connection(client, self.environment.value("DBFS_USER").unwrap_or_default()));
        }
        if let (Some(user), Some(password)) = (self.environment.value("DBFS_USER"), self.environment.password()) {
            let client = self.connect(&target, None).await?;
            self.log_in(&client, user, &password).await?;
            return Ok(connection(client, user));
        }
        let Some((name, profile)) = &target.profile else {
            return Err(Failure::new(Exit::Denied, ErrorCode::NotLoggedIn, "you are not logged in")
                .hint("run `dbfs login HOST:PORT`, or set DBFS_USER and DBFS_PASSWORD"));
        };
        if let Some(reason) = self.environment.incomplete_credentials(&profile.user) {
            if named.is_none() && self.options.profile.is_none() {
                return Err(
                    Failure::usage(reason).hint("complete the credentials, or unset them to use the saved login")
                );
            }
            self.console.warn(&format!("{reason}, so this command uses the saved login of {}", profile.user));
        }
        // A command uses only one profile, so a second call would set the same value.
        let _ = self.login_again.set(login_hint(profile));
        let client = self.connect(&target, profile.token.clone()).await?;
        match self.renew_login(&client, name, profile).await {
            Ok(()) => {}
            Err(failure) if without_quorum && failure.retryable && profile.token.is_some() => {
                self.console.warn(&format!("cannot verify the login: {}", failure.message));
            }
            Err(failure) => return Err(failure),
        }
        Ok(connection(client, &profile.user))
    }

    /// Logs in. An earlier release treated the byte order mark of a password file as part of the password, so
    /// the mark is sent. The supernodes check the password with and without it.
    pub(crate) async fn log_in(&self, client: &Client, user: &str, password: &Secret) -> Result<Login, Failure> {
        if let Some(warning) = password.warning("the password") {
            self.console.warn(&warning);
        }
        Ok(client.login(user, password.with_bom().as_ref().unwrap_or(&password.text)).await?)
    }

    /// Saves newly discovered supernodes in the profile for as long as `client` lives, so that the profile still works
    /// after the original supernodes are replaced. `dbfs up` and `dbfs server` maintain their profiles themselves.
    fn remember_supernodes(&self, client: &Client, target: &Target) {
        let Some((name, profile)) = target.profile.clone() else { return };
        let Ok(store) = self.environment.profiles() else { return };
        if profile.data_dir.is_some() || !self.options.endpoints.is_empty() {
            return;
        }
        let has_home = client.connection().home().is_some();
        let save = Arc::new(move |mut known: Vec<String>| {
            known.truncate(SUPERNODES_MAX);
            if known.iter().all(|address| profile.supernodes.contains(address)) {
                return;
            }
            // The nodes of the home cluster keep their place before the supernodes.
            let home = profile.supernodes.iter().filter(|address| has_home && !known.contains(address));
            let known = home.chain(&known).cloned().collect();
            let change = |profiles: &mut Profiles| {
                // The name may belong to another installation by now.
                if let Some(stored) = profiles.profiles.get_mut(&name).filter(|it| it.ca_pem == profile.ca_pem) {
                    stored.supernodes = known;
                }
            };
            // If the write fails, the old addresses remain usable.
            let _ = store.update(change);
        });
        save(client.connection().supernodes());
        client.connection().on_new_supernodes(move |known| {
            let save = Arc::clone(&save);
            tokio::task::spawn_blocking(move || save(known));
        });
    }

    /// Logs in again if the profile's token is no longer valid and its password is known.
    async fn renew_login(&self, client: &Client, name: &str, profile: &Profile) -> Result<(), Failure> {
        let password = profile.password.as_deref().map(Secret::of);
        let password = password.or_else(|| self.environment.password()).filter(|_| !profile.single_sign_on);
        if let Some(password) = password {
            if self.needs_login(client, profile).await? {
                let login = self.log_in(client, &profile.user, &password).await?;
                if let Err(failure) = self.remember(name, &login) {
                    self.console.warn(&format!(
                        "cannot save the new login, so it applies only to this command: {}",
                        failure.message
                    ));
                }
            }
            return Ok(());
        }
        if profile.token.is_some() {
            return Ok(());
        }
        Err(Failure::new(Exit::Denied, ErrorCode::NotLoggedIn, format!("profile '{name}' is logged out"))
            .hint(login_hint(profile)))
    }

    async fn needs_login(&self, client: &Client, profile: &Profile) -> Result<bool, Failure> {
        let soon = WallTime::from_millis(
            self.seams.clock.wall().as_millis() + u64::try_from(TOKEN_RENEW_BEFORE.as_millis()).unwrap_or(0),
        );
        if profile.token.is_none() || profile.token_expires.is_none_or(|expires| expires < soon) {
            return Ok(true);
        }
        // The wall clock is only a hint; the server decides whether the token is valid. For example, the token is
        // invalid if a new installation was set up at the same addresses.
        match client.users().whoami().await {
            Ok(_) => Ok(false),
            Err(error) if error.is_denied() => Ok(true),
            Err(error) => Err(error.into()),
        }
    }

    /// Turns an authentication failure into an expired-login error, with a hint on how to log in again.
    pub(crate) fn explain_login_failure(&self, mut failure: Failure) -> Failure {
        if failure.code == ErrorCode::Login && self.environment.get(ACCESS_KEY_ID).is_some() {
            return failure
                .hint(format!("check {ACCESS_KEY_ID} and {SECRET_ACCESS_KEY}, or unset both to use a login"));
        }
        if !matches!(failure.code, ErrorCode::Unauthenticated | ErrorCode::TokenRevoked) {
            return failure;
        }
        if failure.code == ErrorCode::Unauthenticated {
            failure.code = ErrorCode::TokenExpired;
            failure.message = format!("your login is no longer valid: {}", failure.message);
        }
        if let Some(hint) = self.login_again.get() {
            failure.hint.clone_from(hint);
        }
        failure
    }

    /// Stores the token of a login in the profile `name`.
    pub fn remember(&self, name: &str, login: &Login) -> Result<(), Failure> {
        let expires = expiry(self.seams.clock.wall(), login);
        self.environment.profiles()?.update(|all| {
            if let Some(profile) = all.profiles.get_mut(name) {
                profile.token = Some(login.token.clone());
                profile.token_expires = Some(expires);
            }
        })?;
        Ok(())
    }

    /// Logs in again after a password change revoked all logins of `user`, and updates the token and the password in
    /// the connection's profile.
    pub(crate) async fn log_in_with_new_password(
        &self,
        connection: &Connection,
        user: &str,
        password: &str,
    ) -> Result<(), Failure> {
        let login = connection.client.login(user, password).await?;
        let Some(name) = &connection.profile else {
            return Ok(());
        };
        let expires = expiry(self.seams.clock.wall(), &login);
        self.environment.profiles()?.update(|all| {
            // The user in the environment may differ from the profile's user.
            if let Some(profile) = all.profiles.get_mut(name).filter(|profile| profile.user == user) {
                profile.token = Some(login.token.clone());
                profile.token_expires = Some(expires);
                profile.password = profile.password.take().map(|_| password.to_owned());
            }
        })?;
        Ok(())
    }
}

/// When the token of a login expires, by the wall clock.
pub fn expiry(now: WallTime, login: &Login) -> WallTime {
    let lifetime = u64::try_from(login.expires_in.as_millis()).unwrap_or(u64::MAX);
    WallTime::from_millis(now.as_millis().saturating_add(lifetime))
}

pub(crate) fn login_hint(profile: &Profile) -> String {
    let address = profile.supernodes.first().map_or("HOST:PORT", String::as_str);
    let how = if profile.single_sign_on { "--sso".to_owned() } else { format!("--user {}", profile.user) };
    format!("run `dbfs login {address} {how}`")
}
