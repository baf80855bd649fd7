//! Grants: the rights of users, groups and everyone at paths.

use std::fmt;

use common::path::RemotePath;
use proto::access::v1 as wire;
use serde::{Serialize, Serializer};
use utoipa::ToSchema;
use utoipa::openapi::{ObjectBuilder, Type};

use super::{AccessKey, Right, Rights, parse_path};
use crate::error::Error;
use crate::handles::Grants;
use crate::json;
use crate::names::Pages;

/// The holder of a grant. Displayed as `user NAME`, `group NAME` or `everyone`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Grantee {
    /// The user with this name.
    User(String),
    /// Every member of the group with this name.
    Group(String),
    /// Anyone, also without a login. Can hold only [`Rights::LIST`] and [`Rights::READ`].
    #[serde(serialize_with = "serialize_true")]
    Everyone,
}

fn serialize_true<S: Serializer>(serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bool(true)
}

/// Describes a flattened [`Grantee`] as three optional fields. The derived schema would be a union of three objects.
fn grantee_schema() -> ObjectBuilder {
    let field = |kind: Type, text: &str| ObjectBuilder::new().schema_type(kind).description(Some(text));
    ObjectBuilder::new()
        .property("user", field(Type::String, "The user who holds the grant."))
        .property("group", field(Type::String, "The group that holds the grant."))
        .property("everyone", field(Type::Boolean, "True if anyone holds the grant, also without a login."))
}

impl fmt::Display for Grantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => write!(f, "user {name}"),
            Self::Group(name) => write!(f, "group {name}"),
            Self::Everyone => f.write_str("everyone"),
        }
    }
}

/// What a grant belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum GrantKind {
    /// A path. The grant applies to whatever has that path.
    Path,
    /// One file or directory. The grant follows its moves.
    Share,
    /// A deleted file or directory. The grant allows only listing and restoring it, and then resumes.
    PausedShare,
}

/// The rights of one grantee at and below a path.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Grant {
    /// A bucket, a file, or a directory that need not exist.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub path: RemotePath,
    /// The holder of the rights.
    #[serde(flatten)]
    #[schema(schema_with = grantee_schema)]
    pub grantee: Grantee,
    /// At least one of `list`, `read`, `write`, `delete` and `manage`.
    #[serde(serialize_with = "json::rights")]
    #[schema(value_type = Vec<Right>)]
    pub rights: Rights,
    /// Whether this is a grant to everyone that has no effect, because the installation or the bucket forbids it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub suspended: bool,
    /// Whether the grant belongs to the file or directory, and not to its path.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub share: bool,
    /// Whether this is a share of an entry that was deleted from the path.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

/// A user's rights at a path, and the rules that give them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Explanation {
    /// The path to which the rights apply.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub path: RemotePath,
    /// The login name.
    pub user: String,
    /// The effective rights.
    #[serde(serialize_with = "json::rights")]
    #[schema(value_type = Vec<Right>)]
    pub rights: Rights,
    /// Whether the user is an administrator, and so has all rights.
    pub admin: bool,
    /// Whether the user owns the bucket, and so has all rights.
    pub owner: bool,
    /// The group that owns the bucket, if the user is a member, and so has all rights except `manage`. Otherwise null.
    pub owning_group: Option<String>,
    /// Whether the user is disabled, and so has no rights.
    pub disabled: bool,
    /// The grants that the user holds, directly or through a group, and those to everyone, at or above the path.
    pub grants: Vec<Grant>,
    /// The caller's access key, which limits the rights. Null without one.
    pub key: Option<AccessKey>,
}

impl Grants<'_> {
    /// Adds and removes rights of `grantee` at `path` in one step. A right in both `add` and `remove` is added. A grant
    /// left without rights is deleted. Needs the manage right. Returns whether the grant changed.
    ///
    /// Rights are added to the grant for the path. They are also removed from the grantee's shares at that path.
    ///
    /// # Errors
    /// `Denied`, `NotFound` for the bucket or the grantee, `Invalid` for `/` or a file, `Full` if the bucket has too
    /// many grants. A grant to everyone is refused where public access is forbidden.
    pub async fn change(
        self,
        path: &RemotePath,
        grantee: &Grantee,
        add: Rights,
        remove: Rights,
    ) -> Result<bool, Error> {
        self.send_grant_change(wire::GrantKind::Unspecified, path, grantee, add, remove).await
    }

    /// Like [`Grants::change`], for the grant of one `kind` alone.
    ///
    /// # Errors
    /// Also `NotFound` for a new share if nothing is at `path`, `Invalid` for a share of a bucket, and
    /// `E_FEATURE_LEVEL` for a share below feature level 22.
    pub async fn change_of_kind(
        self,
        kind: GrantKind,
        path: &RemotePath,
        grantee: &Grantee,
        add: Rights,
        remove: Rights,
    ) -> Result<bool, Error> {
        if kind != GrantKind::Path {
            self.0.0.require_new_level("shares that belong to a file or directory").await?;
        }
        let kind = match kind {
            GrantKind::Path if self.0.0.has_new_level().await? => wire::GrantKind::Path,
            // No other kind exists yet.
            GrantKind::Path => wire::GrantKind::Unspecified,
            GrantKind::Share => wire::GrantKind::Entry,
            GrantKind::PausedShare => wire::GrantKind::PausedEntry,
        };
        self.send_grant_change(kind, path, grantee, add, remove).await
    }

    async fn send_grant_change(
        self,
        kind: wire::GrantKind,
        path: &RemotePath,
        grantee: &Grantee,
        add: Rights,
        remove: Rights,
    ) -> Result<bool, Error> {
        let grantee = match grantee.clone() {
            Grantee::User(name) => wire::Grantee { name, ..wire::Grantee::default() },
            Grantee::Group(name) => wire::Grantee { name, group: true, everyone: false },
            Grantee::Everyone => wire::Grantee { everyone: true, ..wire::Grantee::default() },
        };
        let request = wire::ChangeGrantRequest {
            path: path.to_string(),
            grantee: Some(grantee),
            add: add.bits(),
            remove: remove.bits(),
            kind: kind.into(),
        };
        Ok(self.0.change("change grant", request).await?.changed)
    }

    /// Lists the grants that the caller manages or holds at or below `path`.
    pub fn list(self, path: &RemotePath) -> Pages<Grant> {
        self.grant_pages(path, wire::ListGrantsRequest::default())
    }

    /// Lists the grants to the caller and their groups at or below `path`, in the buckets of other users.
    pub fn list_held(self, path: &RemotePath) -> Pages<Grant> {
        self.grant_pages(path, wire::ListGrantsRequest { held: true, ..wire::ListGrantsRequest::default() })
    }

    /// Lists the grants to everyone at `path` and its ancestors, and those below it where the caller has a right of
    /// their own. Includes suspended grants.
    pub fn list_public(self, path: &RemotePath) -> Pages<Grant> {
        self.grant_pages(path, wire::ListGrantsRequest { everyone: true, ..wire::ListGrantsRequest::default() })
    }

    fn grant_pages(self, path: &RemotePath, filter: wire::ListGrantsRequest) -> Pages<Grant> {
        let client = self.0.clone();
        let path = path.to_string();
        let wire::ListGrantsRequest { everyone, held, .. } = filter;
        Pages::new(move |page_token| {
            let client = client.clone();
            let request = wire::ListGrantsRequest { path: path.clone(), page_token, everyone, held, with_paused: true };
            async move {
                let reply = client.read("list grants", request).await?;
                Ok((parse_grants(reply.grants)?, reply.next_page_token))
            }
        })
    }

    /// Explains the caller's rights at `path` (`user` is `None`) or, with the manage right, those of any user.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn explain_rights(self, path: &RemotePath, user: Option<&str>) -> Result<Explanation, Error> {
        let request = wire::ExplainRequest { path: path.to_string(), user: user.unwrap_or_default().to_owned() };
        let reply = self.0.read("explain rights", request).await?;
        let owning_group = Some(reply.owning_group).filter(|name| !name.is_empty());
        // The first grant repeats the membership for clients of release 0.4.0.
        let grants = reply.grants.into_iter().skip(usize::from(owning_group.is_some())).collect();
        Ok(Explanation {
            path: path.clone(),
            user: reply.user,
            rights: Rights::from_known_bits(reply.rights),
            admin: reply.admin,
            owner: reply.owner,
            owning_group,
            disabled: reply.disabled,
            grants: parse_grants(grants)?,
            key: reply.key.map(AccessKey::try_from).transpose()?,
        })
    }
}

fn parse_grants(wire: Vec<wire::Grant>) -> Result<Vec<Grant>, Error> {
    wire.into_iter().map(Grant::try_from).collect()
}

impl TryFrom<wire::Grant> for Grant {
    type Error = Error;
    fn try_from(wire: wire::Grant) -> Result<Self, Error> {
        let paused = wire.kind() == wire::GrantKind::PausedEntry;
        let share = paused || wire.kind() == wire::GrantKind::Entry;
        let grantee = match wire.grantee.ok_or_else(|| Error::protocol("a grant without a grantee"))? {
            wire::Grantee { everyone: true, .. } => Grantee::Everyone,
            wire::Grantee { name, group: true, .. } => Grantee::Group(name),
            wire::Grantee { name, .. } => Grantee::User(name),
        };
        let rights = Rights::from_known_bits(wire.rights);
        Ok(Self { path: parse_path(&wire.path)?, grantee, rights, suspended: wire.suspended, share, paused })
    }
}
