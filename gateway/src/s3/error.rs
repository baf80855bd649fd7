//! S3 errors, and their derivation from the errors of DBFS.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::error::ErrorCode;

use super::xml::write::Writer;
use crate::problem::Problem;

pub(super) type Result<T> = std::result::Result<T, Error>;

macro_rules! codes {
    ($($status:ident: $($name:ident),+;)+) => {
        /// The name of a variant is the code that clients see.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Code {
            $($($name,)+)+
        }

        impl Code {
            pub(super) const fn name(self) -> &'static str {
                match self {
                    $($(Self::$name => stringify!($name),)+)+
                }
            }

            const fn status(self) -> StatusCode {
                match self {
                    $($(Self::$name)|+ => StatusCode::$status,)+
                }
            }
        }
    };
}

codes! {
    BAD_REQUEST: AuthorizationHeaderMalformed, AuthorizationQueryParametersError, BadDigest, EntityTooLarge,
        EntityTooSmall, IncompleteBody, InvalidArgument, InvalidBucketName, InvalidDigest, InvalidPart,
        InvalidPartOrder, InvalidPolicyDocument, InvalidRequest, InvalidRetentionPeriod, InvalidTag, InvalidToken,
        InvalidURI, KeyTooLongError, MalformedPOSTRequest, MalformedPolicy, MalformedXML, MaxMessageLengthExceeded,
        MaxPostPreDataLengthExceededError, MetadataTooLarge, MissingRequestBodyError, RequestTimeout,
        ServerSideEncryptionConfigurationNotFoundError, TooManyBuckets, XAmzContentSHA256Mismatch;
    FORBIDDEN: AccessDenied, InvalidAccessKeyId, InvalidObjectState, QuotaExceeded, RequestTimeTooSkewed, SignatureDoesNotMatch;
    NOT_FOUND: NoSuchBucket, NoSuchBucketPolicy, NoSuchCORSConfiguration, NoSuchKey, NoSuchLifecycleConfiguration,
        NoSuchObjectLockConfiguration, NoSuchPublicAccessBlockConfiguration, NoSuchTagSet, NoSuchUpload, NoSuchVersion,
        ObjectLockConfigurationNotFoundError, OwnershipControlsNotFoundError;
    METHOD_NOT_ALLOWED: MethodNotAllowed;
    CONFLICT: BucketAlreadyExists, BucketAlreadyOwnedByYou, BucketNotEmpty, InvalidBucketState;
    PRECONDITION_FAILED: PreconditionFailed;
    RANGE_NOT_SATISFIABLE: InvalidRange;
    INTERNAL_SERVER_ERROR: InternalError;
    NOT_IMPLEMENTED: NotImplemented;
    SERVICE_UNAVAILABLE: ServiceUnavailable, SlowDown;
    INSUFFICIENT_STORAGE: InsufficientStorage;
}

#[derive(Clone, Debug)]
pub(super) struct Error {
    pub(super) code: Code,
    pub(super) message: String,
    /// The version id of the delete marker that caused the error.
    pub(super) delete_marker: Option<String>,
    /// The header whose precondition does not hold.
    pub(super) condition: Option<&'static str>,
    /// An upload has left its failed cluster, and has stored nothing.
    pub(super) is_cluster_unreachable: bool,
}

impl Error {
    pub(super) fn new(code: Code, message: impl ToString) -> Self {
        Self { code, message: message.to_string(), delete_marker: None, condition: None, is_cluster_unreachable: false }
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

    pub(super) fn precondition(header: &'static str) -> Self {
        let error = Self::new(Code::PreconditionFailed, "at least one of the preconditions does not hold");
        Self { condition: Some(header), ..error }
    }

    pub(super) fn internal(cause: impl ToString) -> Self {
        Self::new(Code::InternalError, cause)
    }

    /// Changes the code `from` into `to`.
    pub(super) fn recode(self, from: Code, to: Code) -> Self {
        if self.code == from { Self { code: to, ..self } } else { self }
    }

    pub(super) fn into_response(self, request_id: &str) -> Response {
        let mut xml = Writer::without_namespace("Error");
        // Messages quote keys, and XML cannot carry control characters.
        let message = self.message.replace(char::is_control, "?");
        xml.text("Code", self.code.name()).text("Message", message);
        xml.optional("Condition", self.condition).text("RequestId", request_id);
        let marker =
            self.delete_marker.map(|id| [("x-amz-delete-marker", "true".to_owned()), ("x-amz-version-id", id)]);
        let status = self.code.status();
        let retry = (status == StatusCode::SERVICE_UNAVAILABLE).then_some([("retry-after", "2")]);
        (status, marker, retry, xml).into_response()
    }
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        Problem::from(error).into()
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        let Problem { status, code, detail, .. } = problem.retry_if_upload_is_lost();
        let condition = match code {
            ErrorCode::Exists => Some("If-None-Match"),
            ErrorCode::Version => Some("If-Match"),
            _ => None,
        };
        let is_cluster_unreachable = code == ErrorCode::ClusterUnreachable;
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
            (ErrorCode::Locked | ErrorCode::Leased | ErrorCode::ExtensionNotAllowed, _) => Code::AccessDenied,
            (ErrorCode::ContentLost | ErrorCode::Incomplete, _) => Code::InvalidObjectState,
            (ErrorCode::Part, _) => Code::InvalidPart,
            (ErrorCode::PartTooSmall, _) => Code::EntityTooSmall,
            (ErrorCode::Path, _) => Code::KeyTooLongError,
            (ErrorCode::Metadata, _) => Code::MetadataTooLarge,
            (ErrorCode::BodyIncomplete, _) => Code::IncompleteBody,
            (ErrorCode::RequestTimeout, _) => Code::RequestTimeout,
            (ErrorCode::Quota | ErrorCode::OverReservation | ErrorCode::TooManyEntries, _) => Code::QuotaExceeded,
            (_, StatusCode::INSUFFICIENT_STORAGE) => Code::InsufficientStorage,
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
        Self { condition, is_cluster_unreachable, ..Self::new(code, detail) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upload_that_failed_behind_the_gateway_is_retryable() {
        use ErrorCode::{Abandoned, ChunkNotStored, KeyExpired, KeyFromFuture, UploadUnknown};
        for code in [Abandoned, ChunkNotStored, KeyExpired, KeyFromFuture, UploadUnknown] {
            let source = Box::new(proto::error::RpcError::new(common::error::Kind::Invalid, code, ""));
            assert_eq!(Error::from(client::Error::Call { call: "put", source }).code, Code::ServiceUnavailable);
        }
    }

    #[test]
    fn lease_is_a_conflict_in_rest_and_a_final_error_in_s3() {
        let message = "/ann/work is leased to ann on laptop";
        let source = Box::new(proto::error::RpcError::new(common::error::Kind::Conflict, ErrorCode::Leased, message));
        let problem = Problem::from(client::Error::Call { call: "open upload", source });
        assert_eq!(problem.status, StatusCode::CONFLICT);
        let error = Error::from(problem);
        assert_eq!((error.code, error.message.as_str()), (Code::AccessDenied, message));
    }
}
