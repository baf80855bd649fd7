//! Login and users.

use std::collections::BTreeSet;
use std::time::Duration;

use common::ids::UserId;
use common::time::WallTime;
use common::units::ByteCount;
use proto::names::v1 as wire;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::client::Client;
use crate::error::Error;
use crate::handles::Users;
use crate::json;
use crate::routing::CallSpec;

/// The permissions of a user beyond their own buckets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = UserRole)]
pub enum Role {
    /// No further permissions.
    User,
    /// All permissions.
    Admin,
}

/// A user of the installation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct User {
    /// The id, which does not change when the user is renamed.
    #[schema(value_type = u64)]
    pub id: UserId,
    /// The login name, and the name of the bucket that is created with the user.
    pub name: String,
    /// `user` or `admin`.
    pub role: Role,
    /// Whether the user may log in.
    pub enabled: bool,
    /// The storage quota. Null if unlimited.
    #[serde(rename = "quota_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = Option<u64>, required)]
    pub quota: Option<ByteCount>,
    /// The space in use.
    #[serde(rename = "used_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub used: ByteCount,
    /// The number of files and directories in the user's buckets, including the trash. Each KiB of their metadata
    /// counts as one more entry.
    pub entries: u64,
    /// The time of creation.
    #[serde(rename = "created_millis")]
    #[schema(value_type = u64)]
    pub created: WallTime,
    /// Whether the user logs in through the identity provider, and has no password.
    #[serde(skip)]
    pub single_sign_on: bool,
}

/// The properties of a user to create.
#[derive(Clone)]
pub struct NewUser {
    /// The login name.
    pub name: String,
    /// The initial password.
    pub password: String,
    /// The user's permissions.
    pub role: Role,
    /// The storage quota. `None` selects that of the [`UserDefaults`], and `Some(None)` no limit.
    pub quota: Option<Option<ByteCount>>,
}

/// The settings of users who are created without their own.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
pub struct UserDefaults {
    /// The storage quota of new users. Null if unlimited.
    #[serde(rename = "quota_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = Option<u64>, required)]
    pub quota: Option<ByteCount>,
}

/// How long a busy supernode may take to check a password before the login is tried again.
const PASSWORD_CHECK_MAX: Duration = Duration::from_secs(6);

/// The result of a login.
#[derive(Clone)]
pub struct Login {
    /// The login token. Keep it secret; later processes pass it in [`crate::Settings::token`].
    pub token: String,
    /// The remaining lifetime of the token.
    pub expires_in: Duration,
    /// The user who logged in.
    pub user: User,
}

impl Client {
    /// Exchanges a password for a token, which this client and its clones use from now on.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// client.login("ada", &std::env::var("DBFS_PASSWORD")?).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Denied` if the name or the password is wrong, or if the user is disabled.
    pub async fn login(&self, user: &str, password: &str) -> Result<Login, Error> {
        let request = wire::LoginRequest { user: user.to_owned(), password: password.to_owned() };
        // A retry is safe, because it only creates a second token. Any supernode can check a password, but only the
        // leader is certain to know the newest password.
        self.adopt_login(self.0.ask(self.password_call_spec("login"), request).await?)
    }

    pub(crate) fn adopt_login(&self, reply: wire::LoginReply) -> Result<Login, Error> {
        let login = Login::try_from(reply)?;
        self.0.set_token(Some(login.token.clone()));
        Ok(login)
    }

    /// The [`CallSpec`] for calls that make the leader hash a password. Hashing is slow on a busy machine.
    pub(crate) fn password_call_spec(&self, call: &'static str) -> CallSpec<'_> {
        CallSpec::leader(call, self.0.supernodes()).within(PASSWORD_CHECK_MAX)
    }
}

impl Users<'_> {
    /// Returns the user that the token belongs to.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn whoami(self) -> Result<User, Error> {
        let request = wire::WhoAmIRequest {};
        self.0.read("whoami", request).await?.try_into()
    }

    /// Admin: creates a user and the bucket of the same name. If a removed user had the name, and a bucket still has
    /// it, the new bucket's name ends with a number.
    ///
    /// # Errors
    /// `Denied`, `Conflict` if the name is taken, `Invalid` for a bad name or password.
    pub async fn add(self, user: NewUser) -> Result<User, Error> {
        let request = wire::CreateUserRequest {
            name: user.name,
            password: user.password,
            role: wire::UserRole::from(user.role).into(),
            quota_bytes: user.quota.flatten().map(ByteCount::get),
            unlimited: user.quota == Some(None) && self.may_have_defaults().await?,
            password_hash: String::new(),
        };
        self.0.change_with(self.0.password_call_spec("create user"), request).await?.try_into()
    }

    /// Admin: like [`Users::add`], but takes a password hash from another installation. The user has no quota.
    ///
    /// # Errors
    /// `Denied`, `Conflict` if the name is taken, `Invalid` for a bad name or a hash that DBFS did not compute.
    pub async fn import(self, name: &str, password_hash: &str, role: Role) -> Result<User, Error> {
        let request = wire::CreateUserRequest {
            name: name.to_owned(),
            password_hash: password_hash.to_owned(),
            role: wire::UserRole::from(role).into(),
            unlimited: self.may_have_defaults().await?,
            ..wire::CreateUserRequest::default()
        };
        self.0.change("import user", request).await?.try_into()
    }

    /// A supernode of the previous release would not recognize the retry of a request that has `unlimited` (P4).
    async fn may_have_defaults(self) -> Result<bool, Error> {
        self.0.0.has_new_level().await
    }

    /// Admin: returns the settings of new users.
    ///
    /// # Errors
    /// `Denied`.
    pub async fn defaults(self) -> Result<UserDefaults, Error> {
        let request = wire::ListUsersRequest { defaults: true, ..wire::ListUsersRequest::default() };
        let reply = self.0.read("read user defaults", request).await?;
        Ok(UserDefaults { quota: reply.default_quota_bytes.map(ByteCount::new) })
    }

    /// Admin: replaces the settings of new users, including those of single sign-on. Existing users are unchanged.
    ///
    /// # Errors
    /// `Denied`.
    pub async fn set_defaults(self, defaults: UserDefaults) -> Result<(), Error> {
        self.0.0.require_new_level("default quotas").await?;
        let request = proto::access::v1::SetUserDefaultsRequest { quota_bytes: defaults.quota.map(ByteCount::get) };
        self.0.change("set user defaults", request).await.map(drop)
    }

    /// Admin: removes another user with their grants, group memberships and access keys. [`Users::plan_removal`] lists
    /// them, and can name an heir for the buckets and files.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Conflict` while the user owns a bucket, `Invalid` if `user` is the caller.
    pub async fn remove(self, user: &str) -> Result<(), Error> {
        let request = proto::access::v1::RemoveUserRequest { name: user.to_owned() };
        self.0.change("remove user", request).await.map(drop)
    }

    /// Lists all users if the caller is an admin, and otherwise only the caller.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn list(self) -> Result<Vec<User>, Error> {
        let mut users = Vec::<wire::User>::new();
        let mut names = BTreeSet::new();
        let mut page_token = String::new();
        loop {
            let page = self.0.read("list users", wire::ListUsersRequest { page_token, defaults: false }).await?;
            // A supernode of release 0.4.0 ignores the token, and repeats the first page.
            users.extend(page.users.into_iter().filter(|user| names.insert(user.name.clone())));
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return users.into_iter().map(User::try_from).collect();
            }
        }
    }

    /// Changes the caller's password (`user` is `None`), or, as an admin, the password of any user.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Invalid` for a bad password.
    pub async fn set_password(self, user: Option<&str>, password: &str) -> Result<User, Error> {
        let (user, password) = (user.unwrap_or_default().to_owned(), password.to_owned());
        let request = wire::SetPasswordRequest { user, password };
        self.0.change_with(self.0.password_call_spec("set password"), request).await?.try_into()
    }

    /// Admin: enables or disables a user. A disabled user cannot log in, and tokens already issued are refused.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn set_enabled(self, user: &str, enabled: bool) -> Result<User, Error> {
        let request = wire::SetUserEnabledRequest { user: user.to_owned(), enabled };
        self.0.change("enable user", request).await?.try_into()
    }

    /// Admin: sets the role of a user. The last enabled administrator cannot be demoted.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Conflict` for the last administrator.
    pub async fn set_role(self, user: &str, role: Role) -> Result<User, Error> {
        let request = wire::SetRoleRequest { user: user.to_owned(), role: wire::UserRole::from(role).into() };
        self.0.change("set role", request).await?.try_into()
    }

    /// Admin: sets a user's quota; `None` for no limit. Existing data is kept even if it exceeds the new quota.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn set_quota(self, user: &str, quota: Option<ByteCount>) -> Result<User, Error> {
        let request = wire::SetQuotaRequest { user: user.to_owned(), quota_bytes: quota.map(ByteCount::get) };
        self.0.change("set quota", request).await?.try_into()
    }

    /// Ends this client's login if `user` is `None`, and otherwise all logins of `user`. Only an admin may name another
    /// user. The tokens, and the transfers started with them, stop working within seconds.
    ///
    /// # Errors
    /// `Denied` if the login has already ended or a non-admin names another user. `NotFound`.
    pub async fn logout(self, user: Option<&str>) -> Result<User, Error> {
        let request = wire::LogoutRequest { user: user.unwrap_or_default().to_owned() };
        self.0.change("logout", request).await?.try_into()
    }
}

impl TryFrom<wire::LoginReply> for Login {
    type Error = Error;
    fn try_from(reply: wire::LoginReply) -> Result<Self, Error> {
        let user = reply.user.ok_or_else(|| Error::protocol("a login without a user"))?.try_into()?;
        Ok(Self { token: reply.token, expires_in: Duration::from_millis(reply.expires_in_millis), user })
    }
}

impl From<Role> for wire::UserRole {
    fn from(role: Role) -> Self {
        match role {
            Role::User => Self::User,
            Role::Admin => Self::Admin,
        }
    }
}

impl TryFrom<wire::User> for User {
    type Error = Error;
    fn try_from(wire: wire::User) -> Result<Self, Error> {
        let role = match wire.role() {
            wire::UserRole::Admin => Role::Admin,
            // Treats an unknown role as an ordinary user, because this build cannot display that role's permissions.
            wire::UserRole::User | wire::UserRole::Unspecified => Role::User,
        };
        if wire.name.is_empty() {
            return Err(Error::protocol("a user without a name"));
        }
        Ok(Self {
            id: UserId::new(wire.user_id),
            name: wire.name,
            role,
            enabled: wire.enabled,
            quota: wire.quota_bytes.map(ByteCount::new),
            used: ByteCount::new(wire.used_bytes),
            entries: wire.entries,
            created: WallTime::from_millis(wire.created_wall_millis),
            single_sign_on: wire.single_sign_on,
        })
    }
}
