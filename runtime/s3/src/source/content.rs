//! Reads the headers and the content of a version.
//!
//! Invariant (P3): every reply is compared with the listing, so a resumed download never mixes two versions. The
//! comparison is local, because not every server implements `If-Match`.

use std::ops::Range;

use bytes::Bytes;
use http_body_util::BodyExt;
use http_client::root_cause;
use hyper::body::Incoming;

use super::connection::{RETRY_PAUSE, SILENCE_MAX, Source, Verb};
use super::error::Error;
use super::headers::{Head, text};
use super::page::Listed;
use crate::failure::Failure;

/// How often a download is resumed without receiving a byte.
const RESUMES_MAX: u32 = 4;
const READ: &str = "read the version";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Portion {
    Whole,
    /// Counted from 1. A server that does not know parts returns the whole object.
    Part(u32),
    /// Must not be empty.
    Range(Range<u64>),
}

/// The content of a [`Portion`].
pub struct Download {
    source: Source,
    version: Listed,
    body: Incoming,
    remaining: Range<u64>,
}

impl Source {
    pub async fn head(&self, version: &Listed, part: Option<u32>) -> Result<Head, Error> {
        let portion = part.map_or(Portion::Whole, Portion::Part);
        let (head, _) = Box::pin(self.read(Verb::Head, version, &portion)).await?;
        // SeaweedFS states the size of a part only in reply to a GET.
        if part.is_some() && head.parts > Some(1) && head.range == (0..version.size) {
            return Ok(Box::pin(self.read(Verb::Get, version, &portion)).await?.0);
        }
        Ok(head)
    }

    /// Describes what a reader of `key` gets. `None` if the key is absent or deleted. `size` is the expected one.
    pub async fn head_current(&self, key: &str, size: Option<u64>) -> Result<Option<Head>, Error> {
        match Box::pin(self.send(Verb::Head, key, &[], None, size)).await {
            Ok(reply) => Head::parse(reply.into_parts().0.headers, size.unwrap_or(0)).map(Some),
            Err(failure) if failure.reply.status == 404 => Ok(None),
            Err(failure) => Err(Error::of("read the current version", &failure)),
        }
    }

    /// Returns `version` with the ETag that the source serves, if that is the only difference from its listing.
    pub async fn with_served_etag(&self, version: &Listed) -> Option<Listed> {
        if version.version_id.is_some() || version.is_delete_marker {
            return None;
        }
        let query = self.version_query(None);
        let reply = Box::pin(self.send(Verb::Head, &version.key, &query, None, Some(version.size))).await.ok()?;
        let head = Head::parse(reply.into_parts().0.headers, version.size).ok()?;
        (head.describes(version) && head.etag() != version.etag)
            .then(|| Listed { etag: head.etag().to_owned(), ..version.clone() })
    }

    pub async fn get(&self, version: &Listed, portion: Portion) -> Result<(Head, Download), Error> {
        let (head, body) = Box::pin(self.read(Verb::Get, version, &portion)).await?;
        let remaining = head.range.clone();
        Ok((head, Download { source: self.clone(), version: version.clone(), body, remaining }))
    }

    /// Whether the source has a version or delete marker. MinIO does not list `a/b` while an object `a` exists.
    pub async fn exists(&self, key: &str, version_id: Option<&str>) -> Result<bool, Error> {
        // The reply to a HEAD would not distinguish a missing version from a missing bucket.
        let query = self.version_query(version_id);
        let Err(failure) = Box::pin(self.send(Verb::Get, key, &query, Some(&(0..1)), None)).await else {
            return Ok(true);
        };
        match (failure.reply.status, Error::of(READ, &failure)) {
            // A delete marker, an empty object, and unreadable content.
            (405 | 416, _) | (_, Error::CustomerKey | Error::Archived) => Ok(true),
            (404, _) if is_missing(&failure) => Ok(false),
            (_, error) => Err(error),
        }
    }

    pub(super) fn version_query<'a>(&self, version_id: Option<&'a str>) -> Vec<(&'a str, &'a str)> {
        Vec::from_iter(version_id.or(self.lists_versions.then_some("null")).map(|id| ("versionId", id)))
    }

    /// Classifies the failure of a `request` about `version`.
    pub(super) async fn version_error(&self, request: &str, version: &Listed, failure: &Failure) -> Error {
        let error = Error::of(request, failure);
        // A null version may have been replaced by a delete marker or by shorter content.
        let may_be_replaced = version.version_id.is_none() && matches!(failure.reply.status, 400 | 405 | 416);
        if failure.reply.status == 404 || may_be_replaced { self.gone_or(version, error).await } else { error }
    }

    async fn read(&self, verb: Verb, version: &Listed, portion: &Portion) -> Result<(Head, Incoming), Error> {
        let part = if let Portion::Part(number) = portion { Some(number.to_string()) } else { None };
        let range = if let Portion::Range(range) = portion { Some(range) } else { None };
        let mut query = self.version_query(version.version_id.as_deref());
        query.extend(part.as_deref().map(|number| ("partNumber", number)));
        let mut reply = self.send(verb, &version.key, &query, range, Some(version.size)).await;
        if verb == Verb::Head && reply.as_ref().is_err_and(|failure| matches!(failure.reply.status, 400 | 403)) {
            // Only the reply to a GET states the reason.
            reply = self.send(Verb::Get, &version.key, &query, range, Some(version.size)).await;
        }
        let (parts, body) = match reply {
            Ok(reply) => reply.into_parts(),
            Err(failure) => return Err(self.version_error(READ, version, &failure).await),
        };
        let mut head = Head::parse(parts.headers, version.size)?;
        if !is_listed_version(&head, version, portion) {
            let error = Error::Refused("the source returns another version, ETag or size than it lists".to_owned());
            return Err(self.gone_or(version, error).await);
        }
        if let Some(range) = range {
            if *range != head.range {
                return Err(Error::Unsupported("the source does not return the requested range".to_owned()));
            }
            head.checksum = None;
        }
        Ok((head, body))
    }
}

impl Head {
    /// Whether the whole object that the reply describes is `version`. The ETags may differ: SeaweedFS lists another
    /// one for a large null version than it serves.
    pub fn describes(&self, version: &Listed) -> bool {
        let id = Some(text(&self.headers, "x-amz-version-id")).filter(|id| !id.is_empty());
        let has_same_time = self.modified_seconds() == Some(version.modified.as_millis() / 1000);
        match id {
            _ if version.is_delete_marker => false,
            Some(id) if id != "null" || version.version_id.is_some() => id == version.id_text(),
            _ if self.range != (0..version.size) => false,
            _ => self.etag() == version.etag || version.version_id.is_none() && has_same_time,
        }
    }
}

pub(super) fn is_missing(failure: &Failure) -> bool {
    matches!(failure.reply.code.as_str(), "NoSuchKey" | "NoSuchVersion")
}

fn is_listed_version(head: &Head, version: &Listed, portion: &Portion) -> bool {
    let is_same = match (version.version_id.as_deref(), text(&head.headers, "x-amz-version-id")) {
        (None, _) | (_, "") => version.etag.is_empty() || head.etag() == version.etag,
        (Some(listed), returned) => listed == returned,
    };
    is_same && head.range.end <= version.size && (*portion != Portion::Whole || head.range == (0..version.size))
}

impl Download {
    /// Returns the next piece, or `None` once the portion is complete. Resumes an interrupted transfer.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        let mut resumes = 0;
        while !self.remaining.is_empty() {
            let reason = match self.source.clock().timeout(SILENCE_MAX, self.body.frame()).await {
                Some(Some(Ok(frame))) => {
                    let Ok(piece) = frame.into_data() else { continue };
                    if piece.len() as u64 > self.remaining.end - self.remaining.start {
                        return Err(Error::malformed("it is longer than announced"));
                    }
                    self.remaining.start += piece.len() as u64;
                    return Ok(Some(piece));
                }
                Some(Some(Err(error))) => root_cause(&error),
                Some(None) => "the transfer ended early".to_owned(),
                None => "the transfer has stalled".to_owned(),
            };
            if resumes == RESUMES_MAX {
                // The source still answers, so only this version fails.
                return Err(Error::Refused(format!("cannot {READ} at the source: {reason}")));
            }
            self.source.clock().sleep(RETRY_PAUSE * resumes).await;
            resumes += 1;
            let rest = Portion::Range(self.remaining.clone());
            self.body = Box::pin(self.source.read(Verb::Get, &self.version, &rest)).await?.1;
        }
        Ok(None)
    }
}
