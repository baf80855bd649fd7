//! Advances the stored progress of a resumable upload. The offset is updated by compare-and-set, so if two gateways
//! continue from the same offset, only one succeeds.

use common::error::Kind;
use common::ids::UploadId;
use common::lifecycle::Session as State;
use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use raft_server::row::{self, TableRow, sql};

use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand, largest};
use crate::model::fields;
use crate::model::uploads::session;
use crate::uploads::progress::{self, Progress};

const HEADER_BYTES_MAX: usize = 32 << 10;
const PART_BYTES_MAX: usize = 1 << 10;
const PARTS_PER_COMMAND_MAX: usize = 64;
const PARTS_PER_UPLOAD_MAX: u32 = 16_384;
/// No quota covers stored progress, so this limit keeps one user from filling the supernodes' disks (P10).
const USER_BYTES_MAX: u64 = 256 << 20;

impl LogCommand for log::SaveProgress {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, upload_id, from_offset: _, to_offset, header: _, parts: _ } = *self;
        let number = largest(caller, [upload_id, to_offset]);
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Adds, [number], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let caller = fields::caller(at, self.caller)?;
        validate(self)?;
        let upload = UploadId::new(self.upload_id);
        let user = caller.id;
        let session = progress::authorize(at.tables, caller, upload)?;
        if session.state != State::Open {
            let message = format!("upload {upload} has ended");
            return Err(Refusal::new(Kind::Conflict, ErrorCode::UploadEnded, message).into());
        }
        let stored = progress::of_upload(at.tables, upload)?.map(|progress| progress.offset);
        progress::check_offset(stored.unwrap_or(0), self.from_offset)?;
        if progress::used_bytes(at.tables, user)? >= USER_BYTES_MAX {
            let refusal = Refusal::new(Kind::Full, ErrorCode::TooManyUploads, "you have too many resumable uploads");
            return Err(refusal.hint("abort some of them, or wait until they expire").into());
        }
        if stored.is_some() {
            let statement = "UPDATE upload_progress SET offset_bytes = ?2 WHERE upload_id = ?1";
            row::execute(at.tables, statement, (sql(upload), sql(self.to_offset)))?;
        } else {
            Progress { upload, user, offset: self.to_offset, header: self.header.to_vec() }.insert(at.tables)?;
        }
        // A single statement with REPLACE would skip the trigger that subtracts the deleted row from the stored totals.
        let delete = "DELETE FROM progress_parts WHERE upload_id = ?1 AND number = ?2";
        let insert = "INSERT INTO progress_parts (upload_id, number, user_id, part) VALUES (?1, ?2, ?3, ?4)";
        for part in &self.parts {
            row::execute(at.tables, delete, (sql(upload), part.index))?;
            row::execute(at.tables, insert, (sql(upload), part.index, sql(user), part.content.as_ref()))?;
        }
        session::touch(at.tables, upload, session.login, at.now)?;
        Ok(DONE)
    }
}

/// Checks the limits of one command. The proposer calls this too, to keep oversized commands out of the log.
pub(crate) fn validate(command: &log::SaveProgress) -> Result<(), Refusal> {
    let problem = if command.to_offset < command.from_offset {
        "the offset of an upload cannot decrease".to_owned()
    } else if command.header.len() > HEADER_BYTES_MAX {
        format!("the header of a resumable upload may have at most {HEADER_BYTES_MAX} bytes")
    } else if command.parts.len() > PARTS_PER_COMMAND_MAX {
        format!("one request may save at most {PARTS_PER_COMMAND_MAX} parts")
    } else if command.parts.iter().any(|part| part.index >= PARTS_PER_UPLOAD_MAX || part.content.len() > PART_BYTES_MAX)
    {
        format!("a resumable upload may save at most {PARTS_PER_UPLOAD_MAX} parts of {PART_BYTES_MAX} bytes each")
    } else {
        return Ok(());
    };
    Err(Refusal::invalid(ErrorCode::Invalid, problem))
}
