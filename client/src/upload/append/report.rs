//! The results of an append.

use common::ids::VersionId;
use common::path::RemotePath;
use common::units::ByteCount;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::json;

/// A completed append.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Appended {
    /// The requested path.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub path: RemotePath,
    /// The version that ends with the input's last byte. A later append may supersede it.
    #[schema(value_type = u64)]
    pub version: VersionId,
    /// The length of that version.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// The length of the input.
    #[serde(rename = "appended_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub appended: ByteCount,
}

/// An append that stopped before the end of its input.
#[derive(Debug, thiserror::Error)]
#[error("{}", describe(.appended.get(), .in_doubt.get()))]
#[non_exhaustive]
pub struct AppendError {
    /// This many bytes from the start of the input are in the file.
    pub appended: ByteCount,
    /// The commit of this many further bytes was not answered. The file gets all of them or none.
    pub in_doubt: ByteCount,
    /// The cause.
    pub source: Error,
}

fn describe(appended: u64, in_doubt: u64) -> String {
    match (appended, in_doubt) {
        (0, 0) => "nothing was appended".to_owned(),
        (0, _) => format!("the first {in_doubt} bytes may have been appended"),
        (_, 0) => format!("the first {appended} bytes were appended"),
        _ => format!("the first {appended} bytes were appended, and the next {in_doubt} may have been"),
    }
}
