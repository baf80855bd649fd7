//! Applies `ChangeDelegations`. Only a grant raises a kind, so the other changes are safe however late they commit.

use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::mounts::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_delegations::Change;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::row::{Encoded, NUMBER_MAX, TableRow};

use crate::core::delegation::demand::prefix_of;
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand, largest};
use crate::model::counter;
use crate::model::delegations::table::{self, Delegation, StoredKind};
use crate::model::delegations::{terms, unsent};
use crate::model::error::ApplyError;
use crate::model::fields::caller;

impl LogCommand for log::ChangeDelegations {
    fn declare(&self) -> Declaration<'_> {
        // The changes check their ids, and clamp their times.
        let Self { caller, trust_millis: _, change: _ } = *self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [largest(caller, [])], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let lower = |kept: &wire::Delegation| table::lower(at.tables, kept.id, kept.kind());
        match &self.change {
            Some(Change::Grant(asked)) => return grant(at, self, asked).map(Reply::Delegated),
            Some(Change::GiveBack(returned)) => {
                let caller = caller(at, self.caller)?;
                for own in table::of_mount(at.tables, returned.mount_id)?.iter().filter(|row| row.belongs_to(caller)) {
                    returned.delegations.iter().filter(|kept| kept.id == own.id).try_for_each(lower)?;
                }
            }
            Some(Change::Recall(recall)) => table::recall(at.tables, recall)?,
            Some(Change::Revoke(revoked)) => revoked.delegations.iter().try_for_each(lower)?,
            Some(Change::Unsent(report)) => {
                if let Some(row) = table::by_id(at.tables, report.delegation_id.min(NUMBER_MAX))? {
                    unsent::insert(at.tables, &row, &report.paths)?;
                }
            }
            None => return Err(Refusal::invalid(ErrorCode::Invalid, "the command has no change").into()),
        }
        Ok(DONE)
    }
}

fn grant(
    at: ApplyContext<'_>,
    command: &log::ChangeDelegations,
    asked: &wire::DelegateRequest,
) -> Result<wire::DelegateReply, ApplyError> {
    let caller = caller(at, command.caller)?;
    let trust_millis = u32::try_from(command.trust_millis).unwrap_or(u32::MAX);
    let refused = wire::DelegateReply { delegation: None, trust_millis: trust_millis.into() };
    let Some(offer) = terms::offer(at, caller, asked)? else { return Ok(refused) };
    let row = Delegation {
        bucket: offer.bucket,
        id: counter::DELEGATION.next(at.tables)?,
        mount: asked.mount_id,
        user: caller.id,
        login: Encoded(command.caller.unwrap_or_default()),
        prefix: prefix_of(offer.path.as_str()),
        kind: StoredKind(offer.kind),
        allowed: StoredKind(offer.kind),
        is_urgent: false,
        may_write: offer.may_write,
        trust_millis,
    };
    row.insert(at.tables)?;
    Ok(wire::DelegateReply { delegation: Some(wire::Delegation { id: row.id, kind: offer.kind.into() }), ..refused })
}
