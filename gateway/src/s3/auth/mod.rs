//! Reads and verifies the signatures of requests.
//!
//! Invariant (P9): the gateway never sees a secret access key. The supernodes verify the first signature of each scope,
//! and return a token and the scope's signing key. They check the token again in every later call.
//!
//! A scope covers one access key for one day. Signature Version 2 has no signing key, so each Version 2 request needs a
//! call to the supernodes.

mod chain;
mod logins;
pub(super) mod mismatch;
mod signed;
mod v2;
mod v4;

use axum::http::header;
use axum::http::request::Parts;
use common::time::WallTime;

pub(super) use chain::ChunkSeed;
pub(super) use logins::Logins;
pub(super) use signed::{Signature, SignedRequest};

use super::address::Address;
use super::error::{Error, Result};

impl SignedRequest {
    pub(super) fn parse(request: &Parts, address: &Address, now: WallTime) -> Result<Self> {
        let now = (now.as_millis() / 1000).cast_signed();
        let authorization = request.headers.get(header::AUTHORIZATION).map(|it| it.to_str().unwrap_or_default());
        match (authorization, address.parameter("X-Amz-Signature"), address.parameter("Signature")) {
            (None, None, None) => Err(Error::denied("the request has credentials, but no signature")),
            (None, Some(_), None) => v4::parse_presigned(request, address, now),
            (None, None, Some(_)) => v2::parse_presigned(request, address, now),
            (Some(text), None, None) => match text.split_once(' ') {
                Some((chain::ALGORITHM, fields)) => v4::parse_header(request, address, fields, now),
                Some(("AWS", fields)) => v2::parse_header(request, address, fields, now),
                _ => Err(Error::argument("unsupported authorization type; use AWS4-HMAC-SHA256")),
            },
            _ => Err(Error::argument("the request has more than one signature")),
        }
    }
}

impl Signature {
    /// The signature of a form, which signs only its policy.
    pub(super) fn from_form<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Result<Self> {
        let Some(policy) = field("policy") else { return Err(Error::denied("anonymous access is not allowed")) };
        let require = |name| field(name).ok_or_else(|| Error::argument(format!("the form has no field {name}")));
        let strings_to_sign = vec![policy.as_bytes().to_vec()];
        match field("x-amz-algorithm") {
            Some(chain::ALGORITHM) => {
                v4::signature(require("x-amz-credential")?, require("x-amz-signature")?, strings_to_sign)
            }
            Some(_) => Err(Error::argument("unsupported x-amz-algorithm")),
            None => Ok(v2::signature(require("awsaccesskeyid")?, require("signature")?, strings_to_sign)),
        }
    }
}
