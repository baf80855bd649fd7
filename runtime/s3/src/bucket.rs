//! A client of one S3 bucket.
//!
//! `object_store` reads and writes objects. It has no API for versions and storage classes, so `listing.rs` and
//! `deletion.rs` build their own requests. All requests go through `transport.rs`.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::time::Clock;
use hyper::{Method, Request, Response};
use object_store::aws::{AmazonS3Builder, AwsCredential};
use object_store::client::HttpRequestBody;
use object_store::path::Path;
use object_store::{
    BackoffConfig, GetOptions, MultipartUpload, ObjectStore, ObjectStoreExt, PutPayload, RetryConfig,
    StaticCredentialProvider,
};
use proto::tier::v1::{Location, S3Bucket};

use crate::body::Body;
use crate::failure::{Cause, Failure};
use crate::signature::request_url;
use crate::storage_class::StorageClass;
use crate::transport::{RETRIES_MAX, Transport};
use crate::{Error, location};

/// A client of one S3 bucket. Object names are relative to the tier's prefix. Cloning is cheap.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    pub(crate) transport: Transport,
    url: Arc<str>,
    prefix: Path,
}

/// The buckets of one tier.
#[derive(Clone)]
pub struct Buckets {
    pub primary: Bucket,
    pub replica: Option<Bucket>,
}

impl Buckets {
    /// Sends no request. `timeout` is how long a server may be silent.
    pub fn open(location: &Location, clock: &Clock, timeout: Duration) -> Result<Self, Error> {
        let open = |bucket| Bucket::open(bucket, location, clock, timeout);
        let mut buckets = location::check(location)?.into_iter().map(open);
        let primary = buckets.next().expect("a valid location has a primary bucket")?;
        Ok(Self { primary, replica: buckets.next().transpose()? })
    }

    /// The buckets in the order in which to read them.
    pub fn all(&self) -> impl Iterator<Item = &Bucket> {
        std::iter::once(&self.primary).chain(&self.replica)
    }
}

impl Bucket {
    fn open(bucket: &S3Bucket, location: &Location, clock: &Clock, timeout: Duration) -> Result<Self, Error> {
        let url = location::bucket_url(bucket)?;
        let transport = Transport::new(bucket, None, &location.ca_pem, None, clock, timeout)?;
        let backoff = BackoffConfig { max_backoff: Duration::from_secs(1), ..BackoffConfig::default() };
        // The transport signs the requests. Without a provider, `object_store` would use the cloud's metadata service.
        let no_credentials = AwsCredential { key_id: String::new(), secret_key: String::new(), token: None };
        let built = AmazonS3Builder::new()
            // With this option, `object_store` appends nothing to the URL, which names the bucket already.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(&url)
            .with_bucket_name(&bucket.name)
            .with_credentials(Arc::new(StaticCredentialProvider::new(no_credentials)))
            .with_skip_signature(true)
            .with_http_connector(transport.clone())
            // These retries resume an interrupted download. The transport repeats failed requests.
            .with_retry(RetryConfig { backoff, max_retries: RETRIES_MAX as usize, ..RetryConfig::default() })
            .build();
        let store = Arc::new(built.map_err(|error| Error::unavailable("set up the S3 client", &error))?);
        Ok(Self { store, transport, url: url.into(), prefix: Path::from(location.prefix.as_str()) })
    }

    /// When the object `name` was written, by the S3 server's clock. `None` if it does not exist.
    pub async fn modified(&self, name: &str) -> Result<Option<common::time::WallTime>, Error> {
        match Box::pin(self.store.head(&self.path(name))).await.map_err(|error| Failure::of(&error)) {
            Ok(object) => {
                Ok(u64::try_from(object.last_modified.timestamp_millis()).ok().map(common::time::WallTime::from_millis))
            }
            Err(Failure { cause: Cause::NotFound, .. }) => Ok(None),
            Err(failure) => Err(failure.into_error("read", name)),
        }
    }

    /// Writes the concatenation of `parts` in one request, so that a failure leaves no partial object.
    pub async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<(), Error> {
        let (path, payload) = (self.path(name), PutPayload::from_iter(parts));
        Box::pin(self.store.put(&path, payload)).await.map(drop).map_err(write_error(name))
    }

    pub(crate) async fn put_multipart(&self, name: &str) -> Result<Box<dyn MultipartUpload>, Error> {
        Box::pin(self.store.put_multipart(&self.path(name))).await.map_err(write_error(name))
    }

    /// Begins to read `range`, or the whole object.
    pub async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Body, Error> {
        let (path, position) = (self.path(name), range.as_ref().map_or(0, |range| range.start));
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        let found = self.store.get_opts(&path, options).await.map_err(|error| match Failure::of(&error) {
            Failure { cause: Cause::NotFound, .. } => Error::Missing(name.to_owned()),
            failure => failure.into_error("read", name),
        })?;
        let is_archived = found.extensions.get() == Some(&StorageClass::Archived);
        let (name, clock, timeout) = (name.to_owned(), self.transport.clock().clone(), self.transport.timeout());
        Ok(Body { name, pieces: found.into_stream(), rest: Bytes::new(), position, is_archived, clock, timeout })
    }

    /// Sends a request without a body, about the object `name` or about the bucket.
    pub(crate) async fn request(
        &self,
        method: Method,
        name: Option<&str>,
        query: &[(&str, &str)],
    ) -> Result<Response<Bytes>, Failure> {
        let key = name.map(|name| self.path(name).to_string());
        let url = request_url(&self.url, key.as_deref(), query);
        let request = Request::builder().method(method).uri(url).body(HttpRequestBody::empty());
        self.transport.exchange(request.map_err(|error| Failure::of(&error))?).await
    }

    pub(crate) fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.prefix))
    }
}

pub(crate) fn write_error(name: &str) -> impl Fn(object_store::Error) -> Error {
    move |error| Failure::of(&error).into_error("write", name)
}

#[cfg(test)]
mod tests;
