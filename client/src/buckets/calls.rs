//! Lists, creates, changes and deletes buckets.

use futures::future::BoxFuture;
use prost::Message;
use proto::buckets::v1::{self as wire, BucketConfig};

use super::details::BucketDetails;
use crate::error::Error;
use crate::handles::Buckets;

/// Whether a [`BucketConfig`] is meant for a new or an existing bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigureMode {
    /// The bucket must not exist.
    Create,
    /// The bucket must exist.
    Change,
}

impl<'a> Buckets<'a> {
    /// Lists all buckets if the caller is an admin, and otherwise those in which the caller has a right.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn list(self) -> Result<Vec<BucketDetails>, Error> {
        self.query_buckets(wire::ListBucketConfigsRequest::default()).await
    }

    /// Like [`Buckets::list`], with [`BucketDetails::room_bytes`].
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn list_with_room(self) -> Result<Vec<BucketDetails>, Error> {
        self.query_buckets(wire::ListBucketConfigsRequest { with_room: true, ..Default::default() }).await
    }

    /// Returns `None` if the bucket does not exist, or if the caller has no right in it.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn find(self, name: &str) -> Result<Option<BucketDetails>, Error> {
        let request = wire::ListBucketConfigsRequest { name: Some(name.to_owned()), ..Default::default() };
        Ok(self.query_buckets(request).await?.pop())
    }

    /// Creates or changes a bucket. Either all settings of `config` are applied, or none.
    ///
    /// The settings of the history, the trash, links, public access, snapshots and the change feed need the right
    /// `manage`. All others need an administrator, except that any user may choose the quota of their new bucket.
    ///
    /// # Errors
    /// `Denied`; `NotFound` for the bucket, the owner or the tier; `Invalid` for a bad name or value; `Conflict` if the
    /// name is taken, if the change would undo object lock, or if no cluster has enough nodes for the erasure code;
    /// `Full` if the bucket exceeds the owner's limits.
    pub async fn configure(
        self,
        name: &str,
        config: &BucketConfig,
        mode: ConfigureMode,
    ) -> Result<BucketDetails, Error> {
        self.send_config(name, config, mode, false).await?.ok_or_else(|| Error::protocol("a reply without a bucket"))
    }

    /// Checks whether [`Buckets::configure`] would succeed, and changes nothing.
    ///
    /// # Errors
    /// The same as for [`Buckets::configure`].
    pub async fn check_config(self, name: &str, config: &BucketConfig, mode: ConfigureMode) -> Result<(), Error> {
        self.send_config(name, config, mode, true).await.map(drop)
    }

    /// Admin: changes an existing bucket with [`Buckets::configure`].
    ///
    /// # Errors
    /// The same as for [`Buckets::configure`].
    pub async fn update(self, name: &str, change: BucketConfig) -> Result<BucketDetails, Error> {
        self.configure(name, &change, ConfigureMode::Change).await
    }

    /// Deletes a bucket and its grants. The caller must be its owner, an admin, or a member of the owning group who has
    /// the right `manage`.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Conflict` if the bucket has files, trash or snapshots, `Busy` while an emptied trash is
    /// still being released.
    pub async fn delete(self, name: &str) -> Result<(), Error> {
        let request = proto::access::v1::DeleteBucketRequest { name: name.to_owned() };
        self.0.change("delete bucket", request).await.map(drop)
    }

    fn query_buckets(self, first: wire::ListBucketConfigsRequest) -> BoxFuture<'a, Result<Vec<BucketDetails>, Error>> {
        Box::pin(async move {
            let (mut buckets, mut page_token) = (Vec::new(), String::new());
            loop {
                let request = wire::ListBucketConfigsRequest { page_token, ..first.clone() };
                let page = self.0.read("list buckets", request).await?;
                buckets.extend(page.buckets.into_iter().map(BucketDetails::from));
                page_token = page.next_page_token;
                if page_token.is_empty() {
                    return Ok(buckets);
                }
            }
        })
    }

    /// Returns `None` after a dry run.
    fn send_config(
        self,
        name: &str,
        config: &BucketConfig,
        mode: ConfigureMode,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<Option<BucketDetails>, Error>> {
        let request = wire::ConfigureBucketRequest {
            name: name.to_owned(),
            config_bytes: config.encoded_len() as u64,
            config: Some(config.clone()),
            create: mode == ConfigureMode::Create,
            dry_run,
        };
        Box::pin(async move { Ok(self.0.change("configure bucket", request).await?.bucket.map(BucketDetails::from)) })
    }
}
