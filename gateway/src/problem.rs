//! Errors as RFC 9457 problem documents.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common::error::{Kind, chain};
use proto::error::ErrorCode;
use serde::Serialize;
use utoipa::ToSchema;

pub(crate) const MEDIA_TYPE: &str = "application/problem+json";

#[derive(Clone, Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) code: ErrorCode,
    pub(crate) detail: String,
    pub(crate) hint: String,
}

/// An error, as defined by RFC 9457.
#[derive(Serialize, ToSchema)]
#[schema(as = Problem)]
pub(crate) struct Document {
    r#type: &'static str,
    title: &'static str,
    status: u16,
    detail: String,
    /// A stable code, which `dbfs explain` describes.
    code: String,
    /// The id under which the servers logged the request.
    request_id: String,
    /// Advice for the user; may be empty.
    hint: String,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, code: ErrorCode, detail: impl ToString) -> Self {
        Self { status, code, detail: detail.to_string(), hint: String::new() }
    }

    pub(crate) fn invalid(detail: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, ErrorCode::Invalid, detail)
    }

    pub(crate) fn not_found(detail: impl ToString) -> Self {
        Self::new(StatusCode::NOT_FOUND, ErrorCode::NotFound, detail)
    }

    pub(crate) fn too_large(detail: impl ToString) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::RequestTooLarge, detail)
    }

    pub(crate) fn busy(detail: &str) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Busy, detail)
    }

    pub(crate) fn internal(detail: impl ToString) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, ErrorCode::Internal, detail)
    }

    pub(crate) fn hint(self, hint: &str) -> Self {
        Self { hint: hint.to_owned(), ..self }
    }

    /// For an upload that lasts for one request: if the servers have given it up, the sender can repeat the request.
    pub(crate) fn retry_if_upload_is_lost(self) -> Self {
        use ErrorCode::{Abandoned, UploadAborted, UploadForgotten, UploadUnknown};
        match self.code {
            Abandoned | UploadAborted | UploadForgotten | UploadUnknown => {
                Self { status: StatusCode::SERVICE_UNAVAILABLE, ..self }
            }
            _ => self,
        }
    }

    pub(crate) fn document(self, request_id: String) -> Document {
        let Self { status, code, detail, hint } = self;
        let title = status.canonical_reason().unwrap_or_default();
        Document { r#type: "about:blank", title, status: status.as_u16(), detail, code: code.into(), request_id, hint }
    }
}

/// `guard.rs` writes the body, because it knows the request id.
impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        (self.status, axum::Extension(self)).into_response()
    }
}

impl From<client::Error> for Problem {
    fn from(error: client::Error) -> Self {
        let code = error.error_code();
        let detail = match error.root_cause() {
            client::Error::Call { source, .. } if code != ErrorCode::OutcomeUnknown => source.message.clone(),
            _ => chain(&error),
        };
        Self::new(status_of(&code, error.kind()), code, detail).hint(error.hint())
    }
}

impl From<common::path::Error> for Problem {
    fn from(error: common::path::Error) -> Self {
        Self::new(StatusCode::BAD_REQUEST, ErrorCode::Path, error)
    }
}

fn status_of(code: &ErrorCode, kind: Kind) -> StatusCode {
    use ErrorCode as Code;
    match (code, kind) {
        (Code::Login | Code::Unauthenticated | Code::TokenExpired | Code::TokenRevoked, _) => StatusCode::UNAUTHORIZED,
        (Code::SharePassword, _) => StatusCode::UNAUTHORIZED,
        (Code::LoginDelayed | Code::TooManyUploads, _) => StatusCode::TOO_MANY_REQUESTS,
        (Code::FileTooLarge | Code::TooLarge | Code::TooManyChunks, _) => StatusCode::PAYLOAD_TOO_LARGE,
        (Code::ExtensionNotAllowed, _) => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        (Code::ShareEnded | Code::Abandoned | Code::UploadAborted | Code::NotResumable, _) => StatusCode::GONE,
        (Code::ContentLost | Code::CursorExpired, _) => StatusCode::GONE,
        (Code::Untrusted | Code::Protocol | Code::ProtocolVersion, _) => StatusCode::BAD_GATEWAY,
        // The gateway makes the idempotency keys and the chunks, so the HTTP request is not at fault.
        (Code::KeyExpired | Code::KeyFromFuture, _) | (Code::ChunkNotStored, Kind::Invalid) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        (Code::AccessLimit, _) | (_, Kind::Conflict) => StatusCode::CONFLICT,
        (Code::FeatureLevel, _) | (_, Kind::Retry | Kind::NotLeader | Kind::Stale | Kind::Busy) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        (_, Kind::NotFound) => StatusCode::NOT_FOUND,
        (_, Kind::Denied) => StatusCode::FORBIDDEN,
        (_, Kind::Full) => StatusCode::INSUFFICIENT_STORAGE,
        (_, Kind::Invalid) => StatusCode::BAD_REQUEST,
        (_, Kind::Corrupt | Kind::Fatal) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
