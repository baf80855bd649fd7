//! A setting, or a part of one, that differs between the source and DBFS after the import.

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Omission {
    /// The name of the S3 subresource, such as `lifecycle`.
    pub(crate) setting: &'static str,
    pub(crate) reason: String,
}

impl Omission {
    pub(super) fn new(setting: &'static str, reason: impl Into<String>) -> Self {
        Self { setting, reason: reason.into() }
    }
}
