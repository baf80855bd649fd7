//! Classifies a reply of the identity provider. An OAuth error counts more than the status, in which providers differ.

use http_client::hide_secrets;
use http_client::web::WebReply;
use serde_json::Value;

use crate::core::id_token::text;

/// A reply that is not a successful JSON document.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// There is no reply, for this reason.
    Unreachable(String),
    /// An OAuth error. The description may be empty.
    OAuth { status: u16, code: String, description: String },
    /// Any other reply, such as the error page of a proxy. The description may be empty.
    Unexpected { status: u16, description: String },
}

impl Fault {
    /// The OAuth error code; empty if there is none.
    pub(crate) fn code(&self) -> &str {
        match self {
            Self::OAuth { code, .. } => code,
            Self::Unreachable(_) | Self::Unexpected { .. } => "",
        }
    }

    /// Whether the same request may succeed later.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Unexpected { .. } | Self::OAuth { status: 408 | 429 | 500.., .. } => true,
            Self::OAuth { code, .. } => matches!(code.as_str(), "server_error" | "temporarily_unavailable"),
        }
    }

    pub(crate) fn is_rate_limit(&self) -> bool {
        self.code() == "slow_down"
            || matches!(self, Self::OAuth { status: 429, .. } | Self::Unexpected { status: 429, .. })
    }

    /// A provider may quote the code, token or client secret that it refuses.
    pub(super) fn without_secrets(mut self, secrets: &[&str]) -> Self {
        if let Self::OAuth { description, .. } | Self::Unexpected { description, .. } = &mut self {
            *description = hide_secrets(description, secrets);
        }
        self
    }

    /// Whether the provider may expect the client's credentials in another place.
    pub(super) fn rejects_credentials(&self) -> bool {
        matches!(self.code(), "invalid_client" | "unauthorized_client" | "invalid_request")
            || matches!(self, Self::Unexpected { status: 401, .. })
    }
}

pub(super) fn parse(reply: &WebReply) -> Result<Value, Fault> {
    let status = reply.status;
    let document: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    // A userinfo endpoint may explain its refusal only in the challenge (RFC 6750).
    let in_challenge = || reply.challenge.split_once("error_description=\"")?.1.split('"').next();
    let description = text(&document, "error_description").or_else(in_challenge).unwrap_or_default().to_owned();
    if let Some(code) = text(&document, "error") {
        return Err(Fault::OAuth { status, code: code.to_owned(), description });
    }
    if (200..300).contains(&status) && document.is_object() {
        return Ok(document);
    }
    Err(Fault::Unexpected { status, description })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fault(status: u16, body: &'static str) -> Fault {
        parse(&WebReply { status, challenge: String::new(), body: body.into() }).unwrap_err()
    }

    #[test]
    fn only_a_refusal_by_the_provider_is_permanent() {
        for (status, body, is_temporary) in [
            (502, "<html>", true),
            (200, "<html>", true),
            (404, "no backend", true),
            (503, "{}", true),
            (502, r#"{"error": "Bad Gateway"}"#, true),
            (429, r#"{"error": "too_many_requests"}"#, true),
            (400, r#"{"error": "temporarily_unavailable"}"#, true),
            (403, r#"{"error": "access_denied"}"#, false),
            (200, r#"{"error": "expired_token"}"#, false),
        ] {
            assert_eq!(fault(status, body).is_temporary(), is_temporary, "{status} {body}");
            assert_eq!(fault(status, body).is_rate_limit(), status == 429, "{status} {body}");
        }
    }

    #[test]
    fn description_loses_the_secrets_of_the_request() {
        let quoting = fault(401, r#"{"error": "invalid_token", "error_description": "Invalid token: 2YotnFZFEjr1"}"#);
        let hidden = fault(401, r#"{"error": "invalid_token", "error_description": "Invalid token: (hidden)"}"#);
        assert_eq!(quoting.without_secrets(&["2YotnFZFEjr1"]), hidden);
    }

    #[test]
    fn oauth_error_overrides_the_status() {
        assert!(fault(403, r#"{"error": "slow_down"}"#).is_rate_limit());
        assert!(!fault(401, r#"{"error": "authorization_pending"}"#).rejects_credentials());
        assert!(fault(401, "").rejects_credentials());
    }
}

#[cfg(test)]
mod fuzz {
    use dbfs_tests::fuzz::{Target, run};

    use super::*;

    #[test]
    fn provider_replies_are_classified() {
        let read = |bytes: &[u8]| {
            let challenge = String::from_utf8_lossy(bytes).into_owned();
            let reply = parse(&WebReply { status: 200, challenge, body: bytes.to_vec().into() });
            reply.inspect(|document| assert!(document.is_object())).is_ok()
        };
        let target = Target::parser("provider reply", [r#"{"sub": "a"}"#.to_owned()], read);
        run(&[target.with(br#"{"error": "a"}"#).with(br#"Bearer error_description="a""#)]);
    }
}
