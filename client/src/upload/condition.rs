//! The precondition of an upload.

use common::ids::VersionId;

/// The precondition of publication, which the names group checks when it publishes the version.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub enum Condition {
    /// No condition: creates the file or replaces it.
    #[default]
    Any,
    /// The path has no file.
    Absent,
    /// The path has a file.
    Present,
    /// The path's current version is this one.
    Version(VersionId),
}
