//! The id of a dynamic volume, which is also the name of its user and of its bucket.
//!
//! An id ends with a checksum of the driver's name and of the rest of the id. No other user or bucket has such a name
//! by accident, so the name alone marks a volume, from the first step of its creation to the last step of its deletion.
//! Existing volumes depend on this format.

use std::fmt;

use client::buckets::BucketDetails;
use common::path::RemotePath;
use proto::account::{USER_NAME_BYTES_MAX, check_name};

const CHECKSUM_DIGITS: usize = 10;
const STEM_BYTES_MAX: usize = USER_NAME_BYTES_MAX - CHECKSUM_DIGITS - 1;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct VolumeId(String);

impl VolumeId {
    /// The id begins with `name` if that fits into a bucket name, and otherwise with a hash of it.
    pub(super) fn of_name(driver: &str, name: &str) -> Self {
        let stem = if name.len() <= STEM_BYTES_MAX && check_name(name).is_ok() {
            name.to_owned()
        } else {
            format!("volume-{:.32}", blake3::hash(name.as_bytes()).to_hex().as_str())
        };
        let checksum = blake3::hash(format!("{driver}/{stem}").as_bytes()).to_hex();
        Self(format!("{stem}-{:.CHECKSUM_DIGITS$}", checksum.as_str()))
    }

    /// Returns `None` unless `driver` can have issued `text`.
    pub(super) fn parse(driver: &str, text: &str) -> Option<Self> {
        let (stem, _) = text.rsplit_once('-')?;
        Some(Self::of_name(driver, stem)).filter(|id| id.0 == text)
    }

    /// Any user can create a bucket with the name of a volume, but only an administrator can create its owner.
    pub(super) fn owns(&self, details: &BucketDetails) -> bool {
        details.owner == self.0
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn path(&self) -> RemotePath {
        RemotePath::root().join(&self.0).expect("a bucket name is a valid path")
    }
}

impl fmt::Display for VolumeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_frozen_and_only_their_driver_accepts_them() {
        let id = VolumeId::of_name("csi.dbfs", "pvc-1");
        assert_eq!(id.as_str(), "pvc-1-f3d006da67");
        assert_eq!(VolumeId::parse("other.dbfs", id.as_str()), None);
        for text in ["admin", "pvc-1", "pvc-1-0123456789", "-"] {
            assert_eq!(VolumeId::parse("csi.dbfs", text), None);
        }
    }
}
