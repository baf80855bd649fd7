//! Stores a small file with its content: opens and publishes an upload in one command.
//!
//! Invariant (P4): an idempotency key maps to one session, as in `open_upload.rs`. If the file is refused, nothing is
//! stored under the key, so that the client can reuse the key for an ordinary upload.

use common::ids::{ClusterGeneration, UploadId};
use common::lifecycle::Session as State;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;

use super::open_upload::{admit_key, answer_retry, new_session};
use super::publish::plan;
use crate::access::user;
use crate::buckets::bucket::Bucket;
use crate::clusters::cluster::ClusterNumber;
use crate::core::refusal::Refusal;
use crate::files::content;
use crate::machine::context::ApplyContext;
use crate::machine::counter;
use crate::machine::error::ApplyError;
use crate::machine::fields::parse_key;
use crate::uploads::session::{self, End, UploadSession, UploadTerms};

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::PutFile) -> Result<log::UploadState, ApplyError> {
    let upload =
        command.upload.as_ref().ok_or_else(|| Refusal::invalid(ErrorCode::Key, "the command has no upload"))?;
    let (_, caller) = user::caller(at.tables, upload.caller)?;
    let key = parse_key(&upload.idempotency_key)?;
    if let Some(found) = session::by_key(at.tables, caller.id, key)? {
        return answer_retry(at, caller, &found, upload);
    }
    admit_key(at, upload)??;
    let no_cluster = (ClusterNumber::NONE, ClusterGeneration::default());
    let session = new_session(at, UploadId::new(0), caller.id, key, no_cluster, upload);
    let item = log::PublishItem {
        upload_id: 0,
        size: command.content.len() as u64,
        digest: command.digest.clone(),
        modified_wall_millis: command.modified_wall_millis,
        opening: None,
    };
    let plan = plan(at, &session, &item, command.trash_keep_millis)?;
    let Bucket { copies, owner, .. } = plan.editor.bucket;
    check_inline(at, &plan.editor.bucket, item.size, (command.copies, command.inline_bytes_max))?;
    let session = UploadSession {
        id: counter::next_upload_id(at.tables)?,
        charged_to: owner,
        path: plan.path.to_string(),
        ..session
    };
    plan.store(session.id.version(), session.cluster, item.size)?;
    content::insert(at.tables, session.id.version(), &command.content)?;
    session::insert_ended(at.tables, &session, &End::Published { recorded: true }, at.now)?;
    let terms = UploadTerms { copies, ..UploadTerms::default() };
    Ok(log::UploadState { state: u32::from(State::Published.code()), ..session.reply(None, terms, true) })
}

/// Checks whether a file may be stored inline, where it gets `copies` and all files together may have `bytes_max`.
pub(crate) fn check_inline(
    at: ApplyContext<'_>,
    bucket: &Bucket,
    size_bytes: u64,
    (copies, bytes_max): (u32, u64),
) -> Result<(), ApplyError> {
    if bucket.copies > copies {
        return Err(Refusal::not_inline("the bucket needs more copies than the supernodes guarantee").into());
    }
    let kept = counter::INLINE_BYTES.get(at.tables)?;
    if kept.saturating_add(size_bytes) > bytes_max {
        return Err(Refusal::not_inline("the supernodes' inline storage is full").into());
    }
    Ok(())
}
