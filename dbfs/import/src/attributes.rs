//! The metadata, tags and lock of a version: reads them for a copy, and carries their later changes.
//!
//! Invariant: tags and locks that were changed in DBFS are never overwritten, and those that the source hides from its
//! key are never removed.

use gateway::ForeignObject;
use proto::objects::tags_digest;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Attributes, Change, Description, GetObjectRequest, Origin, Pair};
use s3_client::source::{self, Head, Listed, Lock};

use super::error::Error;
use super::limits::check_description;
use super::report::Outcome;
use super::session::Session;
use super::stored::{Provenance, Stored};

const NO_OBJECT_LOCK: &str = "its retention and legal hold, because the DBFS bucket has no object lock";

/// A version of the source in the terms of DBFS.
pub(super) struct Described {
    metadata: Vec<Pair>,
    attributes: Attributes,
    /// The properties that the copy lacks.
    losses: Vec<String>,
}

impl Described {
    /// Unlike a GET, a HEAD succeeds for an archived version.
    pub(super) async fn of_head(session: &Session, listed: &Listed, head: &Head) -> Result<Self, Error> {
        if head.is_archived {
            return Err(source::Error::Archived.into());
        }
        Self::of_get(session, listed, head).await
    }

    /// A reply omits the tags and the lock that the source's policy hides for this key. Only a request for the
    /// attribute itself fails then, so it is sent for each one that `head` does not show.
    pub(super) async fn of_get(session: &Session, listed: &Listed, head: &Head) -> Result<Self, Error> {
        let tags = read_tags(session, listed).await?.unwrap_or_default();
        let source_lock = read_lock(session, listed, head).await?;
        let ForeignObject { metadata, headers, dropped } = ForeignObject::from_headers(&head.headers);
        let mut losses = describe_dropped(&dropped);
        if head.tag_count > 0 && tags.is_empty() && !session.readable.tags {
            losses.push("its tags".to_owned());
        }
        let limits = &session.limits;
        let lock = if limits.has_object_lock { source_lock } else { Lock::default() };
        if lock != source_lock {
            losses.push(NO_OBJECT_LOCK.to_owned());
        }
        if head.is_encrypted && !limits.encrypts {
            session.report.warn_of_decryption();
        }
        let encrypted = limits.encrypts && (head.is_encrypted || limits.requires_encryption);
        let attributes = Attributes { headers, encrypted, ..changeable(tags, lock) };
        let described = Self { metadata, attributes, losses };
        check_description(&described.with_origin(session.origin(listed, None))).map_err(Error::Omitted)?;
        Ok(described)
    }

    pub(super) fn with_origin(&self, origin: Origin) -> Description {
        let attributes = Attributes { origin: Some(Box::new(origin)), ..self.attributes.clone() };
        Description { metadata: self.metadata.clone(), attributes: Some(attributes) }
    }

    pub(super) fn report_losses(&self, session: &Session, listed: &Listed) {
        report_losses(session, listed, &self.losses);
    }

    /// Replaces the tags and the lock that an earlier run has given to the upload of `version`.
    pub(super) async fn refresh(&self, session: &Session, listed: &Listed, version: u64) {
        if let Err(error) = store(session, &listed.key, version, self.attributes.clone()).await {
            let reason = format!("its tags and its lock may be outdated: {}", common::error::chain(&error));
            session.report.record(&session.subject(listed), &Outcome::Omitted(reason));
        }
    }
}

/// Gives an imported version the tags and the lock that it now has in the source.
pub(super) async fn update(session: &Session, listed: &Listed, stored: &Stored) -> Result<Outcome, Error> {
    if session.options.quick || listed.is_delete_marker {
        return Ok(Outcome::Unchanged);
    }
    let _slot = session.budgets.slots.reserve(1).await;
    let (described, lock) = if let Some(details) = &listed.details {
        // MinIO lists a lock whatever its policy says.
        (ForeignObject::from_headers(&details.headers), details.lock)
    } else {
        let head = session.source.head(listed, None).await?;
        (ForeignObject::from_headers(&head.headers), read_lock(session, listed, &head).await?)
    };
    report_losses(session, listed, &describe_dropped(&described.dropped));
    let lock = if session.readable.locks { lock } else { stored.lock };
    let tags = read_tags(session, listed).await?;
    if lock == stored.lock && tags.as_ref().is_none_or(|tags| tags_digest(tags) == stored.tags_digest) {
        return Ok(Outcome::Unchanged);
    }
    if stored.is_edited {
        return Err(Error::Omitted("its tags or its lock differ, and were changed in DBFS".to_owned()));
    }
    if stored.provenance != Provenance::ThisSource {
        return Err(Error::Omitted("its tags or its lock differ, but it was imported from another URL".to_owned()));
    }
    // Rights can differ between keys. Unlike a listing, this request fails if the source hides the lock.
    let lock = if lock == stored.lock { lock } else { session.source.lock(listed).await? };
    let tags = match tags {
        Some(tags) => tags,
        None => read_stored_tags(session, &listed.key, stored.version).await?,
    };
    let kept_lock = if session.limits.has_object_lock { lock } else { Lock::default() };
    let differs = kept_lock != stored.lock || tags_digest(&tags) != stored.tags_digest;
    if differs && !session.options.dry_run {
        store(session, &listed.key, stored.version, changeable(tags, kept_lock)).await?;
    }
    if kept_lock != lock {
        return Err(Error::Omitted(format!("the copy lacks {NO_OBJECT_LOCK}")));
    }
    Ok(if differs { Outcome::Updated } else { Outcome::Unchanged })
}

/// Removes the legal hold and a governance retention. Fails while a compliance retention lasts.
pub(super) async fn unlock(session: &Session, source_key: &str, version: u64) -> Result<(), Error> {
    let tags = read_stored_tags(session, source_key, version).await?;
    Ok(store(session, source_key, version, changeable(tags, Lock::default())).await?)
}

fn describe_dropped(headers: &[String]) -> Vec<String> {
    headers.iter().map(|name| format!("its header {name}")).collect()
}

fn report_losses(session: &Session, listed: &Listed, losses: &[String]) {
    if !losses.is_empty() {
        let reason = format!("the copy lacks {}", losses.join(", and "));
        session.report.record(&session.subject(listed), &Outcome::Omitted(reason));
    }
}

fn changeable(tags: Vec<Pair>, lock: Lock) -> Attributes {
    Attributes { tags, retention: lock.retention, legal_hold: lock.legal_hold, ..Attributes::default() }
}

/// Fails if the source hides a part of the lock that `head` lacks.
async fn read_lock(session: &Session, listed: &Listed, head: &Head) -> Result<Lock, Error> {
    let shown = head.lock;
    if !session.readable.locks || (shown.retention.is_some() && shown.legal_hold) {
        return Ok(shown);
    }
    let asked = session.source.lock(listed).await?;
    Ok(Lock { retention: asked.retention.or(shown.retention), legal_hold: asked.legal_hold || shown.legal_hold })
}

/// Returns `None` if the source does not show tags. MinIO lists hidden tags like absent ones, so only a request proves
/// that a version has none.
async fn read_tags(session: &Session, listed: &Listed) -> Result<Option<Vec<Pair>>, Error> {
    Ok(match &listed.details {
        Some(details) if !details.tags.is_empty() => Some(details.tags.clone()),
        _ if session.readable.tags => Some(session.source.tags(listed).await?),
        _ => None,
    })
}

async fn read_stored_tags(session: &Session, source_key: &str, version: u64) -> Result<Vec<Pair>, Error> {
    let request = GetObjectRequest {
        bucket: session.mapping.bucket.clone(),
        key: session.mapping.key(source_key),
        version: Some(version),
        ..GetObjectRequest::default()
    };
    let object = session.client.objects().get(request).await?.object;
    Ok(object.and_then(|object| object.attributes).unwrap_or_default().tags)
}

async fn store(session: &Session, source_key: &str, version: u64, new: Attributes) -> Result<(), client::Error> {
    let origin = Origin { source: session.fingerprint(source_key), ..Origin::default() };
    let action = Action::ImportAttributes(Attributes { origin: Some(Box::new(origin)), ..new });
    let change = Change { version: Some(version), ..session.build_change(source_key, action) };
    session.client.objects().change(change).await.map(drop)
}
