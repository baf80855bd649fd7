//! Records upload sessions that were opened without a database row, and reserves upload ids for each epoch.
//!
//! Invariant: once an upload id is assigned, its session is in one of three states: it has a row, it is lost, or it
//! exists only in the current leader's memory. The first two states are final, even if a late command tries to open the
//! session. The first command of every epoch is `CloseUploads`, which marks the in-memory sessions of earlier leaders
//! as lost (P4).

use common::ids::{ClusterGeneration, UploadId, UserId};
use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;

use super::open_upload;
use super::requirements::{largest_in_opening, level_of_openings};
use crate::model::access::{rules, user};
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_log;
use crate::model::clusters::cluster;
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::counter;
use crate::model::error::ApplyError;
use crate::model::fields::{parse_cluster_id, parse_key, parse_path};
use crate::model::uploads::lost;
use crate::model::uploads::session::{self, UploadSession};

/// Maximum number of upload ids that one command reserves or closes.
const NUMBERS_PER_COMMAND_MAX: u64 = 10_000;

/// The state of the session with a given upload id.
pub(crate) enum SessionLookup {
    /// The session has a row.
    Recorded(UploadSession),
    /// The session has no row, but the command carries the `Opening` from which the row can be created.
    Unrecorded(UploadSession),
    /// The session has no row, and its idempotency key has since opened another session, or may have done so.
    KeyTaken,
    Lost,
    /// The session was never opened, or its row was deleted.
    Nothing,
}

/// Finds a session, or builds it from `opening`. Writes nothing.
pub(super) fn find(
    at: ApplyContext<'_>,
    id: UploadId,
    opening: Option<&log::Opening>,
) -> Result<SessionLookup, ApplyError> {
    if let Some(session) = session::by_id(at.tables, id)? {
        return Ok(SessionLookup::Recorded(session));
    }
    if lost::contains(at.tables, id)? {
        return Ok(SessionLookup::Lost);
    }
    let Some((opening, upload)) = opening
        .filter(|opening| opening.upload_id == id.get())
        .and_then(|opening| Some((opening, opening.upload.as_ref()?)))
    else {
        return Ok(SessionLookup::Nothing);
    };
    let user = UserId::new(upload.caller.unwrap_or_default().user_id);
    let key = parse_key(&upload.idempotency_key)?;
    // An expired key counts as taken, because it may have opened a session that is already deleted.
    if open_upload::admit_key(at, upload)?.is_err() || session::by_key(at.tables, user, key)?.is_some() {
        return Ok(SessionLookup::KeyTaken);
    }
    let Some(number) = cluster::number_of(at.tables, parse_cluster_id(&upload.cluster_id)?)? else {
        return Ok(SessionLookup::Nothing);
    };
    let generation = ClusterGeneration::new(opening.generation);
    let session = open_upload::new_session(at, id, user, key, number, generation, upload);
    Ok(SessionLookup::Unrecorded(session))
}

/// Inserts rows for long-lived sessions, with their reservations.
impl LogCommand for log::RecordUploads {
    fn declare(&self) -> Declaration<'_> {
        let Self { openings } = self;
        let numbers = openings.iter().map(largest_in_opening);
        Declaration::without_record(level_of_openings(openings), SpaceUse::Adds, numbers, Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        for opening in &self.openings {
            let id = UploadId::new(opening.upload_id);
            match find(at, id, Some(opening))? {
                SessionLookup::Unrecorded(session) => {
                    let reserved_bytes = opening.upload.as_ref().map_or(0, open_upload::reservation);
                    let session = UploadSession { reserved_bytes, charged_to: owner(at, &session)?, ..session };
                    session::insert(at.tables, &session)?;
                    let source = opening.upload.as_ref().and_then(|upload| upload.source.clone());
                    audit_log::save_source(at.tables, id, source)?;
                }
                SessionLookup::KeyTaken => lost::add(at.tables, id.get(), id.get(), at.now)?,
                SessionLookup::Recorded(_) | SessionLookup::Lost | SessionLookup::Nothing => {}
            }
        }
        Ok(DONE)
    }
}

/// The user whose quota the session counts against: the owner of its bucket, or the uploader if that bucket is gone.
fn owner(at: ApplyContext<'_>, session: &UploadSession) -> Result<UserId, ApplyError> {
    let Some(user) = user::by_id(at.tables, session.user)? else {
        return Ok(session.user);
    };
    let caller = user.caller(at.tables, session.login)?;
    let permit = parse_path(&session.path)
        .map_err(ApplyError::from)
        .and_then(|path| rules::authorize(at.tables, caller, &path, Rights::WRITE));
    match permit {
        Ok(permit) => Ok(permit.bucket.owner),
        Err(ApplyError::Refused(_)) => Ok(session.user),
        Err(stop) => Err(stop),
    }
}

/// Marks upload ids of earlier epochs as lost if they have no row. A large backlog takes several commands.
impl LogCommand for log::CloseUploads {
    fn declare(&self) -> Declaration<'_> {
        let Self {} = self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [], Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let more = lost::close(at.tables, NUMBERS_PER_COMMAND_MAX, at.now)?;
        Ok(Reply::Worked(log::Worked { count: 0, more, bytes: 0 }))
    }
}

impl LogCommand for log::ReserveUploads {
    fn declare(&self) -> Declaration<'_> {
        let Self { count: _, closed_up_to } = *self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [closed_up_to], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        counter::UPLOADS_CLOSED.raise(at.tables, self.closed_up_to)?;
        let count = self.count.clamp(1, NUMBERS_PER_COMMAND_MAX);
        let last = counter::UPLOAD.advance(at.tables, count)?;
        Ok(Reply::Reserved(log::Reserved { first: last - (count - 1), last }))
    }
}
