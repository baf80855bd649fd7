//! The storage classes of S3 providers.

/// Whether the objects of a storage class can be read without a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageClass {
    Online,
    /// Unreadable, except for a limited time after a restore.
    Archived,
    /// The provider archives single objects that nobody reads.
    Automatic,
    /// A class that is online at some providers and archived at others.
    Ambiguous,
}

impl StorageClass {
    pub(crate) fn parse(name: &str) -> Self {
        match name.trim().to_ascii_uppercase().as_str() {
            "GLACIER" | "DEEP_ARCHIVE" => Self::Archived,
            "INTELLIGENT_TIERING" => Self::Automatic,
            name if name.ends_with("ARCHIVE") => Self::Ambiguous,
            _ => Self::Online,
        }
    }
}
