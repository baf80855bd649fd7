//! Stores a small file with its content: opens and publishes an upload in one command.
//!
//! Invariant (P4): an idempotency key maps to one session, as in `open_upload.rs`. If the file is refused, nothing is
//! stored under the key, so that the client can reuse the key for an ordinary upload.

use common::ids::{ClusterGeneration, UploadId};
use common::lifecycle::Session as State;
use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;

use super::open_upload::{admit_key, answer_retry, new_session};
use super::publish::plan;
use super::requirements::{largest_in_upload, level_of_upload};
use crate::core::refusal::Refusal;
use crate::model::access::user;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::upload_event;
use crate::model::buckets::bucket::Bucket;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::command::{ApplyResult, Audit, Declaration, Effects, LogCommand, RpcReply};
use crate::model::error::ApplyError;
use crate::model::fields::parse_key;
use crate::model::uploads::session::{self, End, UploadSession, UploadTerms};
use crate::model::versions::content::{self, InlineStorage, check_inline};
use crate::model::{command_cache, counter};

impl LogCommand for log::PutFile {
    fn declare(&self) -> Declaration<'_> {
        let Self {
            upload,
            content,
            digest: _,
            modified_wall_millis,
            trash_keep_millis: _,
            copies: _,
            inline_bytes_max: _,
        } = self;
        Declaration {
            level: upload.as_ref().map_or(FeatureLevel::FIRST, level_of_upload),
            space: SpaceUse::Adds,
            largest_number: upload.as_ref().map_or(0, largest_in_upload).max(*modified_wall_millis),
            audit: upload.as_ref().map_or(Audit::None, |upload| {
                Audit::of(upload.caller, move |_| Ok(upload_event(&upload.path, content.len() as u64)))
            }),
            effects: Effects::WATCHED,
            reply: RpcReply::Proposed,
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        command_cache::run(at.tables, || apply(at, self)).map(Reply::Upload)
    }
}

fn apply(at: ApplyContext<'_>, command: &log::PutFile) -> Result<log::UploadState, ApplyError> {
    let upload =
        command.upload.as_ref().ok_or_else(|| Refusal::invalid(ErrorCode::Key, "the command has no upload"))?;
    let (_, caller) = user::caller(at.tables, upload.caller)?;
    let key = parse_key(&upload.idempotency_key)?;
    if let Some(found) = session::by_key(at.tables, caller.id, key)? {
        return answer_retry(at, caller, &found, upload);
    }
    admit_key(at, upload)??;
    let session =
        new_session(at, UploadId::new(0), caller.id, key, ClusterNumber::NONE, ClusterGeneration::default(), upload);
    let item = log::PublishItem {
        upload_id: 0,
        size: command.content.len() as u64,
        digest: command.digest.clone(),
        modified_wall_millis: command.modified_wall_millis,
        opening: None,
        replica: None,
        kept: None,
    };
    let plan = plan(at, &session, &item, command.trash_keep_millis)?;
    let Bucket { copies, owner, .. } = *plan.bucket();
    check_inline(
        at,
        plan.bucket(),
        item.size,
        InlineStorage { copies: command.copies, bytes_max: command.inline_bytes_max },
    )?;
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
