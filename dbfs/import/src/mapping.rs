//! Maps the keys of the source to keys in DBFS.

use std::fmt;

use bytes::Bytes;
use cli::Remote;
use cli::output::failure::Failure;
use client::snapshots::check_writable;
use common::path::RemotePath;
use proto::objects::key_of_path;
use proto::objects::v1::ListObjectsRequest;

const FINGERPRINT_BYTES: usize = 12;

/// Each prefix is empty or ends with a slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mapping {
    pub(super) source_bucket: String,
    pub(super) source_prefix: String,
    pub(super) bucket: String,
    pub(super) prefix: String,
    /// The directory that `bucket` and `prefix` name.
    pub(super) path: RemotePath,
}

impl Mapping {
    pub(super) fn parse(source: &str, destination: &Remote) -> Result<Self, Failure> {
        let invalid = || {
            Failure::usage(format!("{source:?} is not an S3 source"))
                .hint("write s3://BUCKET or s3://BUCKET/PREFIX, and name the server with --endpoint-url")
        };
        let (scheme, rest) = source.split_once("://").ok_or_else(invalid)?;
        let (source_bucket, source_prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if !scheme.eq_ignore_ascii_case("s3") || source_bucket.is_empty() {
            return Err(invalid());
        }
        let name = source_prefix.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        let path = match name {
            "" if destination.path.is_root() => destination.path.join(source_bucket)?,
            name if destination.directory && !name.is_empty() => destination.path.join(name)?,
            _ => destination.path.clone(),
        };
        check_writable(&path)?;
        Ok(Self {
            source_bucket: source_bucket.to_owned(),
            source_prefix: as_directory(source_prefix),
            bucket: path.bucket().ok_or_else(invalid)?.to_owned(),
            prefix: as_directory(&key_of_path(&path)),
            path,
        })
    }

    pub(super) fn key(&self, source_key: &str) -> String {
        format!("{}{}", self.prefix, source_key.strip_prefix(&self.source_prefix).unwrap_or(source_key))
    }

    /// The prefix in DBFS of the imported keys that start with `prefix` at the source. `None` if there can be none.
    pub(super) fn map_prefix(&self, prefix: &str) -> Option<String> {
        let rest = prefix.strip_prefix(&self.source_prefix).or(self.source_prefix.starts_with(prefix).then_some(""))?;
        Some(format!("{}{rest}", self.prefix))
    }

    /// The request for the first `limit` versions in DBFS whose keys start with `prefix`.
    pub(super) fn list_request(&self, prefix: &str, limit: u32) -> ListObjectsRequest {
        let bucket = self.bucket.clone();
        ListObjectsRequest { bucket, prefix: prefix.to_owned(), limit, versions: true, ..Default::default() }
    }

    pub(super) fn source_key(&self, key: &str) -> String {
        format!("{}{}", self.source_prefix, key.strip_prefix(&self.prefix).unwrap_or(key))
    }
}

impl fmt::Display for Mapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{} to /{}/{}", self.source_bucket, self.source_prefix, self.bucket, self.prefix)
    }
}

/// Identifies a key of the source. Without the key, two prefixes that are imported into one directory would remove
/// each other's versions. Fingerprints are stored, so their derivation must not change.
pub(super) fn fingerprint(bucket_url: &str, source_key: &str) -> Bytes {
    let digest = blake3::hash(format!("{bucket_url}\n{source_key}").as_bytes());
    digest.as_bytes().iter().copied().take(FINGERPRINT_BYTES).collect()
}

fn as_directory(prefix: &str) -> String {
    if prefix.is_empty() || prefix.ends_with('/') { prefix.to_owned() } else { format!("{prefix}/") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_slash_of_the_destination_means_into() {
        for (source, destination, expected) in [
            ("s3://a", "/b", "s3://a/ to /b/"),
            ("S3://a/", "/b/", "s3://a/ to /b/"),
            ("s3://a", "/", "s3://a/ to /a/"),
            ("s3://a/x/y", "/b/z", "s3://a/x/y/ to /b/z/"),
            ("s3://a/x/y", "/b/z/", "s3://a/x/y/ to /b/z/y/"),
            ("s3://a/x/y/", "/b/z/", "s3://a/x/y/ to /b/z/y/"),
        ] {
            assert_eq!(Mapping::parse(source, &destination.parse().unwrap()).unwrap().to_string(), expected);
        }
    }

    #[test]
    fn other_sources_are_refused() {
        for source in ["", "a", "/a", "s3://", "s3:///a", "http://host/a", "s3://a/.."] {
            assert!(Mapping::parse(source, &"/b/".parse().unwrap()).is_err(), "{source}");
        }
    }
}
