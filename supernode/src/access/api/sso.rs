//! Answers the calls of single sign-on for an installation without an identity provider.

use common::error::Kind;
use proto::access::v1 as wire;
use proto::error::{ErrorCode, RpcError};

use crate::api::serve::Call;

pub(crate) async fn describe(_: Call, _: wire::DescribeSsoRequest) -> Result<wire::DescribeSsoReply, RpcError> {
    Ok(wire::DescribeSsoReply { provider: None })
}

pub(crate) async fn begin(_: Call, _: wire::BeginSsoRequest) -> Result<wire::BeginSsoReply, RpcError> {
    Err(no_provider())
}

pub(crate) async fn finish(_: Call, _: wire::FinishSsoRequest) -> Result<wire::FinishSsoReply, RpcError> {
    Err(no_provider())
}

fn no_provider() -> RpcError {
    RpcError::new(Kind::Denied, ErrorCode::Sso, "this installation has no identity provider")
}
