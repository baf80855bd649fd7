//! Copies one version or delete marker.
//!
//! Invariant (P3): a version is published in one commit with all its attributes, and only after its content was
//! compared with the source's ETag and checksum. The import can therefore be killed at any time.

use std::sync::Arc;

use futures::FutureExt;
use proto::objects::v1::change::Action;
use proto::objects::v1::{CompleteImport, CompleteMultipart, FindImportRequest, GetObjectRequest};
use proto::objects::{NULL_VERSION, UNKNOWN_VERSION};
use s3_client::source::{self, Head, Listed, Portion};

use super::attributes::Described;
use super::content::{self, Staged, Target, WHOLE_BYTES_MAX};
use super::error::{Error, with_failover};
use super::multipart::{self, Layout};
use super::report::Outcome;
use super::sequence::Turn;
use super::session::Session;
use super::stored::Stored;
use super::verify::Evidence;

const DELETED: &str = "it was imported before, and then deleted or moved in DBFS; --restore-deleted copies it again";

pub(super) struct Copied {
    pub(super) version: u64,
    pub(super) outcome: Outcome,
}

/// Makes every check of [`copy`] that needs no content.
pub(super) async fn rehearse(session: &Session, listed: &Listed) -> Result<Outcome, Error> {
    check(session, listed)?;
    refuse_deleted(session, listed).await?;
    if !listed.is_delete_marker {
        // Only a request proves that the version is readable.
        let head = match session.source.head(listed, None).await {
            Err(error) => {
                let served = session.source.with_served_etag(listed).await.ok_or(error)?;
                refuse_deleted(session, &served).await?;
                session.source.head(&served, None).await
            }
            head => head,
        }?;
        Described::of_head(session, listed, &head).await?.report_losses(session, listed);
    }
    Ok(Outcome::Copied)
}

pub(super) async fn copy(session: &Arc<Session>, listed: &Listed, turn: &Turn) -> Result<Copied, Error> {
    check(session, listed)?;
    match Box::pin(attempt(session, listed, turn)).await {
        Err(error @ Error::Omitted(_)) => {
            let served = Box::pin(session.source.with_served_etag(listed)).await.ok_or(error)?;
            check(session, &served)?;
            session.ledger.add(&served).map_err(Error::Fatal)?;
            Box::pin(attempt(session, &served, turn)).await
        }
        other => other,
    }
}

async fn attempt(session: &Arc<Session>, listed: &Listed, turn: &Turn) -> Result<Copied, Error> {
    let copied = if let Err(error) = refuse_deleted(session, listed).await {
        Err(error)
    } else if listed.is_delete_marker {
        copy_marker(session, listed, turn).await
    } else if let Some(layout) = Layout::read(session, listed).await? {
        Box::pin(copy_parts(session, listed, layout, turn)).await
    } else {
        with_failover(|| Box::pin(copy_content(session, listed, turn))).await
    };
    match copied {
        Err(error @ Error::Omitted(_)) => find_copy(session, listed).await.ok_or(error),
        other => other,
    }
}

fn check(session: &Session, listed: &Listed) -> Result<(), Error> {
    if listed.details.as_ref().is_some_and(|details| details.has_customer_key) {
        return Err(source::Error::CustomerKey.into());
    }
    session.origin(listed, None).validate().map_err(Error::Omitted)?;
    session.limits.check_version(&session.mapping, listed).map_err(Error::Omitted)
}

/// Fails for a version that DBFS has had, although its listing lacks it.
async fn refuse_deleted(session: &Session, listed: &Listed) -> Result<(), Error> {
    if !session.checks_past_imports {
        return Ok(());
    }
    let request = FindImportRequest {
        bucket: session.mapping.bucket.clone(),
        key: session.mapping.key(&listed.key),
        origin: Some(session.origin(listed, None)),
    };
    let reply = session.client.objects().find_import(request).await?;
    if reply.was_imported { Err(Error::Omitted(DELETED.to_owned())) } else { Ok(()) }
}

async fn copy_marker(session: &Session, listed: &Listed, turn: &Turn) -> Result<Copied, Error> {
    let origin = session.origin(listed, Some(turn.position().await?));
    let version = session.change(&listed.key, Action::ImportMarker(origin)).await?;
    Ok(Copied { version, outcome: Outcome::Copied })
}

async fn copy_content(session: &Session, listed: &Listed, turn: &Turn) -> Result<Copied, Error> {
    let _memory = if listed.size > WHOLE_BYTES_MAX {
        turn.position().await?;
        Some(session.budgets.streams.reserve(content::memory_bytes(listed.size)).await)
    } else {
        None
    };
    let (head, download) = session.source.get(listed, Portion::Whole).await?;
    let described = Described::of_get(session, listed, &head).await?;
    let target = async {
        let origin = session.origin(listed, Some(turn.position().await?));
        Target::of_version(session, listed, described.with_origin(origin))
    };
    let algorithm = head.checksum.as_ref().filter(|it| !it.composite).map(|it| it.algorithm());
    let mut staged = Staged::receive(session, download, listed.size, algorithm, target.boxed()).await?;
    let outcome = match evidence(session, listed, &head).verify(&mut staged.digests, 0) {
        Ok(outcome) => outcome,
        Err(error) => {
            staged.discard(session).await;
            return Err(error);
        }
    };
    let version = staged.publish(session).await?;
    described.report_losses(session, listed);
    Ok(Copied { version, outcome })
}

async fn copy_parts(session: &Arc<Session>, listed: &Listed, layout: Layout, turn: &Turn) -> Result<Copied, Error> {
    let head = session.source.head(listed, None).await?;
    let described = Described::of_head(session, listed, &head).await?;
    let description = described.with_origin(session.origin(listed, None));
    let upload = multipart::upload(session, listed, layout, description, head.checksum.as_ref()).await?;
    let mut digests = gateway::combine_digests(&upload.parts, head.checksum.as_ref());
    let outcome = evidence(session, listed, &head).verify(&mut digests, upload.parts.len() as u32)?;

    let parts = upload.parts.iter().map(|part| part.version).collect();
    let complete = CompleteImport {
        parts: Some(CompleteMultipart { multipart_id: upload.id, parts, digests: Some(digests) }),
        origin: Some(session.origin(listed, Some(turn.position().await?))),
    };
    let version = session.change(&listed.key, Action::CompleteImport(complete)).await?;
    if upload.is_resumed {
        described.refresh(session, listed, version).await;
    }
    described.report_losses(session, listed);
    Ok(Copied { version, outcome })
}

fn evidence<'a>(session: &Session, listed: &'a Listed, head: &'a Head) -> Evidence<'a> {
    Evidence {
        etag: &listed.etag,
        checksum: head.checksum.as_ref(),
        etag_may_differ: head.has_opaque_etag || session.options.ignore_etags,
    }
}

/// Finds the copy that a concurrent run, or the last request of a killed run, has made since the listing.
async fn find_copy(session: &Session, listed: &Listed) -> Option<Copied> {
    let request = GetObjectRequest {
        bucket: session.mapping.bucket.clone(),
        key: session.mapping.key(&listed.key),
        version: Some(if listed.version_id.is_some() { UNKNOWN_VERSION } else { NULL_VERSION }),
        version_id: listed.version_id.clone().unwrap_or_default(),
        ..GetObjectRequest::default()
    };
    let object = session.client.objects().get(request).await.ok()?.object?;
    let stored = Stored::new(object, listed.key.clone(), &session.fingerprint(&listed.key));
    (stored.is_copy_of(listed) && !stored.is_lost)
        .then_some(Copied { version: stored.version, outcome: Outcome::Unchanged })
}
