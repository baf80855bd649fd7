//! Permanently deletes versions whose content is lost.
//!
//! Invariant (P6): the clusters confirm each loss once more before the deletion is committed.

use common::error::Kind;
use common::ids::VersionId;
use proto::error::{ErrorCode, RpcError};
use proto::loss::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::context::names_group::unexpected_reply;
use crate::core::refusal::Refusal;
use crate::losses::apply::write_off::unconfirmed_recovery;
use crate::losses::verify::verify;
use crate::model::versions::{loss, references};

const HOLDERS_MAX: usize = 100;

pub(crate) async fn handle(call: Call, request: wire::WriteOffRequest) -> Result<wire::WriteOffReply, RpcError> {
    let (context, holders) = (&call.context, request.holders);
    let session = LoginSession::authenticate(&call).await?;
    session.require_admin(context, "write off lost content").await?;
    if holders.len() > HOLDERS_MAX {
        return Err(
            Refusal::invalid(ErrorCode::TooMany, format!("at most {HOLDERS_MAX} versions in one request")).into()
        );
    }
    // Only its reports show that a cluster has reopened its recovery.
    if !context.backup_status().await?.unconfirmed.is_empty() {
        return Err(unconfirmed_recovery().into());
    }
    let ids: Vec<u64> = holders.iter().map(|holder| convert::check_number(holder.version)).collect::<Result<_, _>>()?;
    let find_recorded = move |tables: &Connection| {
        let mut recorded = Vec::new();
        for id in ids {
            for blob in references::blobs_of(tables, VersionId::new(id))? {
                recorded.extend(loss::of_blob(tables, blob)?.map(|_| blob));
            }
        }
        Ok(recorded)
    };
    if verify(context, call.scan(find_recorded).await?, None).await?.require_answers()?.unknown > 0 {
        let error =
            RpcError::new(Kind::Retry, ErrorCode::Busy, "repair is examining the remaining copies of these files");
        return Err(error.hint("run the command again in a minute; `dbfs heal status` shows the progress"));
    }
    let command = log::WriteOff { caller: Some(session.to_log_caller()), source: Some(call.trail.source()), holders };
    let Reply::Worked(worked) = session.propose(&call, Command::WriteOff(command)).await? else {
        return Err(unexpected_reply());
    };
    context.trash_due.notify_one();
    Ok(wire::WriteOffReply { written_off: worked.count })
}
