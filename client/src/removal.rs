//! The removal of a user: what ends with the account, and what an heir gets.
//!
//! A plan is put together from the ordinary lists, so it holds no secret, and works with the previous release's
//! supernodes. It only informs: the supernodes validate the removal again, and apply it in one commit.

use common::error::Kind;
use common::path::RemotePath;
use proto::access::v1 as wire;
use proto::error::{ErrorCode, RpcError};
use proto::mounts::v1::MountStatus;
use serde::Serialize;
use utoipa::ToSchema;

use crate::access::{AccessKey, Grant, Grantee, Share};
use crate::buckets::BucketDetails;
use crate::error::Error;
use crate::handles::Users;
use crate::json;
use crate::kv::{DroppedStore, StoreInfo};
use crate::names::{Role, User};

/// The effects of removing a user. All logins of the user end too, with their transfers.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
#[non_exhaustive]
pub struct UserRemoval {
    /// The login name.
    pub name: String,
    /// The user who gets the buckets, the stores and the files in other buckets. Null without one.
    #[schema(required)]
    pub give_to: Option<String>,
    /// False if the user is already removed, and no files are left to hand over.
    pub changed: bool,
    /// The user, as in a list of users, with the totals of their buckets. Null if the user is already removed.
    #[schema(inline, required)]
    pub account: Option<User>,
    /// The access keys that are revoked.
    pub keys: Vec<AccessKey>,
    /// The share and upload links that end.
    pub links: Vec<Share>,
    /// The mounts and WebDAV locks that end.
    pub mounts: Vec<EndedMount>,
    /// The user's grants, which are removed.
    pub grants: Vec<Grant>,
    /// The groups that the user leaves.
    pub groups: Vec<String>,
    /// The user's buckets, without those of stores.
    pub buckets: Vec<BucketDetails>,
    /// The user's key-value stores, as in a list of stores.
    pub stores: Vec<StoreInfo>,
    /// The user's dropped stores that can still be restored, as in a list of dropped stores.
    pub dropped_stores: Vec<DroppedStore>,
    /// The grants to other users, to groups and to everyone in the user's buckets and stores, which stay.
    pub kept_grants: Vec<Grant>,
    /// Why the removal would be refused. Null if it is possible.
    #[schema(required)]
    pub refusal: Option<RemovalRefusal>,
}

/// A mount or WebDAV lock that ends with its user.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct EndedMount {
    /// The id that `dbfs lease list` shows.
    #[serde(serialize_with = "json::hexadecimal")]
    #[schema(value_type = String)]
    pub id: u64,
    /// Whether this is a WebDAV lock.
    pub webdav: bool,
    /// The mounted or locked path.
    pub path: String,
    /// The client's machine.
    pub host: String,
    /// The mount point.
    pub directory: String,
    /// The number of locks that are released.
    pub lock_count: u64,
    /// The bytes that the mount had not published at its last report.
    pub staged_bytes: u64,
}

/// The error that a removal would get.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct RemovalRefusal {
    /// The error code.
    pub code: String,
    /// The reason, with its figures.
    pub message: String,
    /// The remedy.
    pub hint: String,
}

impl Users<'_> {
    /// Admin: lists the effects of removing the user `name`, and changes nothing. With `give_to`, `name` may also be a
    /// removed user, or `(removed)` for all removed users whose files have no owner.
    ///
    /// # Errors
    /// `Denied`, `NotFound` for either user, `Invalid` if `name` is the caller or the heir. An obstacle that the
    /// caller can clear is in [`UserRemoval::refusal`] instead.
    pub async fn plan_removal(self, name: &str, give_to: Option<&str>) -> Result<UserRemoval, Error> {
        let give_to = give_to.map(str::to_owned);
        let mut plan = UserRemoval { name: name.to_owned(), give_to, changed: true, ..UserRemoval::default() };
        let users = self.list().await?;
        plan.account = users.iter().find(|user| user.name == name).cloned();
        match &plan.give_to {
            Some(heir) => match self.hand_over(name, heir, true).await {
                Ok(changed) => plan.changed = changed,
                Err(error) if matches!(error.kind(), Kind::Full | Kind::Conflict) => {
                    plan.refusal = Some(error.into_rpc().into());
                }
                Err(error) => return Err(error),
            },
            None => check_caller(&self.whoami().await?, &plan)?,
        }
        if plan.account.is_some() {
            Box::pin(self.list_effects(&mut plan)).await?;
        }
        if plan.give_to.is_none() {
            plan.refusal = find_obstacle(&plan, &users).map(RemovalRefusal::from);
        }
        Ok(plan)
    }

    /// Admin: removes the user of `plan`, and hands over their buckets and files if it has an heir. Returns the plan
    /// with the outcome in [`UserRemoval::changed`].
    ///
    /// # Errors
    /// Those of [`Users::plan_removal`], and the error of a [`UserRemoval::refusal`] that still holds.
    pub async fn remove_as_planned(self, plan: UserRemoval) -> Result<UserRemoval, Error> {
        let changed = match &plan.give_to {
            Some(heir) => self.hand_over(&plan.name, heir, false).await?,
            None => self.remove(&plan.name).await.map(|()| true)?,
        };
        Ok(UserRemoval { changed, refusal: None, ..plan })
    }

    async fn hand_over(self, name: &str, heir: &str, dry_run: bool) -> Result<bool, Error> {
        self.0.0.require_new_level("handovers of a user's files").await?;
        let request = wire::HandOverUserRequest { name: name.to_owned(), heir: heir.to_owned(), dry_run };
        Ok(self.0.change("hand over user", request).await?.changed)
    }

    async fn list_effects(self, plan: &mut UserRemoval) -> Result<(), Error> {
        let client = self.0;
        let name = plan.name.clone();
        plan.keys = client.keys().list(Some(&name)).await?;
        plan.links = client.shares().list(Some(&name)).await?;
        let mounts = client.mounts().list().await?;
        plan.mounts = mounts.into_iter().filter(|mount| mount.user == name).map(EndedMount::from).collect();
        let groups = client.groups().list(None).all().await?;
        plan.groups = groups.into_iter().filter(|it| it.members.contains(&name)).map(|it| it.name).collect();

        plan.stores = client.stores().list().await?;
        plan.stores.retain(|store| store.owner == name);
        plan.dropped_stores = client.stores().list_dropped().await?;
        plan.dropped_stores.retain(|dropped| dropped.store.owner == name);
        let mut owned = client.buckets().list().await?;
        owned.retain(|bucket| bucket.owner == name);

        let holder = Grantee::User(name);
        let mut pages = client.grants().list(&RemotePath::root());
        while let Some(page) = pages.next_page().await? {
            for grant in page {
                if grant.grantee == holder {
                    plan.grants.push(grant);
                } else if owned.iter().any(|bucket| grant.path.bucket() == Some(bucket.name.as_str())) {
                    plan.kept_grants.push(grant);
                }
            }
        }
        owned.retain(|bucket| plan.stores.iter().all(|store| store.name != bucket.name));
        plan.buckets = owned;
        Ok(())
    }
}

/// The supernodes have no dry run of a removal without an heir, so this and [`find_obstacle`] repeat their checks.
fn check_caller(caller: &User, plan: &UserRemoval) -> Result<(), Error> {
    let error = if caller.role != Role::Admin {
        RpcError::new(Kind::Denied, ErrorCode::Denied, format!("'{}' is not an administrator", caller.name))
    } else if caller.name == plan.name {
        RpcError::new(Kind::Invalid, ErrorCode::Invalid, "you cannot remove your own account")
            .hint("ask another administrator")
    } else if plan.account.is_none() {
        RpcError::new(Kind::NotFound, ErrorCode::UserNotFound, format!("there is no user '{}'", plan.name))
    } else {
        return Ok(());
    };
    Err(Error::Call { call: "remove user", source: Box::new(error) })
}

fn find_obstacle(plan: &UserRemoval, users: &[User]) -> Option<RpcError> {
    let name = &plan.name;
    let local_admins = users.iter().filter(|user| user.role == Role::Admin && user.enabled && !user.single_sign_on);
    if local_admins.map(|user| &user.name).eq([name]) {
        let message = format!("'{name}' is the last enabled administrator with a password");
        let error = RpcError::new(Kind::Conflict, ErrorCode::LastAdmin, message);
        return Some(error.hint("create or enable another administrator first"));
    }
    let buckets = plan.buckets.iter().map(|bucket| bucket.name.as_str());
    let owned = Vec::from_iter(buckets.chain(plan.stores.iter().map(|store| store.name.as_str())));
    if owned.is_empty() {
        return None;
    }
    let message = format!("user '{name}' still owns these buckets: {}", owned.join(", "));
    let hint = format!("hand them over with `dbfs user remove {name} --give-to USER`, or delete them first");
    Some(RpcError::new(Kind::Conflict, ErrorCode::UserOwnsBuckets, message).hint(hint))
}

impl From<RpcError> for RemovalRefusal {
    fn from(error: RpcError) -> Self {
        Self { code: error.code, message: error.message, hint: error.hint }
    }
}

impl From<MountStatus> for EndedMount {
    fn from(status: MountStatus) -> Self {
        let mount = status.mount.unwrap_or_default();
        Self {
            id: status.mount_id,
            webdav: mount.lock.is_some(),
            path: mount.path,
            host: mount.host,
            directory: mount.directory,
            lock_count: status.lock_count,
            staged_bytes: mount.staged_bytes,
        }
    }
}
