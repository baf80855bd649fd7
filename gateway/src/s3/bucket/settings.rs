//! The versioning and the default encryption of a bucket.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::objects::v1::VersioningState;
use proto::objects::v1::change::Action;

use crate::s3::call::Call;
use crate::s3::error::{Code, Error, Result};
use crate::s3::guard::OTHER_KEYS;
use crate::s3::xml::read::{Kind, Schema};
use crate::s3::xml::write::Writer;

pub(in crate::s3) const VERSIONING: Schema = Schema::new(
    "VersioningConfiguration",
    Kind::Open(&[Schema::new("MfaDelete", Kind::Text), Schema::new("Status", Kind::Text)]),
);
pub(in crate::s3) const ENCRYPTION: Schema =
    Schema::new("ServerSideEncryptionConfiguration", Kind::Open(&[Schema::new("Rule", ENCRYPTION_RULE).required()]));
const ENCRYPTION_RULE: Kind = Kind::Closed(&[
    Schema::new(
        BY_DEFAULT,
        Kind::Closed(&[Schema::new("KMSMasterKeyID", Kind::Text), Schema::new("SSEAlgorithm", Kind::Text).required()]),
    ),
    Schema::new("BucketKeyEnabled", Kind::Bool),
]);
const BY_DEFAULT: &str = "ApplyServerSideEncryptionByDefault";

pub(in crate::s3) async fn get_versioning(call: &Call) -> Result<Response> {
    let status = match call.settings().await?.settings.unwrap_or_default().versioning() {
        VersioningState::Off => None,
        VersioningState::Enabled => Some("Enabled"),
        VersioningState::Suspended => Some("Suspended"),
    };
    let mut xml = Writer::new("VersioningConfiguration");
    xml.optional("Status", status);
    Ok(xml.into_response())
}

pub(in crate::s3) async fn put_versioning(call: &Call, body: &[u8]) -> Result<Response> {
    let asked = VERSIONING.parse_required(body)?;
    if asked.text("MfaDelete").is_some_and(|state| state != "Disabled") {
        return Err(Error::unsupported("MFA delete"));
    }
    let state = match asked.text("Status") {
        Some("Enabled") => VersioningState::Enabled,
        Some("Suspended") => VersioningState::Suspended,
        _ => return Err(Error::xml("the status must be Enabled or Suspended")),
    };
    call.apply_and_respond(Action::SetVersioning(state.into()), StatusCode::OK).await
}

pub(in crate::s3) async fn get_encryption(call: &Call) -> Result<Response> {
    if !call.settings().await?.settings.unwrap_or_default().requires_encryption {
        let code = Code::ServerSideEncryptionConfigurationNotFoundError;
        return Err(Error::new(code, "the bucket does not require encryption"));
    }
    let mut xml = Writer::without_namespace("ServerSideEncryptionConfiguration");
    xml.open("Rule").open(BY_DEFAULT).text("SSEAlgorithm", "AES256");
    Ok(xml.into_response())
}

pub(in crate::s3) async fn put_encryption(call: &Call, body: &[u8]) -> Result<Response> {
    let configuration = ENCRYPTION.parse_required(body)?;
    let default = configuration.child("Rule").child(BY_DEFAULT);
    if default.text("SSEAlgorithm") != Some("AES256") || default.text("KMSMasterKeyID").is_some() {
        return Err(Error::unsupported(OTHER_KEYS));
    }
    call.require_encryption().await?;
    call.apply_and_respond(Action::SetRequiresEncryption(true), StatusCode::OK).await
}

pub(in crate::s3) async fn delete_encryption(call: &Call) -> Result<Response> {
    call.apply_and_respond(Action::SetRequiresEncryption(false), StatusCode::NO_CONTENT).await
}
