//! The limits of the destination. A dry run and a real run check them with the same code.

use cli::output::failure::{Exit, Failure};
use client::Client;
use client::snapshots::check_writable;
use common::units::ByteCount;
use prost::Message;
use proto::error::ErrorCode;
use proto::metadata;
use proto::objects::v1::{Description, GetBucketSettingsRequest};
use proto::objects::{ATTRIBUTES_BYTES_MAX, KEY_BYTES_MAX, path_of_key};
use s3_client::source::Listed;

use super::mapping::Mapping;
use super::report::Counts;
use super::settings::Plan;

#[derive(Default)]
pub(super) struct Limits {
    pub(super) bucket_exists: bool,
    pub(super) has_object_lock: bool,
    /// All servers are known to encrypt their data.
    pub(super) encrypts: bool,
    pub(super) requires_encryption: bool,
    is_versioned: bool,
    free_bytes: Option<u64>,
    file_bytes_max: Option<u64>,
    extensions: Vec<String>,
}

impl Limits {
    pub(super) async fn read(client: &Client, bucket: &str, plan: &Plan) -> Result<Self, Failure> {
        let free = |quota: Option<ByteCount>, used: ByteCount| quota.map(|it| it.get().saturating_sub(used.get()));
        let planned = Self {
            is_versioned: plan.will_be_versioned(),
            has_object_lock: plan.will_have_object_lock(),
            ..Self::default()
        };
        let Some(details) = client.buckets().find(bucket).await? else {
            let owner = client.users().whoami().await?;
            return Ok(Self { free_bytes: free(owner.quota, owner.used), ..planned });
        };
        let request =
            GetBucketSettingsRequest { bucket: bucket.to_owned(), with_encryption: true, ..Default::default() };
        let reply = client.objects().bucket_settings(request).await?;
        let requires_encryption = reply.settings.is_some_and(|settings| settings.requires_encryption);
        if requires_encryption && !reply.encrypted {
            let message = format!("the bucket {bucket} requires encryption, but not all servers encrypt their data");
            return Err(Failure::new(Exit::Conflict, ErrorCode::BucketState, message));
        }
        let quotas = [free(details.quota, details.used), free(details.owner_quota, details.owner_used)];
        Ok(Self {
            bucket_exists: true,
            encrypts: reply.encrypted,
            requires_encryption,
            free_bytes: quotas.into_iter().flatten().min(),
            file_bytes_max: details.max_file_bytes,
            extensions: details.allowed_extensions,
            ..planned
        })
    }

    pub(super) fn check_version(&self, mapping: &Mapping, listed: &Listed) -> Result<(), String> {
        let key = mapping.key(&listed.key);
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return Err(format!("its key in DBFS would have {} bytes, but must have 1 to {KEY_BYTES_MAX}", key.len()));
        }
        let path = path_of_key(&mapping.bucket, &key).map_err(|error| error.to_string())?;
        check_writable(&path).map_err(|error| Failure::from(error).message)?;
        if !self.is_versioned && (listed.is_delete_marker || !listed.is_latest) {
            return Err("the DBFS bucket has no versioning".to_owned());
        }
        if let Some(max) = self.file_bytes_max.filter(|max| listed.size > *max) {
            return Err(format!("the DBFS bucket limits files to {}", ByteCount::new(max)));
        }
        if !listed.is_delete_marker && !proto::extensions::allow(&self.extensions, path.name().unwrap_or_default()) {
            return Err(format!("the DBFS bucket allows only the extensions {}", self.extensions.join(", ")));
        }
        Ok(())
    }

    /// Says which quota has no room for the versions that a dry run has counted.
    pub(super) async fn find_shortage(
        &self,
        client: &Client,
        mapping: &Mapping,
        counts: Counts,
    ) -> Result<Option<String>, Failure> {
        match client.quotas().check_room(&mapping.path, counts.current_bytes, counts.current_files).await {
            Err(error) if error.error_code() == ErrorCode::Quota => return Ok(Some(Failure::from(error).message)),
            checked => checked?,
        }
        let needed = ByteCount::new(counts.bytes);
        let free = self.free_bytes.filter(|free| counts.bytes > *free).map(ByteCount::new);
        Ok(free.map(|free| format!("the import needs {needed}, but only {free} are left")))
    }
}

pub(super) fn check_description(description: &Description) -> Result<(), String> {
    let bytes = description.metadata.iter().map(|pair| pair.name.len() + pair.value.len()).sum();
    let charged = metadata::charged_bytes(description.metadata.len(), bytes);
    if charged > metadata::BYTES_MAX {
        return Err(format!("its {charged} bytes of metadata exceed the limit of {}", metadata::BYTES_MAX));
    }
    let encoded = description.attributes.as_ref().map_or(0, Message::encoded_len);
    if encoded > ATTRIBUTES_BYTES_MAX {
        return Err(format!("its {encoded} bytes of headers and tags exceed the limit of {ATTRIBUTES_BYTES_MAX}"));
    }
    Ok(())
}
