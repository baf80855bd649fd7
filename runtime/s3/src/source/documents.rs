//! Reads the tags and locks of versions, and the settings of the bucket.

use bytes::Bytes;
use proto::objects::v1::Pair;

use super::connection::Source;
use super::content::is_missing;
use super::error::Error;
use super::headers::Lock;
use super::page::{Listed, sorted_tags};
use super::xml::Element;
use crate::failure::{Cause, Failure};
use crate::transport::REPLY_TOO_LONG;

impl Source {
    /// In order of name.
    pub async fn tags(&self, version: &Listed) -> Result<Vec<Pair>, Error> {
        let document = Box::pin(self.version_document(version, "tagging")).await?;
        let tags = document.all("TagSet").flat_map(|set| set.all("Tag"));
        Ok(sorted_tags(tags.map(|tag| Pair::new(tag.text_of("Key"), tag.text_of("Value")))))
    }

    /// Unlike [`Self::head`], fails if the credentials may not read the lock.
    pub async fn lock(&self, version: &Listed) -> Result<Lock, Error> {
        let retention = Box::pin(self.version_document(version, "retention")).await?;
        let hold = Box::pin(self.version_document(version, "legal-hold")).await?;
        Lock::parse(retention.text_of("Mode"), retention.text_of("RetainUntilDate"), hold.text_of("Status"))
    }

    /// Reads a subresource such as `lifecycle`. `None` if it is not set, or if the server does not implement it.
    pub async fn bucket_document(&self, name: &str) -> Result<Option<Bytes>, Error> {
        // A server may ignore an unknown subresource, and list the bucket.
        let is_listing = |document: &[u8]| Element::parse(document).is_ok_and(|root| root.name == "ListBucketResult");
        match Box::pin(self.fetch(None, &[(name, "")])).await {
            Ok(document) => Ok(Some(document).filter(|it| !it.trim_ascii().is_empty() && !is_listing(it))),
            Err(failure) if is_unset(&failure) || failure.cause == Cause::Unsupported => Ok(None),
            Err(failure) => Err(Error::of(&format!("read the bucket's {name} configuration"), &failure)),
        }
    }

    /// Returns an empty element if the subresource is not set.
    async fn version_document(&self, version: &Listed, name: &str) -> Result<Element, Error> {
        let mut query = self.version_query(version.version_id.as_deref());
        query.push((name, ""));
        let unsupported = || Error::Unsupported(format!("the source does not implement {name}"));
        match self.fetch(Some(&version.key), &query).await {
            // A server may ignore an unknown subresource, and return the content.
            Ok(document) => match Element::parse(&document) {
                Ok(root) if root.name.to_ascii_lowercase().contains(&name.replace('-', "")) => Ok(root),
                _ if document.len() as u64 == version.size => Err(unsupported()),
                _ => Err(Error::malformed(&format!("it is not the version's {name}"))),
            },
            Err(failure) if failure.reason == REPLY_TOO_LONG => Err(unsupported()),
            Err(failure) if is_unset(&failure) && !failure.reply.code.is_empty() && !is_missing(&failure) => {
                Ok(Element::default())
            }
            Err(failure) => Err(self.version_error(&format!("read the version's {name}"), version, &failure).await),
        }
    }
}

fn is_unset(failure: &Failure) -> bool {
    match failure.reply.status {
        // Some servers report a missing lock or encryption configuration with this status.
        400 => failure.cause == Cause::Locked || failure.reply.code.ends_with("NotFoundError"),
        404 => failure.reply.code != "NoSuchBucket",
        status => status == 501,
    }
}
