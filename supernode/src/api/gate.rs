//! The feature level that each request needs (P12). The gate runs before the handler, which then tests no level.
//!
//! A gate is a constant, or a function of the request. A *fit* then clears an option that the group's level lacks,
//! because a supernode of that level would have ignored the option too.

use consensus::FeatureLevel;
use proto::access::v1 as access;
use proto::buckets::v1::ConfigureBucketRequest;
use proto::error::RpcError;
use proto::kv::v1::DropStoreRequest;
use proto::loss::v1::ListReferencesRequest;
use proto::loss::v1::list_references_request::Selection;
use proto::mounts::v1::{ReadDirectoryRequest, RegisterRequest};
use proto::names::v1 as names;
use proto::objects::v1::change::Action;
use proto::objects::v1::{ChangeObjectsRequest, GetObjectRequest};
use proto::tier::v1::ChangeTiersRequest;
use proto::tier::v1::change::Change;

use crate::context::Context;
use crate::core::user_name::is_identity;
use crate::files::api::list::parse_order;
use crate::machine::command_level::{level_of_changes, level_of_config};
use crate::model::levels;

#[derive(Clone, Copy)]
pub(super) struct Need {
    level: FeatureLevel,
    /// The subject of the refusal, in the plural.
    features: &'static str,
}

impl Need {
    const fn new(level: FeatureLevel, features: &'static str) -> Self {
        Self { level, features }
    }

    /// Refuses the request unless the group has the level.
    pub(super) async fn confirm(self, context: &Context) -> Result<(), RpcError> {
        context.confirm_level(self.level, self.features).await
    }
}

pub(super) trait Gate<Q> {
    fn need(self, request: &Q) -> Need;
}

impl<Q> Gate<Q> for Need {
    fn need(self, _: &Q) -> Need {
        self
    }
}

impl<Q, F: FnOnce(&Q) -> Need> Gate<Q> for F {
    fn need(self, request: &Q) -> Need {
        self(request)
    }
}

const NOTHING: Need = Need::new(FeatureLevel::FIRST, "requests");
const PUBLIC_READ: Need = Need::new(levels::PUBLIC_READ, "grants to everyone and public access blocks");
const BROWSING: Need = Need::new(levels::BROWSING, "sorted listings, details and the options of searches");

pub(super) const SHARING: Need = Need::new(levels::SHARING, "groups, grants, access keys and further buckets");
pub(super) const KEY_LOGIN: Need = Need::new(levels::SHARING, "access keys");
pub(super) const REPLICATION: Need = Need::new(levels::REPLICATION, "copies across clusters");
pub(super) const BACKUPS: Need = Need::new(levels::BACKUPS, "backups");
pub(super) const SHARE_LINKS: Need = Need::new(levels::SHARE_LINKS, "share links");
pub(super) const UPLOAD_PROGRESS: Need = Need::new(levels::UPLOAD_PROGRESS, "resumable HTTP uploads");
pub(super) const STORES: Need = Need::new(levels::KV_STORES, "key-value stores");
pub(super) const CLUSTER_LINKS: Need = Need::new(levels::CLUSTER_LINKS, "links between clusters");
pub(super) const OBJECTS: Need = Need::new(levels::OBJECTS, "the S3 API, versions and server-side copies");
pub(super) const PAST_IMPORTS: Need = Need::new(levels::PAST_IMPORTS, "records of imports");
pub(super) const LINKS_BY_PATH: Need = Need::new(levels::SHARE_TARGETS, "listings of share links by path");
pub(super) const DELEGATIONS: Need = Need::new(levels::SAFEGUARDS, "delegations");
pub(super) const WRITE_OFF: Need = Need::new(levels::LOST_CONTENT, "write-offs");
pub(super) const STORE_RECOVERY: Need = Need::new(levels::STORE_RECOVERY, "the recovery of key-value stores");
pub(super) const MOUNTS: Need = Need::new(levels::MOUNTS, "mounts");
pub(super) const ANONYMOUS_LOGIN: Need = Need::new(levels::PUBLIC_READ, "anonymous requests");
pub(super) const OBJECT_BATCHES: Need = Need::new(levels::OBJECT_BATCHES, "batched lookups of keys");
pub(super) const SINGLE_SIGN_ON: Need = Need::new(levels::SINGLE_SIGN_ON, "logins through an identity provider");
pub(super) const RELINKS: Need = Need::new(levels::SAFEGUARDS, "changes to the identities of users");
pub(super) const SNAPSHOTS: Need = Need::new(levels::SNAPSHOTS, "snapshots");
pub(super) const MACHINES: Need = Need::new(levels::SAFEGUARDS, "invitations and a stored CA");
pub(super) const SETTINGS: Need = Need::new(levels::SETTINGS, "shared settings");
pub(super) const WITHDRAWALS: Need = Need::new(levels::SETTINGS, "withdrawals of invitations");
pub(super) const CHANGE_FEEDS: Need = Need::new(levels::SAFEGUARDS, "change feeds");
pub(super) const WEBHOOKS: Need = Need::new(levels::SAFEGUARDS, "webhooks");
pub(super) const PATCHES: Need = Need::new(levels::SAFEGUARDS, "patches");
pub(super) const DROPPED_STORES: Need = Need::new(levels::SAFEGUARDS, "dropped stores");

pub(super) fn create_user(request: &names::CreateUserRequest) -> Need {
    let uses_sso = request.password.is_empty() && is_identity(&request.password_hash);
    if uses_sso { Need::new(levels::SINGLE_SIGN_ON, "users of single sign-on") } else { NOTHING }
}

pub(super) fn make_directory(request: &names::MakeDirectoryRequest) -> Need {
    if request.existing == 0 { NOTHING } else { Need::new(levels::FULL_RESTORES, "options for existing directories") }
}

pub(super) fn stat(request: &names::StatRequest) -> Need {
    if request.details { BROWSING } else { NOTHING }
}

pub(super) fn batch_stat(request: &names::BatchStatRequest) -> Need {
    if request.items.iter().any(|item| item.details) { BROWSING } else { NOTHING }
}

pub(super) fn list(request: &names::ListRequest) -> Need {
    if request.details || matches!(parse_order(request), Ok(Some(_))) { BROWSING } else { NOTHING }
}

pub(super) fn search(request: &names::SearchRequest) -> Need {
    if request.ignore_case || request.words || request.directories || request.details { BROWSING } else { NOTHING }
}

pub(super) fn configure_bucket(request: &ConfigureBucketRequest) -> Need {
    match request.config.as_ref().map(level_of_config) {
        None | Some(levels::BUCKET_CONFIG) => Need::new(levels::BUCKET_CONFIG, "atomic changes to buckets"),
        Some(later) => Need::new(later, "the trash, link, public, snapshot, erasure and feed settings of buckets"),
    }
}

pub(super) fn change_grant(request: &access::ChangeGrantRequest) -> Need {
    if request.kind != 0 {
        return Need::new(levels::ENTRY_GRANTS, "shares that belong to a file or directory");
    }
    if request.grantee.as_ref().is_some_and(|grantee| grantee.everyone) { PUBLIC_READ } else { SHARING }
}

pub(super) fn list_grants(request: &access::ListGrantsRequest) -> Need {
    if request.held { Need::new(levels::BROWSING, "lists of held grants") } else { SHARING }
}

pub(super) fn create_key(request: &access::CreateKeyRequest) -> Need {
    let is_plain = request.name.is_empty() && request.access_key_id.is_empty() && request.secret_access_key.is_empty();
    if is_plain { SHARING } else { Need::new(levels::CHOSEN_KEYS, "names and chosen ids of access keys") }
}

pub(super) fn create_share(request: &access::CreateShareRequest) -> Need {
    if request.password.is_empty() {
        SHARE_LINKS
    } else {
        Need::new(levels::LINK_PASSWORDS, "share links with a password")
    }
}

pub(super) fn read_directory(request: &ReadDirectoryRequest) -> Need {
    if request.names.is_empty() { MOUNTS } else { Need::new(levels::SAFEGUARDS, "listings of chosen names") }
}

pub(super) fn change_objects(request: &ChangeObjectsRequest) -> Need {
    match level_of_changes(&request.changes) {
        levels::OBJECTS => OBJECTS,
        levels::PUBLIC_READ => PUBLIC_READ,
        levels::PAST_IMPORTS => PAST_IMPORTS,
        later => Need::new(later, "imports and notification rules"),
    }
}

pub(super) fn register(request: &RegisterRequest) -> Need {
    let is_path_lock = request.mount.as_ref().is_some_and(|mount| mount.lock.is_some());
    if is_path_lock { Need::new(levels::PATH_LOCKS, "WebDAV locks") } else { MOUNTS }
}

pub(super) fn change_tiers(request: &ChangeTiersRequest) -> Need {
    match request.change.as_ref().and_then(|change| change.change.as_ref()) {
        Some(Change::Add(add)) if add.location.as_ref().is_some_and(tier::location::uses_virtual_host) => {
            Need::new(levels::TIER_VIRTUAL_HOST, "tiers with virtual-host addressing")
        }
        _ => Need::new(levels::TIERS, "tiers"),
    }
}

pub(super) fn list_references(request: &ListReferencesRequest) -> Need {
    match request.selection {
        Some(Selection::Unreadable(false)) if request.after.is_none() => {
            Need::new(levels::LOST_CONTENT, "reports of lost content")
        }
        _ => Need::new(levels::OBJECTS, "reports by file"),
    }
}

/// At lower levels, no bucket limits the lifetime of a link.
pub(super) fn share_lifetime(request: &mut access::CreateShareRequest, level: FeatureLevel) {
    request.explicit_lifetime &= level >= levels::SHARE_TARGETS;
}

pub(super) fn object_path(request: &mut GetObjectRequest, level: FeatureLevel) {
    if level < levels::STABLE_KEYS {
        request.path.clear();
    }
}

/// Members at lower levels would not store the form of a lifecycle rule, and have no imported versions.
pub(super) fn change_options(request: &mut ChangeObjectsRequest, level: FeatureLevel) {
    for change in &mut request.changes {
        if level < levels::SAFEGUARDS && !std::mem::take(&mut change.version_id).is_empty() {
            change.version.get_or_insert(proto::objects::UNKNOWN_VERSION);
        }
        if let Some(Action::SetLifecycle(new)) = &mut change.action
            && level < levels::PUBLIC_READ
        {
            new.rules.iter_mut().for_each(|rule| rule.form = None);
        }
    }
}

/// At lower levels, an ordinary drop is permanent.
pub(super) fn permanent_drop(request: &mut DropStoreRequest, level: FeatureLevel) {
    request.permanent &= level >= levels::SAFEGUARDS;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_needs_the_level_of_its_newest_option() {
        assert_eq!(list(&names::ListRequest::default()).level, FeatureLevel::FIRST);
        assert_eq!(list(&names::ListRequest { details: true, ..Default::default() }).level, levels::BROWSING);
        let with_names = ReadDirectoryRequest { names: vec!["a".into()], ..Default::default() };
        assert_eq!(read_directory(&with_names).level, levels::SAFEGUARDS);
        let mut request = ConfigureBucketRequest::default();
        assert_eq!(configure_bucket(&request).level, levels::BUCKET_CONFIG);
        request.config.get_or_insert_default().links = Some(false);
        assert_eq!(configure_bucket(&request).level, levels::TRASH_RULES);
        request.config.get_or_insert_default().accept_lower_tolerance = Some(true);
        assert_eq!(configure_bucket(&request).level, levels::SAFEGUARDS);
    }

    #[test]
    fn option_is_cleared_only_below_its_level() {
        let mut request = DropStoreRequest { permanent: true, ..Default::default() };
        permanent_drop(&mut request, levels::SAFEGUARDS);
        assert!(request.permanent);
        permanent_drop(&mut request, levels::ERASURE);
        assert!(!request.permanent);
    }
}
