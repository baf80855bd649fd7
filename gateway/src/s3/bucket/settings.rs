//! The versioning and the default encryption of a bucket.

use proto::objects::v1::VersioningState;
use proto::objects::v1::change::Action;
use s3s::S3ErrorCode as Code;
use s3s::dto::{self, BucketVersioningStatus as Status, ServerSideEncryption};

use crate::s3::call::Call;
use crate::s3::error::{Error, Result};

pub(in crate::s3) async fn get_versioning(
    call: &Call,
    _: dto::GetBucketVersioningInput,
) -> Result<dto::GetBucketVersioningOutput> {
    let status = match call.settings().await?.settings.unwrap_or_default().versioning() {
        VersioningState::Off => None,
        VersioningState::Enabled => Some(Status::ENABLED),
        VersioningState::Suspended => Some(Status::SUSPENDED),
    };
    Ok(dto::GetBucketVersioningOutput { status: status.map(Status::from_static), mfa_delete: None })
}

pub(in crate::s3) async fn put_versioning(
    call: &Call,
    input: dto::PutBucketVersioningInput,
) -> Result<dto::PutBucketVersioningOutput> {
    let asked = input.versioning_configuration;
    if asked.mfa_delete.is_some_and(|state| state.as_str() != dto::MFADelete::DISABLED) {
        return Err(Error::unsupported("MFA delete"));
    }
    let state = match asked.status.as_ref().map(Status::as_str) {
        Some(Status::ENABLED) => VersioningState::Enabled,
        Some(Status::SUSPENDED) => VersioningState::Suspended,
        _ => return Err(Error::xml("the status must be Enabled or Suspended")),
    };
    call.apply_change(Action::SetVersioning(state.into())).await.map(|_| Default::default())
}

pub(in crate::s3) async fn get_encryption(
    call: &Call,
    _: dto::GetBucketEncryptionInput,
) -> Result<dto::GetBucketEncryptionOutput> {
    if !call.settings().await?.settings.unwrap_or_default().requires_encryption {
        let code = Code::ServerSideEncryptionConfigurationNotFoundError;
        return Err(Error::new(code, "the bucket does not require encryption"));
    }
    let sse_algorithm = ServerSideEncryption::from_static(ServerSideEncryption::AES256);
    let default = dto::ServerSideEncryptionByDefault { sse_algorithm, kms_master_key_id: None };
    let rule =
        dto::ServerSideEncryptionRule { apply_server_side_encryption_by_default: Some(default), ..Default::default() };
    let configuration = dto::ServerSideEncryptionConfiguration { rules: vec![rule] };
    Ok(dto::GetBucketEncryptionOutput { server_side_encryption_configuration: Some(configuration) })
}

pub(in crate::s3) async fn put_encryption(
    call: &Call,
    input: dto::PutBucketEncryptionInput,
) -> Result<dto::PutBucketEncryptionOutput> {
    let [rule] = &input.server_side_encryption_configuration.rules[..] else {
        return Err(Error::xml("the configuration must have one rule"));
    };
    let default = rule.apply_server_side_encryption_by_default.as_ref();
    if !default
        .is_some_and(|it| it.sse_algorithm.as_str() == ServerSideEncryption::AES256 && it.kms_master_key_id.is_none())
    {
        return Err(Error::unsupported("encryption other than AES256"));
    }
    call.require_encryption().await?;
    call.apply_change(Action::SetRequiresEncryption(true)).await.map(|_| Default::default())
}

pub(in crate::s3) async fn delete_encryption(
    call: &Call,
    _: dto::DeleteBucketEncryptionInput,
) -> Result<dto::DeleteBucketEncryptionOutput> {
    call.apply_change(Action::SetRequiresEncryption(false)).await.map(|_| Default::default())
}
