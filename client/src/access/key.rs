//! Access keys: credentials for programs, limited to a path and a set of rights.

use std::time::Duration;

use common::error::Kind;
use common::path::RemotePath;
use common::time::WallTime;
use proto::access::v1 as wire;
use proto::error::{ErrorCode, RpcError};
use serde::Serialize;
use utoipa::ToSchema;

use super::{KeyCredentials, Right, Rights, parse_path};
use crate::client::Client;
use crate::error::Error;
use crate::handles::Keys;
use crate::json;
use crate::names::Login;

/// An access key, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct AccessKey {
    /// The public id, which also appears in the audit log: `DBFS` and 16 hexadecimal digits, unless an administrator
    /// chose it.
    #[serde(rename = "access_key_id")]
    pub id: String,
    /// A label; may be empty.
    pub name: String,
    /// The user for whom the key acts.
    pub user: String,
    /// The key works only at and below this path.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub path: RemotePath,
    /// The rights given to the key. Each is effective only while the key's user has it too.
    #[serde(serialize_with = "json::rights")]
    #[schema(value_type = Vec<Right>)]
    pub rights: Rights,
    /// The time of creation.
    #[serde(rename = "created_millis")]
    #[schema(value_type = u64)]
    pub created: WallTime,
    /// The remaining lifetime: 0 if the key has expired, and null if it never expires.
    #[serde(rename = "expires_in_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>, required)]
    pub expires_in: Option<Duration>,
    /// When the key last logged in; null if no login is recorded. A gateway logs in again after 5 minutes, and other
    /// clients when their token expires.
    #[serde(rename = "last_used_millis")]
    #[schema(value_type = Option<u64>, required)]
    pub last_used: Option<WallTime>,
}

/// The properties of an access key to create.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NewKey {
    /// See [`AccessKey::path`].
    pub path: RemotePath,
    /// See [`AccessKey::rights`].
    pub rights: Rights,
    /// `None` for the caller. Only an admin may name another user.
    pub user: Option<String>,
    /// `None` for a key that never expires.
    pub lifetime: Option<Duration>,
    /// See [`AccessKey::name`].
    pub name: String,
    /// Admin: the id and the secret. `None` for random ones.
    pub credentials: Option<KeyCredentials>,
}

impl NewKey {
    /// A key of the caller that never expires.
    pub const fn new(path: RemotePath, rights: Rights) -> Self {
        Self { path, rights, user: None, lifetime: None, name: String::new(), credentials: None }
    }
}

/// The result of [`Keys::create`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CreatedKey {
    /// The key as [`Keys::list`] returns it.
    pub key: AccessKey,
    /// The id and the secret. No other call returns the secret.
    pub credentials: KeyCredentials,
    /// Whether an identical key with the chosen id already existed.
    pub existed: bool,
}

impl Client {
    /// Logs in with an access key, which this client and its clones use from now on. Whenever the token expires or is
    /// revoked, the client logs in again, even during a transfer.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// # use {dbfs_client::access::KeyCredentials, std::env};
    /// let key = KeyCredentials::new(env::var("DBFS_ACCESS_KEY_ID")?, env::var("DBFS_SECRET_ACCESS_KEY")?);
    /// client.login_with_key(key).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Denied` with `E_LOGIN` if the key is wrong, revoked or expired, or if its user is disabled. Later calls fail
    /// in the same way once the key stops being valid.
    pub async fn login_with_key(&self, credentials: KeyCredentials) -> Result<Login, Error> {
        self.0.login_with_key(credentials).await?.try_into()
    }
}

impl Keys<'_> {
    /// Creates an access key.
    ///
    /// # Errors
    /// `Denied` if the caller uses an access key, `NotFound` if the user has no right at or below the path, `Full` if
    /// the user has too many keys, `Conflict` if a different key has the chosen id.
    pub async fn create(self, key: NewKey) -> Result<CreatedKey, Error> {
        let chosen = key.credentials.as_ref();
        // The supernodes would take two empty values as a request for a random key.
        if chosen.is_some_and(|chosen| chosen.id().is_empty()) {
            let source = Box::new(RpcError::new(Kind::Invalid, ErrorCode::Invalid, "the id of the key is empty"));
            return Err(Error::Call { call: "create key", source });
        }
        let request = wire::CreateKeyRequest {
            user: key.user.unwrap_or_default(),
            path: key.path.to_string(),
            rights: key.rights.bits(),
            lifetime_millis: key.lifetime.map(|lifetime| u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX)),
            name: key.name,
            access_key_id: chosen.map(KeyCredentials::id).unwrap_or_default().to_owned(),
            secret_access_key: chosen.map(KeyCredentials::secret).unwrap_or_default().to_owned(),
        };
        let reply = self.0.change("create key", request).await?;
        let key: AccessKey = reply.key.ok_or_else(|| Error::protocol("a secret without its access key"))?.try_into()?;
        Ok(CreatedKey {
            credentials: KeyCredentials::new(&key.id, reply.secret_access_key),
            key,
            existed: reply.existed,
        })
    }

    /// Lists the caller's access keys (`user` is `None`) or, as an admin, those of any user. Includes expired keys.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn list(self, user: Option<&str>) -> Result<Vec<AccessKey>, Error> {
        let request = wire::ListKeysRequest { user: user.unwrap_or_default().to_owned() };
        let reply = self.0.read("list keys", request).await?;
        reply.keys.into_iter().map(AccessKey::try_from).collect()
    }

    /// Deletes one of the caller's access keys or, as an admin, any key. Its tokens and transfers stop working.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn revoke(self, id: &str) -> Result<(), Error> {
        let request = wire::RevokeKeyRequest { access_key_id: id.to_owned() };
        self.0.change("revoke key", request).await.map(drop)
    }
}

impl TryFrom<wire::AccessKey> for AccessKey {
    type Error = Error;
    fn try_from(wire: wire::AccessKey) -> Result<Self, Error> {
        Ok(Self {
            id: wire.access_key_id,
            name: wire.name,
            user: wire.user,
            path: parse_path(&wire.path)?,
            rights: Rights::from_known_bits(wire.rights),
            created: WallTime::from_millis(wire.created_wall_millis),
            expires_in: wire.expires_in_millis.map(Duration::from_millis),
            last_used: wire.last_used_wall_millis.map(WallTime::from_millis),
        })
    }
}
