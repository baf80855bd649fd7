//! Publishes the upload that moves an inline file to a cluster. From now on the cluster holds the version's content,
//! and the names group drops its copy.
//!
//! Invariant (P1, P2): a single command switches the version's location, after the cluster has sealed the same bytes.
//! The command changes no path, so a move can never undo an overwrite or a deletion.

use common::error::Kind;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;

use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::clusters::held::HeldUpload;
use crate::model::clusters::replicate::{self, Progress};
use crate::model::error::ApplyError;
use crate::model::uploads::moves;
use crate::model::uploads::session::UploadSession;
use crate::model::versions::{content, version};

pub(super) fn apply(
    at: ApplyContext<'_>,
    session: &UploadSession,
    item: &log::PublishItem,
) -> Result<Progress, ApplyError> {
    let moving = moves::version_of(at.tables, session.id)?;
    let row = moving.map(|id| version::by_id(at.tables, id)).transpose()?.flatten();
    let row =
        row.ok_or_else(|| Refusal::new(Kind::Conflict, ErrorCode::Absent, "the file was deleted while it moved"))?;
    if row.size_bytes != item.size || row.digest.bytes() != item.digest.as_ref() {
        return Err(Refusal::invalid(ErrorCode::Digest, "the cluster has sealed other bytes than the file has").into());
    }
    let upload =
        HeldUpload { id: session.id.version(), bucket: row.bucket, size_bytes: row.size_bytes, digest: row.digest };
    if replicate::hold_for_copies(at, session, upload)? {
        return Ok(Progress::Held);
    }
    version::set_cluster(at.tables, row.id, session.cluster)?;
    moves::finish(at.tables, row.id)?;
    content::remove(at.tables, row.id)?;
    replicate::record_copies(at, session.id, row.id)
}
