//! Puts an upload's purpose into its request, in a form that every supernode of the group understands (P12).

use std::collections::HashMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use common::error::Kind;
use prost::Message;
use proto::error::{ErrorCode, RpcError};
use proto::objects::WRITE_KEY;
use proto::objects::v1::{UploadPurpose, Write};

use super::UploadOptions;
use crate::error::Error;
use crate::routing::Router;

/// The fields of a request that can carry the purpose.
pub(super) struct PurposeFields {
    pub(super) metadata: HashMap<String, String>,
    pub(super) purpose: Option<Box<UploadPurpose>>,
}

/// At `PREVIOUS_LEVEL`, the next leader may run the previous release. It would ignore the field `purpose` and store a
/// plain file, so the purpose travels in the metadata. Both forms give the same command, so a retry may use either.
pub(super) fn encode(router: &Router, options: &UploadOptions) -> Result<PurposeFields, Error> {
    let mut metadata: HashMap<String, String> = options.metadata.clone().into_iter().collect();
    // The retry of an upload that the previous release has begun must repeat its metadata.
    if options.key.is_none() && metadata.contains_key(WRITE_KEY) {
        let message = format!("the metadata key {WRITE_KEY:?} is reserved for the system");
        let source = Box::new(RpcError::new(Kind::Invalid, ErrorCode::Metadata, message));
        return Err(Error::Call { call: "upload", source });
    }
    let mut purpose = options.purpose.as_deref().cloned();
    if let Some(purpose) = purpose.take_if(|_| !router.has_seen_new_level()) {
        metadata.insert(WRITE_KEY.to_owned(), BASE64_STANDARD.encode(Write::from(purpose).encode_to_vec()));
    }
    Ok(PurposeFields { metadata, purpose: purpose.map(Into::into) })
}
