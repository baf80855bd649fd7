//! The pure decision logic for S3 objects.

pub(crate) mod expiry;
pub(crate) mod key_pager;
