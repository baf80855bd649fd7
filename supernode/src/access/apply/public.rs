//! Changes the grants to everyone: one by one, through a bucket policy, or through the ACL `public-read`.
//!
//! Invariant: the stored text of a policy describes all of its bucket's grants to everyone, except for that of the ACL.
//! Entry grants move, so a bucket that has one for everyone has no stored text.
//!
//! The state machine does not know `supernode.public_read`. `api/public.rs` checks it before a command is proposed.

use std::collections::BTreeMap;

use common::error::Kind;
use common::ids::UserId;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::objects::v1::{PublicAccessBlock, SetPolicy};
use proto::rights::Rights;

use super::entry_grants::Change;
use super::grants::{
    change_for_entries, check_count, check_new, manages_path, only_through_share, parse_grant_path, parse_rights,
    parse_subject,
};
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::grant::{self, Grant};
use crate::model::access::public::{self, EVERYONE, EVERYONE_BY_ACL};
use crate::model::access::rules;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::buckets::update::{Update, invalid};
use crate::model::buckets::{kv_store, settings};
use crate::model::error::ApplyError;

const POLICY_BYTES_MAX: usize = 20 << 10;

/// Returns whether a grant has changed.
pub(crate) fn change(at: ApplyContext<'_>, caller: Caller, command: &log::ChangeGrant) -> Result<bool, ApplyError> {
    let (path, kind) = parse_subject(at, command)?;
    let (affected, added) = (parse_rights(command.add | command.remove)?, Rights::from_known_bits(command.add));
    check_rights(added)?;
    let bucket = &rules::authorize(at.tables, caller, &path, Rights::MANAGE)?.bucket;
    let manages_path = manages_path(at, caller, &path)?;
    let change = Change { bucket, path: &path, grantee: EVERYONE, kind, affected, added, manages_path };
    if change.concerns_path() {
        let is_changed = change_for_path(at, &change)?;
        return Ok(change_for_entries(at, &change)? || is_changed);
    }
    if !added.is_empty() && block_of(at, bucket)?.block_policy {
        return Err(blocked(bucket, "BlockPublicPolicy"));
    }
    let is_changed = change_for_entries(at, &change)?;
    if is_changed {
        set_policy_text(at, bucket, "")?;
    }
    Ok(is_changed)
}

/// Removes rights whether they come from a grant, a policy or the ACL.
fn change_for_path(at: ApplyContext<'_>, change: &Change<'_>) -> Result<bool, ApplyError> {
    let &Change { bucket, path, affected, added, .. } = change;
    let block = block_of(at, bucket)?;
    let prefix = grant::prefix_of(path);
    let removed = affected.without(added);
    let held = |grantee| grant::find(at.tables, &prefix, grantee).map(|it| it.map_or(Rights::NONE, |it| it.rights));
    let (before, of_acl) = (held(EVERYONE)?, held(EVERYONE_BY_ACL)?);
    if !before.contains(added) && !change.manages_path {
        return Err(only_through_share(path).into());
    }
    if block.block_policy && !before.contains(added) {
        return Err(blocked(bucket, "BlockPublicPolicy"));
    }
    // An ACL has both rights or none. The right that it keeps becomes an ordinary grant, unless it was suspended.
    let ends_acl = !of_acl.intersection(removed).is_empty();
    let kept = if ends_acl && !block.ignore_acls { of_acl } else { Rights::NONE };
    let rights = before.union(kept).without(removed).union(added);
    if before.is_empty() && !rights.is_empty() && !ends_acl {
        check_new(at, bucket, path, false)?;
    }
    if rights != before {
        set_policy_text(at, bucket, "")?;
        set(at, bucket, &prefix, EVERYONE, rights)?;
    }
    if ends_acl {
        set(at, bucket, &prefix, EVERYONE_BY_ACL, Rights::NONE)?;
    }
    Ok(rights != before || ends_acl)
}

/// The caller must have the right to configure `bucket`.
pub(crate) fn set_policy(at: ApplyContext<'_>, bucket: &Bucket, policy: &SetPolicy) -> Result<(), ApplyError> {
    if policy.policy.len() > POLICY_BYTES_MAX {
        return Err(invalid(format!("a bucket policy may have at most {POLICY_BYTES_MAX} bytes")));
    }
    let mut wanted: BTreeMap<String, Rights> = BTreeMap::new();
    for public in &policy.paths {
        let (path, rights) = (parse_grant_path(&public.path)?, parse_rights(public.rights)?);
        check_rights(rights)?;
        if path.bucket() != Some(bucket.name.as_str()) {
            return Err(Refusal::invalid(ErrorCode::Path, format!("{path} is not in bucket '{}'", bucket.name)).into());
        }
        let all = wanted.entry(grant::prefix_of(&path)).or_default();
        *all = all.union(rights);
    }
    if block_of(at, bucket)?.block_policy && !wanted.is_empty() {
        return Err(blocked(bucket, "BlockPublicPolicy"));
    }
    let old = public::of_policy(at.tables, &bucket.name)?;
    check_count(at, bucket, wanted.len().saturating_sub(old.len()))?;
    set_policy_text(at, bucket, &policy.policy)?;
    public::remove_entry_grants(at.tables, &bucket.name)?;
    old.iter().try_for_each(|grant| set(at, bucket, &grant.prefix, EVERYONE, Rights::NONE))?;
    Ok(wanted.iter().try_for_each(|(prefix, rights)| set(at, bucket, prefix, EVERYONE, *rights))?)
}

/// The caller must have the right to configure `bucket`.
pub(crate) fn set_acl(at: ApplyContext<'_>, bucket: &Bucket, is_public: bool) -> Result<(), ApplyError> {
    if block_of(at, bucket)?.block_acls && is_public {
        return Err(blocked(bucket, "BlockPublicAcls"));
    }
    check_count(at, bucket, usize::from(is_public && public::acl_rights(at.tables, &bucket.name)?.is_empty()))?;
    let rights = if is_public { Rights::PUBLIC } else { Rights::NONE };
    Ok(set(at, bucket, &format!("/{}/", bucket.name), EVERYONE_BY_ACL, rights)?)
}

fn check_rights(rights: Rights) -> Result<(), Refusal> {
    if Rights::PUBLIC.contains(rights) {
        return Ok(());
    }
    let message = format!("only list and read can be granted to everyone, not {}", rights.without(Rights::PUBLIC));
    Err(Refusal::invalid(ErrorCode::Rights, message).hint("`dbfs share create --upload` accepts files from anyone"))
}

/// Errors: the bucket is that of a key-value store, which is never public.
fn block_of(at: ApplyContext<'_>, bucket: &Bucket) -> Result<PublicAccessBlock, ApplyError> {
    kv_store::require_file_bucket(at.tables, bucket)?;
    Ok(settings::of_bucket(at.tables, bucket.id)?.public_access_block.unwrap_or_default())
}

fn blocked(Bucket { name, .. }: &Bucket, flag: &str) -> ApplyError {
    let refusal =
        Refusal::new(Kind::Denied, ErrorCode::Denied, format!("bucket '{name}' forbids public access ({flag})"));
    refusal.hint(format!("its owner can allow it with `dbfs bucket set {name} --public on`")).into()
}

/// Refuses a text that is too large, so it must come before any other write.
fn set_policy_text(at: ApplyContext<'_>, bucket: &Bucket, text: &str) -> Result<(), ApplyError> {
    if settings::configuration(at.tables, bucket.id)?.rules.0.policy == text {
        return Ok(());
    }
    let mut update = Update::of(bucket.clone());
    update.edit_settings(at.tables, |it| text.clone_into(&mut it.rules.0.policy))?;
    Ok(update.write(at)?)
}

fn set(at: ApplyContext<'_>, bucket: &Bucket, prefix: &str, grantee: UserId, rights: Rights) -> rusqlite::Result<()> {
    grant::set(at.tables, &Grant { prefix: prefix.to_owned(), grantee, bucket: bucket.id, rights })
}
