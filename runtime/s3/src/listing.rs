//! Lists the objects of a bucket with their storage classes, and the versions of objects.

use futures::{Stream, StreamExt, TryStreamExt, stream};
use hyper::Method;
use object_store::path::Path;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::Error;
use crate::bucket::Bucket;
use crate::failure::{Cause, Failure};
use crate::storage_class::StorageClass;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    pub name: String,
    pub size: u64,
    pub class: StorageClass,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ObjectPage {
    contents: Vec<Object>,
    next_continuation_token: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Object {
    key: String,
    size: u64,
    #[serde(default)]
    storage_class: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct VersionPage {
    #[serde(rename = "Version")]
    pub(crate) versions: Vec<Version>,
    #[serde(rename = "DeleteMarker")]
    pub(crate) markers: Vec<Version>,
    pub(crate) is_truncated: bool,
    pub(crate) next_key_marker: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Version {
    pub(crate) key: String,
    pub(crate) version_id: String,
    #[serde(default)]
    pub(crate) is_latest: bool,
}

pub(crate) fn parse<T: DeserializeOwned>(xml: &[u8]) -> Result<T, Failure> {
    quick_xml::de::from_reader(xml).map_err(|error| Failure::new(Cause::Other, &format!("malformed reply: {error}")))
}

/// The part of `key` after `prefix`. `None` if the key has a segment such as `..`, which is unsafe in a local path.
pub(crate) fn relative_name(key: &str, prefix: &str) -> Option<String> {
    key.strip_prefix(prefix).filter(|_| Path::parse(key).is_ok_and(|path| path.as_ref() == key)).map(str::to_owned)
}

impl Bucket {
    /// Checks that the bucket exists and accepts the credentials. Changes nothing.
    pub async fn probe(&self) -> Result<(), Error> {
        self.has_objects("probe").await.map(drop)
    }

    pub async fn has_objects(&self, directory: &str) -> Result<bool, Error> {
        Ok(self.list(directory, "").next().await.transpose()?.is_some())
    }

    /// Lists the objects below `directory` whose names sort after `after`, each with its size. `after` and the returned
    /// names are relative to `directory`. S3 lists in order of name.
    pub fn list<'a>(
        &'a self,
        directory: &str,
        after: &str,
    ) -> impl Stream<Item = Result<(String, u64), Error>> + Send + Unpin + use<'a> {
        self.list_with_classes(directory, after).map_ok(|object| (object.name, object.size))
    }

    /// Like [`Self::list`], with the storage classes.
    pub fn list_with_classes(
        &self,
        directory: &str,
        after: &str,
    ) -> stream::BoxStream<'_, Result<ListedObject, Error>> {
        let prefix = format!("{}/", self.path(directory));
        let first = ("start-after", if after.is_empty() { String::new() } else { format!("{prefix}{after}") });
        let pages = stream::try_unfold(Some(first), move |start| self.list_page(prefix.clone(), start));
        let pages = pages.map_err(|failure| failure.into_error("list", "the bucket"));
        pages.map_ok(|objects| stream::iter(objects).map(Ok)).try_flatten().boxed()
    }

    /// Returns the page at `start` and the start of the next page, or `None` after the last page.
    async fn list_page(
        &self,
        prefix: String,
        start: Option<PageStart>,
    ) -> Result<Option<(Vec<ListedObject>, Option<PageStart>)>, Failure> {
        let Some((parameter, value)) = start else { return Ok(None) };
        let mut query = vec![("list-type", "2"), ("prefix", prefix.as_str())];
        query.extend((!value.is_empty()).then_some((parameter, value.as_str())));
        let page: ObjectPage = parse(self.request(Method::GET, None, &query).await?.body())?;
        let token = page.next_continuation_token;
        if !token.is_empty() && token == value {
            return Err(Failure::new(Cause::Other, "the server repeats a page"));
        }
        let listed = |Object { key, size, storage_class }| {
            Some(ListedObject { name: relative_name(&key, &prefix)?, size, class: StorageClass::parse(&storage_class) })
        };
        let objects = page.contents.into_iter().filter_map(listed).collect();
        Ok(Some((objects, (!token.is_empty()).then_some(("continuation-token", token)))))
    }

    /// Returns one page of the versions whose keys start with `prefix` and sort after the key `after`.
    pub(crate) async fn list_versions(&self, prefix: &str, after: &str) -> Result<VersionPage, Failure> {
        let mut query = vec![("versions", ""), ("prefix", prefix)];
        query.extend((!after.is_empty()).then_some(("key-marker", after)));
        parse(self.request(Method::GET, None, &query).await?.body())
    }

    /// Whether the object `name`, which was listed with `class`, is archived. Sends a request only if the class does
    /// not decide it.
    pub async fn is_archived(&self, name: &str, class: StorageClass) -> Result<bool, Error> {
        match class {
            StorageClass::Online => Ok(false),
            StorageClass::Archived => Ok(true),
            // A read would move the object back to the most expensive class.
            StorageClass::Automatic => match self.request(Method::HEAD, Some(name), &[]).await {
                Ok(reply) => Ok(reply.headers().contains_key("x-amz-archive-status")),
                Err(Failure { cause: Cause::NotFound, .. }) => Ok(false),
                Err(failure) => Err(failure.into_error("inspect", name)),
            },
            StorageClass::Ambiguous => match self.get(name, Some(0..1)).await {
                Err(Error::Archived(_)) => Ok(true),
                Ok(_) | Err(Error::Missing(_)) => Ok(false),
                Err(error) => Err(error),
            },
        }
    }
}

/// A query parameter and its value.
type PageStart = (&'static str, String);
