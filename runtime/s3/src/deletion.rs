//! Deletes objects. In a versioned bucket, a plain deletion only hides an object behind a delete marker, so its
//! versions are then deleted by id.
//!
//! Invariant (P6): a hidden object never reappears, because its markers are deleted last. Only the caller decides which
//! hidden objects to delete: if someone else has hidden an object, its version may be the last copy of the data.

use bytes::Bytes;
use futures::TryStreamExt;
use hyper::Method;
use serde::Deserialize;

use crate::Error;
use crate::bucket::Bucket;
use crate::failure::{Cause, Failure};
use crate::listing::{Version, parse, relative_name};

/// Why a bucket keeps the data of a deleted object. This is a warning, because the tier still works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retained {
    /// The credentials cannot list or delete versions.
    Versioned,
    Locked,
}

impl std::fmt::Display for Retained {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Versioned => {
                "the S3 bucket is versioned, and keeps deleted and replaced objects, including unencrypted ones; allow \
                 s3:ListBucketVersions and s3:DeleteObjectVersion, or expire old versions with a lifecycle rule"
            }
            Self::Locked => {
                "Object Lock keeps deleted and replaced objects in the S3 bucket, including unencrypted ones; they are \
                 deleted after their retention period if the tier still exists"
            }
        })
    }
}

/// One page of the objects that delete markers hide.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct HiddenObjects {
    pub names: Vec<String>,
    /// The `after` of the next page.
    pub next: Option<String>,
    /// Present if the bucket is versioned, but its versions cannot be listed.
    pub retained: Option<Retained>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Versioning {
    /// Empty if versioning was never enabled.
    status: String,
}

impl Bucket {
    /// Checks that an object can be written, read and deleted. `unique` goes into the object's name, so that concurrent
    /// checks do not collide.
    pub async fn check_writable(&self, unique: u64) -> Result<Option<Retained>, Error> {
        let name = format!("probe/{unique:016x}");
        self.put(&name, vec![Bytes::from(name.clone())]).await?;
        let mut content = Vec::new();
        let read = async { self.get(&name, None).await?.read(&mut content, name.len()).await }.await;
        let retained = self.delete(&name).await?;
        read?;
        if content == name.as_bytes() { Ok(retained) } else { Err(Error::Damaged(name)) }
    }

    /// Deletes the object `name` with all its versions. A missing object is not an error.
    pub async fn delete(&self, name: &str) -> Result<Option<Retained>, Error> {
        match self.request(Method::DELETE, Some(name), &[]).await {
            Ok(reply) if reply.headers().get("x-amz-delete-marker").is_some_and(|it| it == "true") => {
                self.delete_versions(name).await
            }
            Ok(_) | Err(Failure { cause: Cause::NotFound, .. }) => Ok(None),
            Err(Failure { cause: Cause::Locked, .. }) => Ok(Some(Retained::Locked)),
            Err(failure) => Err(failure.into_error("delete", name)),
        }
    }

    /// Deletes the versions and the markers of the hidden object `name`.
    pub async fn delete_versions(&self, name: &str) -> Result<Option<Retained>, Error> {
        match self.try_delete_versions(name).await {
            Ok(()) => Ok(None),
            Err(Failure { cause: Cause::Locked, .. }) => Ok(Some(Retained::Locked)),
            Err(failure) if is_refusal(&failure) => Ok(Some(Retained::Versioned)),
            Err(failure) => Err(failure.into_error("delete the versions of", name)),
        }
    }

    async fn try_delete_versions(&self, name: &str) -> Result<(), Failure> {
        let key = self.path(name).to_string();
        let page = self.list_versions(&key, "").await?;
        for version in page.versions.iter().filter(|version| version.key == key) {
            self.delete_version(name, version).await?;
        }
        // If versions remain on later pages, keep the markers so that the object is listed as hidden again.
        for marker in page.markers.iter().filter(|marker| marker.key == key && !page.is_truncated) {
            match self.delete_version(name, marker).await {
                // A marker holds no data.
                Err(failure) if is_refusal(&failure) => break,
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// Deletes the versions that later writes of the object `name` have replaced. Stops at the first refusal.
    pub(crate) async fn delete_replaced_versions(&self, name: &str) -> Result<(), Failure> {
        let key = self.path(name).to_string();
        let page = self.list_versions(&key, "").await?;
        for version in page.versions.iter().rev().filter(|version| version.key == key && !version.is_latest) {
            self.delete_version(name, version).await?;
        }
        Ok(())
    }

    async fn delete_version(&self, name: &str, version: &Version) -> Result<(), Failure> {
        match self.request(Method::DELETE, Some(name), &[("versionId", &version.version_id)]).await {
            Ok(_) | Err(Failure { cause: Cause::NotFound, .. }) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    /// Lists hidden objects below `directory`. `after` is empty for the first page. The names are relative to
    /// `directory`.
    pub async fn list_hidden(&self, directory: &str, after: &str) -> Result<HiddenObjects, Error> {
        let prefix = format!("{}/", self.path(directory));
        match self.list_versions(&prefix, after).await {
            Ok(page) => {
                let latest = page.markers.iter().filter(|marker| marker.is_latest);
                let names = latest.filter_map(|marker| relative_name(&marker.key, &prefix)).collect();
                let next =
                    Some(page.next_key_marker).filter(|next| page.is_truncated && !["", after].contains(&&**next));
                Ok(HiddenObjects { names, next, retained: None })
            }
            Err(Failure { cause: Cause::Unsupported, .. }) => Ok(HiddenObjects::default()),
            Err(failure) if is_refusal(&failure) => {
                let retained = self.detect_versioning(directory).await?.then_some(Retained::Versioned);
                Ok(HiddenObjects { retained, ..HiddenObjects::default() })
            }
            Err(failure) => Err(failure.into_error("list", "the versions")),
        }
    }

    /// Whether a reply to this client has shown that the bucket is versioned.
    pub fn has_seen_versions(&self) -> bool {
        self.transport.has_seen_versions()
    }

    async fn detect_versioning(&self, directory: &str) -> Result<bool, Error> {
        let setting = self.request(Method::GET, None, &[("versioning", "")]).await;
        if let Ok(Versioning { status }) = setting.and_then(|reply| parse(reply.body())) {
            return Ok(!status.is_empty());
        }
        // The version id of an object needs no permission of its own.
        if let Some((name, _)) = self.list(directory, "").try_next().await? {
            let _ = self.request(Method::HEAD, Some(&format!("{directory}/{name}")), &[]).await;
        }
        Ok(self.has_seen_versions())
    }
}

/// Whether the server refuses this kind of request, although it accepts the credentials.
const fn is_refusal(failure: &Failure) -> bool {
    matches!(failure.cause, Cause::Denied | Cause::Locked | Cause::Unsupported | Cause::NotFound | Cause::Other)
}
