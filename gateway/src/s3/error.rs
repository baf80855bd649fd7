//! S3 errors, and their derivation from the errors of DBFS.

use axum::http::StatusCode;
use proto::error::ErrorCode;
use s3s::{S3Error, S3ErrorCode as Code};

use crate::problem::Problem;

pub(super) type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug)]
pub(super) struct Error {
    pub(super) code: Code,
    pub(super) message: String,
    /// Replaces the usual status of the code.
    status: Option<StatusCode>,
    /// The version id of the delete marker that caused the error.
    pub(super) delete_marker: Option<String>,
}

impl Error {
    pub(super) fn new(code: Code, message: impl ToString) -> Self {
        Self { code, message: message.to_string(), status: None, delete_marker: None }
    }

    /// An error whose code `s3s` does not know.
    pub(super) fn custom(status: StatusCode, code: &'static str, message: impl ToString) -> Self {
        Self { status: Some(status), ..Self::new(Code::Custom(code.into()), message) }
    }

    pub(super) fn argument(message: impl ToString) -> Self {
        Self::new(Code::InvalidArgument, message)
    }

    pub(super) fn request(message: impl ToString) -> Self {
        Self::new(Code::InvalidRequest, message)
    }

    pub(super) fn denied(message: impl ToString) -> Self {
        Self::new(Code::AccessDenied, message)
    }

    pub(super) fn xml(message: impl ToString) -> Self {
        Self::new(Code::MalformedXML, message)
    }

    pub(super) fn unsupported(feature: impl std::fmt::Display) -> Self {
        Self::new(Code::NotImplemented, format!("DBFS does not support {feature}"))
    }

    pub(super) fn precondition() -> Self {
        Self::new(Code::PreconditionFailed, "at least one of the preconditions does not hold")
    }

    pub(super) fn internal(cause: impl ToString) -> Self {
        Self::new(Code::InternalError, cause)
    }

    /// Changes the code `from` into `to`.
    pub(super) fn recode(self, from: Code, to: Code) -> Self {
        if self.code == from { Self { code: to, ..self } } else { self }
    }

    pub(super) fn into_s3s(self, request_id: String) -> S3Error {
        // Messages quote keys, and XML cannot carry control characters.
        let mut error = S3Error::with_message(self.code, self.message.replace(char::is_control, "?"));
        error.set_request_id(request_id);
        self.status.into_iter().for_each(|status| error.set_status_code(status));
        error
    }
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        Problem::from(error).into()
    }
}

impl From<Problem> for Error {
    fn from(Problem { status, code, detail, .. }: Problem) -> Self {
        let code = match (code, status) {
            (ErrorCode::Signature, _) => Code::SignatureDoesNotMatch,
            (ErrorCode::BucketNotFound, _) => Code::NoSuchBucket,
            (ErrorCode::MultipartNotFound, _) => Code::NoSuchUpload,
            (ErrorCode::NotFound | ErrorCode::Absent, _) => Code::NoSuchKey,
            (ErrorCode::BucketExists, _) => Code::BucketAlreadyExists,
            (ErrorCode::BucketName, _) => Code::InvalidBucketName,
            (ErrorCode::BucketState | ErrorCode::KvBucket, _) => Code::InvalidBucketState,
            (ErrorCode::NotEmpty, _) => Code::BucketNotEmpty,
            (ErrorCode::AccessLimit, _) => Code::TooManyBuckets,
            (ErrorCode::Exists | ErrorCode::Version, _) => Code::PreconditionFailed,
            (ErrorCode::Locked | ErrorCode::ExtensionNotAllowed, _) => Code::AccessDenied,
            (ErrorCode::Part, _) => Code::InvalidPart,
            (ErrorCode::PartTooSmall, _) => Code::EntityTooSmall,
            (ErrorCode::Path, _) => Code::KeyTooLongError,
            (ErrorCode::Metadata, _) => Code::MetadataTooLarge,
            (ErrorCode::BodyIncomplete, _) => Code::IncompleteBody,
            (ErrorCode::RequestTimeout, _) => Code::RequestTimeout,
            (ErrorCode::Quota | ErrorCode::TooManyEntries, _) => {
                return Self::custom(StatusCode::FORBIDDEN, "QuotaExceeded", detail);
            }
            (_, StatusCode::INSUFFICIENT_STORAGE) => return Self::custom(status, "InsufficientStorage", detail),
            (_, StatusCode::UNAUTHORIZED) => Code::InvalidAccessKeyId,
            (_, StatusCode::FORBIDDEN) => Code::AccessDenied,
            (_, StatusCode::PAYLOAD_TOO_LARGE) => Code::EntityTooLarge,
            (_, StatusCode::BAD_REQUEST) => Code::InvalidRequest,
            (ErrorCode::Busy | ErrorCode::RequestsBusy | ErrorCode::ConnectionsBusy, _)
            | (ErrorCode::ReadsBusy | ErrorCode::WritesBusy | ErrorCode::DiskBusy, _)
            | (_, StatusCode::TOO_MANY_REQUESTS) => Code::SlowDown,
            (_, StatusCode::SERVICE_UNAVAILABLE | StatusCode::GONE) => Code::ServiceUnavailable,
            _ => Code::InternalError,
        };
        Self::new(code, detail)
    }
}
