//! Dates the access keys without a creation time by their age on the wall clock, so that each keeps the time that it
//! has left. A clock that is behind a key's creation would shorten its life, so such a key stays undated.

use common::time::ClusterTime;
use consensus::SpaceUse;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;

use crate::model::access::expiry::{record_creation, undated};
use crate::model::apply_context::ApplyContext;
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand};
use crate::model::levels;

impl LogCommand for log::DateKeys {
    fn declare(&self) -> Declaration<'_> {
        let Self { wall_millis } = *self;
        Declaration::without_record(levels::WALL_EXPIRY, SpaceUse::Frees, [wall_millis], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let mut count = 0;
        for key in undated(at.tables)? {
            if let Some(age) = self.wall_millis.checked_sub(key.created_wall_millis) {
                record_creation(at.tables, key.id, ClusterTime::from_millis(at.now.as_millis().saturating_sub(age)))?;
                count += 1;
            }
        }
        Ok(Reply::Worked(log::Worked { count, ..log::Worked::default() }))
    }
}
