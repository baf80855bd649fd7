//! Stores the audit records that a supernode has queued, and trims the log.

use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;

use crate::model::access::key_use;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::class::is_order;
use crate::model::audit::event::Event;
use crate::model::audit::{audit_log, eviction};
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::levels;

impl LogCommand for log::AppendAudit {
    fn declare(&self) -> Declaration<'_> {
        let Self { records, batch } = self;
        // Operators must be able to act on a full disk, and their requests are few.
        let space = if records.iter().all(is_order) { SpaceUse::Frees } else { SpaceUse::Concludes };
        Declaration::without_record(levels::needed_if(batch.is_some(), levels::AUDIT_RULES), space, [], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        if self.batch.map_or(Ok(true), |batch| audit_log::begin_batch(at.tables, batch))? {
            for record in &self.records {
                key_use::record(at.tables, record)?;
                audit_log::append(at.tables, Event::of_queued(record.clone()))?;
            }
        }
        Ok(DONE)
    }
}

impl LogCommand for log::TrimAudit {
    fn declare(&self) -> Declaration<'_> {
        let Self { bytes_max: _ } = self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        eviction::trim(at.tables, self.bytes_max)?;
        Ok(DONE)
    }
}
