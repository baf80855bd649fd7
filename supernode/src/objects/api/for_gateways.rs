//! The calls that a gateway makes before it has a token for a request.

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};
use proto::objects::v1 as wire;
use rusqlite::Connection;

use crate::access::api::keys::find_key;
use crate::access::core::signature;
use crate::context::call::Call;
use crate::model::access::by_key;
use crate::model::buckets::{bucket, settings};

pub(crate) async fn authenticate(
    call: Call,
    request: wire::AuthenticateRequest,
) -> Result<wire::AuthenticateReply, RpcError> {
    call.require_gateway()?;
    let refuse = |code: ErrorCode, message: &str| RpcError::new(Kind::Denied, code, message);
    let found = find_key(&call, &request.access_key_id).await?;
    let key = found.ok_or_else(|| refuse(ErrorCode::Login, "the access key is unknown, revoked or expired"))?;
    let wall_millis = call.context.clock.wall().as_millis();
    let (login, signing_key) = key
        .log_in(&call, &request.signature, |secret| signature::verify(secret.expose(), &request, wall_millis))?
        .ok_or_else(|| refuse(ErrorCode::Signature, "the signature does not match the request"))?;
    Ok(wire::AuthenticateReply { login: Some(login), signing_key: signing_key.into() })
}

pub(crate) async fn cors_rules(call: Call, request: wire::GetCorsRulesRequest) -> Result<wire::CorsRules, RpcError> {
    call.require_gateway()?;
    let query = move |tables: &Connection| match by_key::bucket_path(&request.bucket)
        .map_or(Ok(None), |path| bucket::resolve(tables, &path))?
    {
        Some(bucket) => Ok(settings::configuration(tables, bucket.id)?.rules.0.cors),
        None => Ok(Vec::new()),
    };
    Ok(wire::CorsRules { rules: call.read(query).await? })
}
