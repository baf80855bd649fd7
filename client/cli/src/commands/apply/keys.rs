//! Reads the secrets of the access keys in the file of `dbfs apply`, and plans their steps.
//!
//! A key cannot be edited, so a key that differs from its entry is revoked and created again with the same id.
//! Invariant: no secret appears in a step's text or JSON.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use client::Client;
use client::access::{AccessKey, KeyCredentials, Rights};
use common::path::RemotePath;
use proto::error::ErrorCode;

use super::current::CurrentState;
use super::desired::{DesiredKey, DesiredState, invalid_entry};
use super::step::{Change, KeySettings, Kind, Step};
use crate::commands::key::check_chosen;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::secret;

/// The same as for `dbfs key create`.
const RIGHTS_DEFAULT: Rights = Rights::ALL.without(Rights::MANAGE);

impl DesiredKey {
    /// `secret_file` is relative to `directory`. `label` names the YAML file in messages.
    fn read_secret(&self, context: &Context, label: &str, directory: &Path) -> Result<KeyCredentials, Failure> {
        let refuse = |reason: &str| invalid_entry(label, &self.id, reason);
        let secret = match (&self.secret_file, self.secret_env.as_deref().unwrap_or_default()) {
            (Some(file), _) => secret::read_token_file(&directory.join(file), "secret")?,
            // The message omits the name, because it may be a secret that was given by mistake.
            (None, name) => {
                let value = context.environment.get(name).map(common::text::trim_token);
                value.ok_or_else(|| refuse("the variable that secret_env names is not set"))?.to_owned()
            }
        };
        check_chosen("", None, Some(&secret)).map_err(refuse)?;
        Ok(KeyCredentials::new(&self.id.value, secret))
    }

    /// Compares the entry with the `known` key of the same id. `secret_differs` is false for a new key.
    pub(super) fn plan(&self, known: Option<&AccessKey>, secret_differs: bool) -> Result<Step, String> {
        if let Some(known) = known.filter(|known| known.user != self.user) {
            return Err(format!("a key of {} has this id", known.user));
        }
        if known.is_some_and(|known| known.expires_in == Some(Duration::ZERO)) && !self.is_revoked() {
            return Err("the key has expired; revoke it first".to_owned());
        }
        let (name, path, rights) = match known {
            Some(known) => (known.name.clone(), known.path.clone(), known.rights),
            None => (String::new(), RemotePath::root(), Rights::NONE),
        };
        let key = KeySettings {
            name: self.name.clone().unwrap_or_else(|| name.clone()),
            path: self.path()?.unwrap_or_else(|| path.clone()),
            rights: self.rights.unwrap_or(if known.is_some() { rights } else { RIGHTS_DEFAULT }),
            lifetime: known.and_then(|known| known.expires_in),
        };
        let stays = !self.is_revoked();
        let changes = [
            (stays && key.name != name).then(|| Change::Name { from: name, to: key.name.clone() }),
            (stays && key.path != path).then(|| Change::Path { from: path.to_string(), to: key.path.to_string() }),
            (key.rights != rights).then_some(Change::Rights { from: rights, to: key.rights }),
            secret_differs.then_some(Change::Secret { from: (), to: () }),
        ];
        Ok(Step::new(Kind::Key { user: self.user.clone(), key }, &self.id.value, known.is_some() || !stays, changes))
    }
}

/// Reads the secrets of the keys that must exist, by id, and fills [`CurrentState::other_secrets`].
pub(super) async fn read_secrets(
    context: &Context,
    admin: &Client,
    desired: &DesiredState,
    current: &mut CurrentState,
    label: &str,
    directory: &Path,
) -> Result<BTreeMap<String, KeyCredentials>, Failure> {
    let mut secrets = BTreeMap::new();
    let mut probe: Option<Client> = None;
    for key in desired.keys.iter().filter(|key| !key.is_revoked()) {
        let (id, credentials) = (key.folded_id(), key.read_secret(context, label, directory)?);
        let known = current.keys.get(&id);
        let is_enabled = |known: &AccessKey| current.users.get(&known.user).is_some_and(|user| user.enabled);
        if let Some(known) = known.filter(|known| !is_enabled(known)) {
            if !has_secret(admin, known, &credentials).await? {
                current.other_secrets.insert(id);
            }
        } else if known.is_some() {
            let client = match probe.take() {
                Some(client) => client,
                None => context.connect(&context.target(None)?, None).await?,
            };
            match probe.insert(client).login_with_key(credentials.clone()).await {
                Err(error) if error.error_code() == ErrorCode::Login => drop(current.other_secrets.insert(id)),
                result => drop(result?),
            }
        }
        secrets.insert(key.id.value.clone(), credentials);
    }
    Ok(secrets)
}

/// Compares the secret of a key whose user cannot log in. A request for a key that exists changes nothing, and fails
/// unless the key is identical.
async fn has_secret(admin: &Client, known: &AccessKey, credentials: &KeyCredentials) -> Result<bool, Failure> {
    let settings = KeySettings {
        name: known.name.clone(),
        path: known.path.clone(),
        rights: known.rights,
        lifetime: known.expires_in,
    };
    if settings.lifetime == Some(Duration::ZERO) {
        return Ok(false);
    }
    match admin.keys().create(settings.to_new_key(&known.user, credentials.clone())).await {
        Err(error) if error.error_code() == ErrorCode::Exists => Ok(false),
        created => Ok(created.map(|_| true)?),
    }
}
