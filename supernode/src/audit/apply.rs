//! Stores the audit records that a supernode has queued.

use proto::names_log::v1 as log;

use crate::model::access::key_use;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_log;

pub(crate) fn append(at: ApplyContext<'_>, command: log::AppendAudit) -> rusqlite::Result<log::Done> {
    if command.batch.map_or(Ok(true), |batch| audit_log::begin_batch(at.tables, batch))? {
        for record in command.records {
            key_use::record(at.tables, &record)?;
            audit_log::append(at.tables, record)?;
        }
    }
    Ok(log::Done {})
}
