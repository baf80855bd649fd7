//! The public access block of a bucket. The supernodes enforce it.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::objects::v1::change::Action;
use proto::objects::v1::{PublicAccessBlock, SetPublicAccessBlock};

use crate::s3::call::Call;
use crate::s3::error::{Code, Error, Result};
use crate::s3::xml::read::{Kind, Schema};
use crate::s3::xml::write::Writer;

const ROOT: &str = "PublicAccessBlockConfiguration";
const CONFIGURATION: Schema = Schema::new(
    ROOT,
    Kind::Closed(&[
        Schema::new("BlockPublicAcls", Kind::Bool),
        Schema::new("IgnorePublicAcls", Kind::Bool),
        Schema::new("BlockPublicPolicy", Kind::Bool),
        Schema::new("RestrictPublicBuckets", Kind::Bool),
    ]),
);

pub(in crate::s3) async fn get(call: &Call) -> Result<Response> {
    match call.settings_with_rules().await?.settings.and_then(|settings| settings.public_access_block) {
        Some(block) => Ok(to_xml(block).into_response()),
        None => Err(Error::new(Code::NoSuchPublicAccessBlockConfiguration, "the bucket has no public access block")),
    }
}

pub(in crate::s3) async fn put(call: &Call, body: &[u8]) -> Result<Response> {
    let action = Action::SetPublicAccessBlock(SetPublicAccessBlock { block: Some(from_xml(body)?) });
    call.apply_and_respond(action, StatusCode::OK).await
}

pub(in crate::s3) async fn delete(call: &Call) -> Result<Response> {
    call.apply_and_respond(Action::SetPublicAccessBlock(SetPublicAccessBlock::default()), StatusCode::NO_CONTENT).await
}

pub(in crate::s3) fn to_xml(block: PublicAccessBlock) -> Writer {
    let mut xml = Writer::new(ROOT);
    xml.text("BlockPublicAcls", block.block_acls).text("IgnorePublicAcls", block.ignore_acls);
    xml.text("BlockPublicPolicy", block.block_policy).text("RestrictPublicBuckets", block.restrict_policy);
    xml
}

pub(in crate::s3) fn from_xml(body: &[u8]) -> Result<PublicAccessBlock> {
    let configuration = CONFIGURATION.parse_required(body)?;
    let is_set = |name| configuration.bool(name).unwrap_or_default();
    Ok(PublicAccessBlock {
        block_acls: is_set("BlockPublicAcls"),
        ignore_acls: is_set("IgnorePublicAcls"),
        block_policy: is_set("BlockPublicPolicy"),
        restrict_policy: is_set("RestrictPublicBuckets"),
    })
}
