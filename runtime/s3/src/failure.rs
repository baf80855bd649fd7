//! Classifies a failed request, and chooses its hint.

use std::error::Error as StdError;

use http_client::{causes, printable, root_cause};
use hyper::{HeaderMap, StatusCode, header};
use rustls::CertificateError;
use serde::Deserialize;
use url::Url;

use crate::Error;

/// Providers have no common error code for a locked object. Their codes or messages contain one of these.
const LOCK_WORDS: [&str; 7] =
    ["object lock", "objectlock", "bucket lock", "retention", "worm", "legal hold", "immutab"];

pub(crate) const CHECK_CREDENTIALS: &str = "check the credentials, their permissions and --region";
const CHECK_BUCKET: &str = "check --endpoint and --bucket, and whether the provider needs --virtual-host";
pub(crate) const CHECK_REDIRECT: &str = "redirects are not followed: set --endpoint and --region to those of the \
    bucket, and check whether the provider needs --virtual-host";
pub(crate) const PASS_CA_FILE: &str =
    "pass the S3 server's CA certificate, or its self-signed certificate, with --s3-ca-file";
pub(crate) const ADD_VIRTUAL_HOST: &str = "add --virtual-host";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The same request may succeed in a moment.
    Transient,
    NotFound,
    /// The credentials lack a permission.
    Denied,
    /// Object Lock or a similar retention rule protects the object.
    Locked,
    /// The server does not implement the request.
    Unsupported,
    Archived,
    /// A setting is wrong. Holds the hint.
    Setting(&'static str),
    Other,
}

#[derive(Clone, Debug, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct Failure {
    pub(crate) cause: Cause,
    pub(crate) reason: String,
    pub(crate) reply: Refusal,
}

/// The server's reply to a failed request. All fields are empty if there was none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusal {
    pub(crate) status: u16,
    pub(crate) code: String,
    /// The bucket's region, if the server names it.
    pub(crate) region: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ErrorReply {
    code: String,
    message: String,
    endpoint: String,
    region: String,
}

impl Failure {
    pub(crate) fn new(cause: Cause, reason: &str) -> Self {
        Self { cause, reason: printable(reason), reply: Refusal::default() }
    }

    /// Classifies an error of a library. If the error wraps a `Failure`, returns that.
    pub(crate) fn of(error: &(dyn StdError + 'static)) -> Self {
        if let Some(failure) = causes(error).find_map(|cause| cause.downcast_ref::<Self>()) {
            return failure.clone();
        }
        causes(error)
            .find_map(|cause| cause.downcast_ref::<rustls::Error>())
            .map_or_else(|| Self::new(Cause::Transient, &root_cause(error)), Self::of_tls)
    }

    fn of_tls(error: &rustls::Error) -> Self {
        use CertificateError::{
            Expired, ExpiredContext, NotValidForName, NotValidForNameContext, NotValidYet, NotValidYetContext,
        };
        let hint = match error {
            rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
                "the subjectAltName of the S3 server's certificate must list the host of the URL"
            }
            rustls::Error::InvalidCertificate(
                Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. },
            ) => "renew the S3 server's certificate, or correct the clock",
            rustls::Error::InvalidCertificate(_) => PASS_CA_FILE,
            _ => "check that the endpoint's port serves HTTPS with TLS 1.2 or later",
        };
        Self::new(Cause::Setting(hint), &format!("TLS failed: {error}"))
    }

    /// Classifies a reply whose status is not a success.
    pub(crate) fn of_reply(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Self {
        let ErrorReply { code, message, endpoint, region } = quick_xml::de::from_reader(body).unwrap_or_default();
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let region = header("x-amz-bucket-region").map_or(region, str::to_owned);
        let reply = Refusal { status: status.as_u16(), code: code.clone(), region };
        if status.is_redirection() {
            let target = header(header::LOCATION.as_str()).or(Some(endpoint.as_str()).filter(|it| !it.is_empty()));
            let region = header("x-amz-bucket-region").map(|region| format!(" in region {region}")).unwrap_or_default();
            let target = target.and_then(server_of).unwrap_or_else(|| "another endpoint".to_owned());
            let reason = format!("the server redirects to {target}{region}");
            return Self { reply, ..Self::new(Cause::Setting(CHECK_REDIRECT), &reason) };
        }
        let detail = if code.is_empty() { String::from_utf8_lossy(body) } else { format!("{code}: {message}").into() };
        let (words, is_refusal) = (detail.to_ascii_lowercase(), status.is_client_error());
        let cause = match (status.as_u16(), code.as_str()) {
            (_, "InvalidObjectState") => Cause::Archived,
            (405 | 501, _) | (_, "NotImplemented") => Cause::Unsupported,
            (408 | 429 | 500.., _) | (_, "RequestTimeout") => Cause::Transient,
            (404, _) => Cause::NotFound,
            (_, "RequestTimeTooSkewed") => Cause::Setting("correct the clock of this server or of the S3 server"),
            (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "AuthorizationHeaderMalformed") => {
                Cause::Setting(CHECK_CREDENTIALS)
            }
            (_, "SecondLevelDomainForbidden" | "PathStyleDomainForbidden") => Cause::Setting(ADD_VIRTUAL_HOST),
            _ if is_refusal && LOCK_WORDS.iter().any(|word| words.contains(word)) => Cause::Locked,
            (401 | 403, _) => Cause::Denied,
            _ => Cause::Other,
        };
        Self { reply, ..Self::new(cause, format!("{status}: {detail}").trim_end_matches([':', ' ', '\n'])) }
    }

    /// `verb` and `name` describe the request.
    pub(crate) fn into_error(self, verb: &str, name: &str) -> Error {
        let reason = format!("cannot {verb} {name}: {}", self.reason);
        let hint = match self.cause {
            Cause::Archived => return Error::Archived(name.to_owned()),
            Cause::Transient => return Error::Unavailable(reason),
            Cause::Setting(hint) => hint,
            Cause::Denied => CHECK_CREDENTIALS,
            Cause::Locked => "check the Object Lock settings of the S3 bucket",
            Cause::NotFound | Cause::Unsupported | Cause::Other => CHECK_BUCKET,
        };
        Error::Misconfigured { reason, hint }
    }
}

/// The scheme, host and port of a URL or endpoint. Any other part may contain a password, a token or a signature.
fn server_of(target: &str) -> Option<String> {
    if target.contains("://") {
        return Some(Url::parse(target).ok()?.origin().ascii_serialization());
    }
    let is_host = target.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.:".contains(&byte));
    is_host.then(|| target.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_server_of_a_redirect_is_named() {
        for (target, expected) in [
            ("https://ann:secret@s3.example:9000/secret?secret#secret", Some("https://s3.example:9000")),
            ("b.s3.example", Some("b.s3.example")),
            ("/login/secret", None),
            ("login/secret", None),
        ] {
            assert_eq!(server_of(target).as_deref(), expected, "{target}");
        }
    }
}
