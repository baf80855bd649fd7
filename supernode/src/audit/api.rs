//! Reads the audit log, and commits the records that followers deliver.

use common::path::RemotePath;
use prost::Message;
use proto::access::v1 as wire;
use proto::audit::v1::{AppendReply, AppendRequest, Record};
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::context::memory::audit_queue::BATCH_RECORDS_MAX;
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::audit::audit_log;
use crate::model::counter;

/// A page ends once its records take this many bytes.
const PAGE_BYTES: usize = 1 << 20;

pub(crate) async fn read(call: Call, request: wire::ReadAuditRequest) -> Result<wire::ReadAuditReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let path = (!request.path.is_empty()).then(|| convert::parse_path(&request.path)).transpose()?;
    let rows_max = call.context.config.limits.page_rows_max;
    let query = move |tables: &rusqlite::Connection| {
        check(session.caller(tables)?, Action::Administer("read the audit log"))?;
        let (mut records, mut bytes) = (Vec::new(), 0);
        for (record, rows) in audit_log::after(tables, request.after, rows_max)?.zip(1..) {
            let record = record?;
            let position = record.sequence;
            if matches(&request, path.as_ref(), &record) {
                bytes += record.encoded_len();
                records.push(record);
            }
            if rows == rows_max || bytes >= PAGE_BYTES {
                return Ok(wire::ReadAuditReply { records, position, more: true });
            }
        }
        Ok(wire::ReadAuditReply { records, position: counter::AUDIT.get(tables)?, more: false })
    };
    call.scan(query).await
}

fn matches(filter: &wire::ReadAuditRequest, path: Option<&RemotePath>, record: &Record) -> bool {
    let equals = |wanted: &str, text: &str| wanted.is_empty() || wanted.eq_ignore_ascii_case(text);
    let is_within = |text: &str| path.is_none_or(|path| text.parse().is_ok_and(|other| path.contains(&other)));
    let (object, target_key) = (record.action.split('.').next(), record.target.strip_prefix("key:"));
    (record.denied || !filter.denied_only)
        && record.source.as_ref().map_or(0, |source| source.wall_millis) >= filter.since_wall_millis
        && equals(&filter.user, &record.user)
        && (equals(&filter.access_key_id, &record.access_key_id)
            || equals(&filter.access_key_id, target_key.unwrap_or("")))
        && (equals(&filter.action, &record.action) || equals(&filter.action, object.unwrap_or("")))
        && (is_within(&record.path) || is_within(&record.target))
}

pub(crate) async fn append(call: Call, request: AppendRequest) -> Result<AppendReply, RpcError> {
    call.require_supernode()?;
    call.context.require_leader()?;
    if request.records.len() > BATCH_RECORDS_MAX {
        let message = format!("at most {BATCH_RECORDS_MAX} audit records in one request");
        return Err(Refusal::invalid(ErrorCode::TooMany, message).into());
    }
    let AppendRequest { records, batch } = request;
    call.context.propose(Command::AppendAudit(log::AppendAudit { records, batch }), None).await?;
    Ok(AppendReply {})
}
