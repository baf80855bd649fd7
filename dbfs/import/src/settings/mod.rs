//! Carries the settings of the source's bucket over, and names those that stay behind.
//!
//! `wanted.rs` translates the source's documents, and `merge.rs` compares the result with the DBFS bucket. Both are
//! pure. This file reads their input and applies the changes.

mod omission;

mod lifecycle;
mod public;
mod wanted;

mod merge;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

use cli::output::failure::Failure;
use client::Client;
use client::buckets::{BucketConfig, ConfigureMode};
use futures::{StreamExt, TryStreamExt};
use proto::error::ErrorCode;
use proto::objects::PAGE_ITEMS_MAX;
use proto::objects::v1::change::Action;
use proto::objects::v1::{self as wire, VersioningState};
use s3_client::source::{self, Source};

use super::error::source_failure;
use super::mapping::{Mapping, fingerprint};
use merge::{Destination, Merge};
pub(super) use omission::Omission;
use wanted::{DOCUMENTS, Documents, Wanted};

pub(super) struct Plan {
    source: Source,
    mapping: Mapping,
    wanted: Wanted,
    merge: Merge,
    creates_bucket: bool,
    pub(super) omissions: Vec<Omission>,
}

impl Plan {
    /// Changes nothing.
    pub(super) async fn read(source: &Source, client: &Client, mapping: &Mapping) -> Result<Self, Failure> {
        let wanted = Box::pin(read_source(source, mapping)).await.map_err(source_failure)?;
        let existing = Box::pin(read_destination(client, mapping)).await?;
        let creates_bucket = existing.is_none();
        let mut destination = existing.unwrap_or_default();
        let mut merge = Merge::of(&wanted, &destination, mapping);
        if merge.affects_files && destination.has_files {
            destination.other_key = find_other_key(source, client, mapping).await?;
            merge = Merge::of(&wanted, &destination, mapping);
        }
        let omissions = [wanted.omissions.as_slice(), &merge.omissions].concat();
        Ok(Self { source: source.clone(), mapping: mapping.clone(), wanted, merge, creates_bucket, omissions })
    }

    /// Whether the source's versions may have locks.
    pub(super) const fn has_object_lock(&self) -> bool {
        self.wanted.may_have_locks
    }

    pub(super) fn is_source_versioned(&self) -> bool {
        self.wanted.versioning != VersioningState::Off
    }

    pub(super) const fn will_have_object_lock(&self) -> bool {
        self.merge.has_object_lock
    }

    pub(super) const fn will_be_versioned(&self) -> bool {
        self.merge.is_versioned
    }

    pub(super) fn changes(&self) -> Vec<String> {
        self.merge.before.iter().chain(&self.merge.after).map(|step| step.description.clone()).collect()
    }

    /// Creates the bucket, and applies the settings that the copy needs.
    pub(super) async fn prepare(&self, client: &Client) -> Result<(), Failure> {
        if self.creates_bucket {
            match self.apply(client, &Action::CreateBucket(wire::CreateBucket::default())).await {
                Err(failure) if failure.code == ErrorCode::BucketExists => {}
                outcome => outcome?,
            }
        }
        for step in &self.merge.before {
            self.apply(client, &step.action).await?;
        }
        Ok(())
    }

    /// Applies the remaining settings, and returns further omissions. It plans again, because either side may have
    /// changed during the copy.
    pub(super) async fn finish(&self, client: &Client) -> Result<Vec<Omission>, Failure> {
        let Self { merge, mut omissions, .. } = Box::pin(Self::read(&self.source, client, &self.mapping)).await?;
        omissions.retain(|omission| !self.omissions.contains(omission));
        for step in merge.before.iter().chain(&merge.after) {
            match self.apply(client, &step.action).await {
                Err(failure) if !failure.retryable => omissions.push(Omission::new(step.setting, failure.message)),
                outcome => outcome?,
            }
        }
        Ok(omissions)
    }

    async fn apply(&self, client: &Client, action: &Action) -> Result<(), Failure> {
        let bucket = self.mapping.bucket.clone();
        client.objects().change(wire::Change { bucket, action: Some(action.clone()), ..Default::default() }).await?;
        Ok(())
    }
}

async fn read_source(source: &Source, mapping: &Mapping) -> Result<Wanted, source::Error> {
    let mut documents = Documents::new();
    for name in DOCUMENTS {
        let document = match source.bucket_document(name).await {
            Err(source::Error::Denied(reason) | source::Error::Refused(reason)) => Some(Err(reason)),
            outcome => outcome?.map(Ok),
        };
        documents.extend(document.map(|document| (name, document)));
    }
    let mut wanted = Wanted::translate(&documents, mapping);
    if !matches!(documents.get("versioning"), Some(Ok(_))) {
        let first = source.list(&mapping.source_prefix).take(PAGE_ITEMS_MAX as usize);
        if first.try_collect::<Vec<_>>().await?.iter().any(|version| version.version_id.is_some()) {
            wanted.versioning = VersioningState::Enabled;
        }
    }
    if wanted.versioning != VersioningState::Off && !source.lists_versions() {
        wanted.omissions.push(Omission::new("versioning", "the source does not list its earlier versions"));
    }
    Ok(wanted)
}

/// `None` if the bucket does not exist and can be created.
async fn read_destination(client: &Client, mapping: &Mapping) -> Result<Option<Destination>, Failure> {
    let bucket = mapping.bucket.as_str();
    if client.buckets().find(bucket).await?.is_none() {
        match client.buckets().check_config(bucket, &BucketConfig::default(), ConfigureMode::Create).await {
            Ok(()) => return Ok(None),
            // A concurrent import may have just created it.
            Err(error) if client.buckets().find(bucket).await?.is_none() => return Err(error.into()),
            Err(_) => {}
        }
    }
    let request = wire::GetBucketSettingsRequest { bucket: bucket.to_owned(), with_rules: true, ..Default::default() };
    let reply = client.objects().bucket_settings(request).await?;
    let first = client.objects().list(mapping.list_request("", 1)).await?;
    Ok(Some(Destination {
        settings: reply.settings.unwrap_or_default(),
        rules: reply.rules.unwrap_or_default(),
        public: public::from_paths(&reply.public_paths),
        has_public_acl: reply.public_acl,
        has_files: first.truncated || !first.objects.is_empty(),
        other_key: None,
    }))
}

/// The first key below the destination with content that does not come from this source.
async fn find_other_key(source: &Source, client: &Client, mapping: &Mapping) -> Result<Option<String>, Failure> {
    let is_other = |object: &wire::Object| {
        let origin = object.attributes.as_ref().and_then(|attributes| attributes.origin.as_ref());
        let is_directory = object.key.ends_with('/') && object.entry.as_ref().is_none_or(|entry| entry.size == 0);
        let expected = fingerprint(source.url(), &mapping.source_key(&object.key));
        !object.delete_marker && !is_directory && origin.is_none_or(|origin| origin.source != expected)
    };
    let mut request = mapping.list_request(&mapping.prefix, PAGE_ITEMS_MAX);
    loop {
        let page = client.objects().list(request.clone()).await?;
        let other = page.objects.into_iter().find(is_other);
        if other.is_some() || !page.truncated {
            return Ok(other.map(|object| object.key));
        }
        request.after_key = page.next_key;
        request.after_version = page.next_version;
    }
}
