//! A client of one S3 bucket.
//!
//! Invariants: every request has a timeout (P10). Requests use only the given credentials, never those of the
//! environment or of a cloud's metadata service.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::time::Clock;
use futures::{Stream, StreamExt};
use object_store::aws::{AmazonS3Builder, AwsCredential};
use object_store::path::Path;
use object_store::{
    BackoffConfig, Certificate, ClientOptions, GetOptions, MultipartUpload, ObjectStore, ObjectStoreExt, PutPayload,
    RetryConfig, StaticCredentialProvider,
};
use proto::tier::v1::{Location, S3Bucket};

use crate::body::Body;
use crate::{Error, location};

/// The slowest acceptable upload rate. An upload's time limit is the timeout plus its transfer time at this rate.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 256 << 10;
/// The maximum number of retries within one request. Callers also retry, so these retries only need to outlast brief
/// throttling.
const RETRIES_MAX: usize = 3;

/// A client of one S3 bucket. Object names are relative to the tier's prefix. Cloning is cheap.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
    clock: Clock,
    timeout: Duration,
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
        let open = |bucket| {
            let store = client(bucket, &location.ca_pem)?;
            Ok(Bucket::new(store, &location.prefix, clock.clone(), timeout))
        };
        let mut buckets = location::check(location)?.into_iter().map(open);
        let primary = buckets.next().expect("a valid location has a primary bucket")?;
        Ok(Self { primary, replica: buckets.next().transpose()? })
    }

    /// The buckets in the order in which to read them.
    pub fn all(&self) -> impl Iterator<Item = &Bucket> {
        std::iter::once(&self.primary).chain(&self.replica)
    }
}

fn client(bucket: &S3Bucket, ca_pem: &str) -> Result<Arc<dyn ObjectStore>, Error> {
    let endpoint = location::endpoint(&bucket.endpoint)?;
    let (is_plain, authorities) = (endpoint.scheme() == "http", Certificate::from_pem_bundle(ca_pem.as_bytes()));
    let authorities = authorities.ok().filter(|found| ca_pem.is_empty() || !found.is_empty());
    let authorities = authorities.ok_or_else(|| Error::Invalid("the CA file has no valid certificate".to_owned()))?;
    let options = ClientOptions::new()
        .with_allow_http(is_plain)
        .with_no_system_certificates(is_plain || !authorities.is_empty())
        .with_timeout_disabled();
    let (key_id, secret_key) = (bucket.access_key_id.clone(), bucket.secret_access_key.clone());
    let credentials = StaticCredentialProvider::new(AwsCredential { key_id, secret_key, token: None });
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(1), ..BackoffConfig::default() };
    let built = AmazonS3Builder::new()
        .with_endpoint(endpoint.as_str().trim_end_matches('/'))
        .with_bucket_name(&bucket.name)
        .with_region(&bucket.region)
        .with_credentials(Arc::new(credentials))
        .with_client_options(authorities.into_iter().fold(options, ClientOptions::with_root_certificate))
        .with_retry(RetryConfig { backoff, max_retries: RETRIES_MAX, ..RetryConfig::default() })
        // Leave the payload's hash out of the request signature. Every object is verified by reading it back anyway.
        .with_unsigned_payload(true)
        // Not every S3-compatible server has bulk deletion.
        .with_disable_bulk_delete(true)
        .build();
    Ok(Arc::new(built.map_err(|error| Error::unavailable("set up the S3 client", &error))?))
}

impl Bucket {
    pub(crate) fn new(store: Arc<dyn ObjectStore>, prefix: &str, clock: Clock, timeout: Duration) -> Self {
        Self { store, prefix: Path::from(prefix), clock, timeout }
    }

    /// Checks that the bucket exists and accepts the credentials. Changes nothing.
    pub async fn probe(&self) -> Result<(), Error> {
        self.has_objects("probe").await.map(drop)
    }

    pub async fn has_objects(&self, directory: &str) -> Result<bool, Error> {
        Ok(self.list(directory, "").next().await.transpose()?.is_some())
    }

    /// When the object `name` was written, by the S3 server's clock. `None` if it does not exist.
    pub async fn modified(&self, name: &str) -> Result<Option<common::time::WallTime>, Error> {
        let head = async {
            match self.store.head(&self.path(name)).await {
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                found => found.map(|object| u64::try_from(object.last_modified.timestamp_millis()).ok()),
            }
        };
        Ok(self.request("read", name, 0, head).await?.map(common::time::WallTime::from_millis))
    }

    /// Checks that an object can be written, read and deleted. `unique` goes into the object's name, so that concurrent
    /// checks do not collide.
    pub async fn check_writable(&self, unique: u64) -> Result<(), Error> {
        let name = format!("probe/{unique:016x}");
        self.put(&name, vec![Bytes::from(name.clone())]).await?;
        let mut content = Vec::new();
        let read = async { self.get(&name, None).await?.read(&mut content, name.len()).await }.await;
        self.delete(&name).await.and(read)?;
        if content == name.as_bytes() { Ok(()) } else { Err(Error::Damaged(name)) }
    }

    /// Writes the concatenation of `parts` in one request, so that a failure leaves no partial object.
    pub async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<(), Error> {
        let (path, payload) = (self.path(name), PutPayload::from_iter(parts));
        self.request("write", name, payload.content_length(), self.store.put(&path, payload)).await.map(drop)
    }

    pub(crate) async fn put_multipart(&self, name: &str) -> Result<Box<dyn MultipartUpload>, Error> {
        self.request("write", name, 0, self.store.put_multipart(&self.path(name))).await
    }

    /// Begins to read `range`, or the whole object.
    pub async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Body, Error> {
        let (path, position) = (self.path(name), range.as_ref().map_or(0, |range| range.start));
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        let get = async {
            match self.store.get_opts(&path, options).await {
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                found => found.map(Some),
            }
        };
        let found = self.request("read", name, 0, get).await?.ok_or_else(|| Error::Missing(name.to_owned()))?;
        let (name, clock, timeout) = (name.to_owned(), self.clock.clone(), self.timeout);
        Ok(Body { name, pieces: found.into_stream(), rest: Bytes::new(), position, clock, timeout })
    }

    /// Deletes the object `name`. A missing object is not an error.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        let delete = async {
            match self.store.delete(&self.path(name)).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                outcome => outcome,
            }
        };
        self.request("delete", name, 0, delete).await
    }

    /// Lists the objects below `directory` whose names sort after `after`, each with its size. `after` and the returned
    /// names are relative to `directory`. S3 lists in order of name.
    pub fn list<'a>(
        &'a self,
        directory: &'a str,
        after: &str,
    ) -> impl Stream<Item = Result<(String, u64), Error>> + Send + Unpin + use<'a> {
        let path = self.path(directory);
        let objects = match after {
            "" => self.store.list(Some(&path)),
            after => self.store.list_with_offset(Some(&path), &self.path(&format!("{directory}/{after}"))),
        };
        let start = path.as_ref().len() + 1;
        Box::pin(futures::stream::try_unfold(objects, move |mut objects| async move {
            let next = self.request("list", "the bucket", 0, async { objects.next().await.transpose() }).await?;
            let relative = |path: &Path| path.as_ref().get(start..).unwrap_or_default().to_owned();
            Ok(next.map(|object| ((relative(&object.location), object.size), objects)))
        }))
    }

    /// Runs the request `work` with a time limit that grows with `bytes`, the size of its payload. The future is boxed
    /// because it is large.
    pub(crate) fn request<T>(
        &self,
        verb: &str,
        name: &str,
        bytes: usize,
        work: impl Future<Output = object_store::Result<T>>,
    ) -> impl Future<Output = Result<T, Error>> {
        let (limit, work) =
            (self.timeout + Duration::from_secs(bytes as u64 / UPLOAD_BYTES_PER_SECOND_MIN), Box::pin(work));
        async move {
            match self.clock.timeout(limit, work).await {
                Some(outcome) => outcome.map_err(|error| Error::unavailable(&format!("{verb} {name}"), &error)),
                None => Err(Error::Unavailable(format!("cannot {verb} {name}: no answer within {limit:?}"))),
            }
        }
    }

    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.prefix))
    }
}

#[cfg(test)]
impl Bucket {
    pub(crate) fn in_memory() -> Self {
        Self::new(Arc::new(object_store::memory::InMemory::new()), "a/b", Clock::real(), Duration::from_secs(60))
    }
}
