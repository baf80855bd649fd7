//! Share links: access to one path through a gateway, for people without an account.
//!
//! A link's secret is its id, a hyphen and 128 random bits. The supernodes store only a digest of the random part. They
//! also choose the id, so that nobody can create a link with the address of a revoked one.

use std::fmt;
use std::time::Duration;

use common::error::Kind;
use common::path::RemotePath;
use common::time::WallTime;
use proto::access::v1 as wire;
use proto::error::{ErrorCode, RpcError};
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Shares;
use crate::names::Pages;

const LIFETIME_DEFAULT: Duration = Duration::from_secs(7 * 24 * 3600);

/// A share link, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Share {
    /// The public id, which the audit log shows as `access_key_id`.
    pub id: String,
    /// The creator. The link ends permanently when this user loses the rights that the link gives.
    pub user: String,
    /// The shared file or directory.
    pub path: String,
    /// Whether the link was created for a directory.
    pub directory: bool,
    /// Whether the link accepts uploads instead of allowing downloads.
    pub upload: bool,
    /// The download limit. Null if unlimited.
    #[schema(required)]
    pub max_downloads: Option<u64>,
    /// The downloads that were counted against the limit.
    pub downloads: u64,
    /// The time of creation.
    #[serde(rename = "created_millis")]
    #[schema(value_type = u64)]
    pub created: WallTime,
    /// The remaining lifetime.
    pub expires_in_millis: u64,
    /// Whether recipients must enter a password.
    pub has_password: bool,
}

/// The properties of a share link to create.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NewShare {
    /// A file or directory. The directory of an upload link need not exist yet.
    pub path: RemotePath,
    /// The lifetime of the link. A link created with an access key expires no later than that key. The default is
    /// shortened to the bucket's limit, and any other lifetime above that limit is refused.
    pub lifetime: Duration,
    /// The download limit, at least 1; `None` for no limit. Must be `None` for an upload link.
    pub max_downloads: Option<u64>,
    /// See [`Share::upload`].
    pub upload: bool,
    has_explicit_lifetime: bool,
    password: Option<Password>,
}

#[derive(Clone)]
struct Password(String);

/// The evidence that the recipient of a share link knows its password. A link without a password ignores it.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum ShareProof<'a> {
    /// The password. Checking it is slow, and wrong guesses are limited.
    Password(&'a str),
    /// [`OpenedShare::unlock`] of an earlier call; may be empty.
    Unlock(&'a str),
}

impl NewShare {
    /// A link for any number of downloads within 7 days.
    pub const fn new(path: RemotePath) -> Self {
        Self {
            path,
            lifetime: LIFETIME_DEFAULT,
            max_downloads: None,
            upload: false,
            has_explicit_lifetime: false,
            password: None,
        }
    }

    /// Sets [`NewShare::lifetime`]. A lifetime above the bucket's limit is refused, even if it equals the default.
    pub const fn set_lifetime(&mut self, lifetime: Duration) {
        (self.lifetime, self.has_explicit_lifetime) = (lifetime, true);
    }

    /// Makes recipients enter `password`. It must follow the rules for the passwords of users.
    pub fn set_password(&mut self, password: impl Into<String>) {
        self.password = Some(Password(password.into()));
    }
}

/// The result of [`Shares::create`].
#[derive(Clone)]
#[non_exhaustive]
pub struct CreatedShare {
    /// The link as [`Shares::list`] returns it.
    pub share: Share,
    /// The last component of the link's URL, `GATEWAY/s/SECRET`. No other call returns it.
    pub secret: String,
}

/// The result of [`Shares::open`].
#[derive(Clone)]
#[non_exhaustive]
pub struct OpenedShare {
    /// The link. If this call counted a download, [`Share::downloads`] already includes it.
    pub share: Share,
    /// A token that is limited to the link's path and rights. The gateway must not reveal the token, because downloads
    /// that use it are not counted.
    pub token: String,
    /// Replaces the password in later calls, for as long as the link lasts. Empty for a link without a password.
    pub unlock: String,
}

impl Shares<'_> {
    /// Creates a share link. The caller needs `read` for a file, `list` and `read` for a directory, or `write` for an
    /// upload link.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Invalid`, `Conflict` for an upload link to a file, `Full` if the user has too many links.
    pub async fn create(self, share: NewShare) -> Result<CreatedShare, Error> {
        let call = "create share link";
        if let Some(Password(password)) = &share.password {
            // The supernodes would take an empty password as none.
            proto::account::check_password(password).map_err(|reason| Error::Call {
                call,
                source: Box::new(RpcError::new(Kind::Invalid, ErrorCode::Password, reason)),
            })?;
        }
        let random = format!("{:032x}", u128::from_be_bytes(self.0.0.settings.seams.random.bytes()));
        let request = wire::CreateShareRequest {
            path: share.path.to_string(),
            lifetime_millis: u64::try_from(share.lifetime.as_millis()).unwrap_or(u64::MAX),
            max_downloads: share.max_downloads,
            upload: share.upload,
            explicit_lifetime: share.has_explicit_lifetime || share.lifetime != LIFETIME_DEFAULT,
            secret_digest: blake3::hash(random.as_bytes()).as_bytes().to_vec().into(),
            password: share.password.map(|password| password.0).unwrap_or_default(),
        };
        let share = Share::from(match request.password.is_empty() {
            true => self.0.change(call, request).await?,
            false => self.0.change_with(self.0.password_call_spec(call), request).await?,
        });
        Ok(CreatedShare { secret: format!("{}-{random}", share.id), share })
    }

    /// Lists the caller's unexpired links (`user` is `None`) or, as an admin, those of any user. An access key sees
    /// only the links that it has created.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn list(self, user: Option<&str>) -> Result<Vec<Share>, Error> {
        let request = wire::ListSharesRequest { user: user.unwrap_or_default().to_owned() };
        let reply = self.0.read("list share links", request).await?;
        Ok(reply.shares.into_iter().map(Share::from).collect())
    }

    /// Lists the unexpired links at or below `path` that the caller has created or manages, sorted by path.
    pub fn list_below(self, path: &RemotePath) -> Pages<Share> {
        let client = self.0.clone();
        let path = path.to_string();
        Pages::new(move |page_token| {
            let (client, request) = (client.clone(), wire::ListSharesBelowRequest { path: path.clone(), page_token });
            async move {
                let reply = client.read("list share links", request).await?;
                Ok((reply.shares.into_iter().map(Share::from).collect(), reply.next_page_token))
            }
        })
    }

    /// Deletes one of the caller's links or, with `manage` at its path, any link. Its transfers stop working.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn revoke(self, id: &str) -> Result<(), Error> {
        let request = wire::RevokeShareRequest { id: id.to_owned() };
        self.0.change("revoke share link", request).await.map(drop)
    }

    /// Exchanges a link's secret for a token, and optionally counts one download in the same step.
    ///
    /// # Errors
    /// `Denied` without a gateway's certificate. `NotFound` with `E_SHARE_ENDED` if the link has expired or is used up,
    /// and with `E_SHARE_NOT_FOUND` if it is unusable for another reason. `Denied` with `E_SHARE_PASSWORD` if `proof`
    /// is wrong, and `Busy` with `E_LOGIN_DELAYED` after too many wrong passwords.
    pub async fn open(self, secret: &str, proof: ShareProof<'_>, count_download: bool) -> Result<OpenedShare, Error> {
        let (id, secret) = secret.split_once('-').unwrap_or_default();
        let (password, unlock) = match proof {
            ShareProof::Password(password) => (password.to_owned(), String::new()),
            ShareProof::Unlock(unlock) => (String::new(), unlock.to_owned()),
        };
        let request =
            wire::OpenShareRequest { id: id.to_owned(), secret: secret.to_owned(), count_download, password, unlock };
        let call = "open share link";
        let reply = match count_download {
            _ if !request.password.is_empty() => self.0.change_with(self.0.password_call_spec(call), request).await?,
            true => self.0.change(call, request).await?,
            false => self.0.read(call, request).await?,
        };
        let share = reply.share.ok_or_else(|| Error::protocol("a token without its share link"))?;
        Ok(OpenedShare { share: share.into(), token: reply.token, unlock: reply.unlock })
    }
}

impl From<wire::Share> for Share {
    fn from(wire: wire::Share) -> Self {
        Self {
            id: wire.id,
            user: wire.user,
            path: wire.path,
            directory: wire.directory,
            upload: wire.upload,
            max_downloads: wire.max_downloads,
            downloads: wire.downloads,
            created: WallTime::from_millis(wire.created_wall_millis),
            expires_in_millis: wire.expires_in_millis,
            has_password: wire.has_password,
        }
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

impl fmt::Debug for CreatedShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CreatedShare").field("share", &self.share).finish_non_exhaustive()
    }
}

impl fmt::Debug for OpenedShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenedShare").field("share", &self.share).finish_non_exhaustive()
    }
}
