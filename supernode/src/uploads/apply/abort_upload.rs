//! Aborts an open upload, so that it can never be published. Only then may a client report failure (P4). A revoked
//! token can still abort the uploads of its own login. Otherwise a disabled user could not learn that those uploads
//! failed.

use common::ids::UploadId;
use common::lifecycle::Session as State;
use consensus::SpaceUse;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;

use super::open_upload;
use super::opening::{self, SessionLookup};
use super::requirements::{largest_in_opening, level_of_openings};
use crate::core::refusal::Refusal;
use crate::model::access::user;
use crate::model::apply_context::ApplyContext;
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand, largest};
use crate::model::uploads::session::{self, End, UploadSession};

impl LogCommand for log::AbortUpload {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, upload_id, ref opening } = *self;
        let number = largest(caller, [upload_id, opening.as_ref().map_or(0, largest_in_opening)]);
        Declaration::without_record(level_of_openings(opening), SpaceUse::Frees, [number], Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let holder = user::holder(at.tables, self.caller.unwrap_or_default())?;
        let id = UploadId::new(self.upload_id);
        let (found, has_row) = match opening::find(at, id, self.opening.as_ref())? {
            SessionLookup::Recorded(session) => (Some(session), true),
            SessionLookup::Unrecorded(session) => (Some(session), false),
            SessionLookup::KeyTaken | SessionLookup::Lost | SessionLookup::Nothing => (None, false),
        };
        holder.check_upload(id, found.as_ref().map(UploadSession::opener))?;
        let mut session = found.ok_or_else(|| Refusal::no_upload(id))?;
        if session.state == State::Open {
            let end = End::Aborted { recorded: false };
            match has_row {
                true => session::end(at.tables, &session, &end, at.now)?,
                false => session::insert_ended(at.tables, &session, &end, at.now)?,
            }
            session.state = State::Aborted;
        }
        open_upload::reply(at, &session, session::UploadTerms::default()).map(Reply::Upload)
    }
}
