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
        match self.fetch(Some(&version.key), &query).await {
            Ok(document) => Element::parse(&document),
            Err(failure) if is_unset(&failure) && !failure.reply.code.is_empty() && !is_missing(&failure) => {
                Ok(Element::default())
            }
            Err(failure) => Err(self.version_error(&format!("read the version's {name}"), version, &failure).await),
        }
    }
}

fn is_unset(failure: &Failure) -> bool {
    match failure.reply.status {
        // The version or its bucket has no lock configuration.
        400 => failure.cause == Cause::Locked,
        404 => failure.reply.code != "NoSuchBucket",
        status => status == 501,
    }
}
