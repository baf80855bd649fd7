//! ACLs. DBFS has grants instead, so every ACL is `private`, and no other ACL can be set.

use s3s::dto;

use super::call::Call;
use super::error::{Error, Result};
use super::object::owner;

fn private_acl(name: &str) -> (Option<dto::Owner>, Option<Vec<dto::Grant>>) {
    let dto::Owner { display_name, id } = owner(name);
    let type_ = dto::Type::from_static(dto::Type::CANONICAL_USER);
    let grantee = Some(dto::Grantee { display_name, email_address: None, id, type_, uri: None });
    let permission = Some(dto::Permission::from_static(dto::Permission::FULL_CONTROL));
    (Some(owner(name)), Some(vec![dto::Grant { grantee, permission }]))
}

/// `guard.rs` has checked the canned ACL in the headers.
fn require_private(policy: Option<dto::AccessControlPolicy>, name: &str) -> Result<()> {
    let is_of_owner = |grant: &dto::Grant| {
        grant.grantee.as_ref().is_some_and(|grantee| grantee.id.as_deref() == Some(name))
            && grant.permission.as_ref().is_some_and(|it| it.as_str() == dto::Permission::FULL_CONTROL)
    };
    match policy.map(|policy| policy.grants.unwrap_or_default()) {
        Some(grants) if grants.is_empty() || !grants.iter().all(is_of_owner) => {
            Err(Error::unsupported("ACL grants; use `dbfs grant`"))
        }
        _ => Ok(()),
    }
}

pub(super) async fn get_for_bucket(call: &Call, _: dto::GetBucketAclInput) -> Result<dto::GetBucketAclOutput> {
    let (owner, grants) = private_acl(&call.settings().await?.owner);
    Ok(dto::GetBucketAclOutput { owner, grants })
}

pub(super) async fn put_for_bucket(call: &Call, input: dto::PutBucketAclInput) -> Result<dto::PutBucketAclOutput> {
    // This call is only a permission check: reading a bucket's rules needs the right to manage the bucket.
    call.rules().await?;
    require_private(input.access_control_policy, &call.settings().await?.owner).map(|()| Default::default())
}

pub(super) async fn get_for_object(call: &Call, _: dto::GetObjectAclInput) -> Result<dto::GetObjectAclOutput> {
    let (owner, grants) = private_acl(&call.object().await?.entry.owner);
    Ok(dto::GetObjectAclOutput { owner, grants, ..Default::default() })
}

pub(super) async fn put_for_object(call: &Call, input: dto::PutObjectAclInput) -> Result<dto::PutObjectAclOutput> {
    require_private(input.access_control_policy, &call.object().await?.entry.owner).map(|()| Default::default())
}
