//! Begins, renews and aborts the folds of a cluster, and trims folded patches.

use std::time::Duration;

use common::time::ClusterTime;
use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::row::TableRow;
use rusqlite::Connection;

use super::plan::{may_begin, open_session};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::clusters::cluster::Cluster;
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::counter::PATCH_BYTES;
use crate::model::fields::cluster;
use crate::model::levels;
use crate::model::patches::base::Base;
use crate::model::patches::chain::{self, Chain, Position};
use crate::model::patches::fold::{self, Fold};
use crate::model::patches::{member, trim};
use crate::model::safeguard::{self, Target};
use crate::model::uploads::session::{self, End};
use crate::uploads::apply::open_upload::open_internal;

const BACKOFF_FIRST: Duration = Duration::from_millis(500);
/// The longest backoff is this value plus 1 s per 16 MiB of the file, because a failed fold may have written all of it.
const BACKOFF_MAX: Duration = Duration::from_secs(15);
/// One command trims bases until it has reached either limit.
const TRIMMED_BASES_MAX: u64 = 100;
const TRIMMED_BYTES_MAX: u64 = 4 << 20;

impl LogCommand for log::LeaseFolds {
    fn declare(&self) -> Declaration<'_> {
        let Self { cluster_id: _, running: _, begun } = self;
        let level = levels::needed_if(begun.iter().any(|position| position.is_postponed), levels::FOLD_RULES);
        let numbers = begun.iter().flat_map(|position| [position.chain_id, position.sequence]);
        // A fold adds a few rows, and then frees those of its patches.
        Declaration::without_record(level, SpaceUse::Concludes, numbers, Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let cluster = cluster(at, &self.cluster_id)?;
        if cluster.retired {
            return Err(Refusal::retired(&cluster.name).into());
        }
        for fold in fold::of_cluster(at.tables, cluster.number)? {
            match open_session(at.tables, fold)? {
                Some(open) if self.running.contains(&open.id.get()) => {
                    session::touch(at.tables, open.id, open.login, at.now)?
                }
                _ => abort(at, fold)?,
            }
        }
        for asked in &self.begun {
            let Some(chain) = chain::by_id(at.tables, asked.chain_id)? else { continue };
            match asked.sequence {
                sequence if asked.is_postponed && sequence == chain.head => chain.postpone(at.tables)?,
                _ if asked.is_postponed => {}
                0 if member::is_head_in_trash(at.tables, &chain)? => chain.postpone(at.tables)?,
                0 => begin(at, &cluster, chain.position())?,
                sequence => begin(at, &cluster, Position { chain: chain.id, sequence })?,
            }
        }
        Ok(DONE)
    }
}

fn begin(at: ApplyContext<'_>, cluster: &Cluster, position: Position) -> rusqlite::Result<()> {
    let Some(member) = member::at(at.tables, position)? else { return Ok(()) };
    if !may_begin(at.tables, position, at.now)? {
        return Ok(());
    }
    if let Some(overdue) = fold::of_chain(at.tables, position.chain)? {
        abort(at, overdue)?;
    }
    if fold::finish_inline(at, member)? {
        return Ok(());
    }
    let Position { chain, sequence } = position;
    let upload = open_internal(at, cluster)?;
    Fold { upload, cluster: cluster.number, chain, sequence, size_bytes: member.size_bytes }.insert(at.tables)
}

fn abort(at: ApplyContext<'_>, fold: Fold) -> rusqlite::Result<()> {
    if let Some(open) = open_session(at.tables, fold)? {
        session::end(at.tables, &open, &End::Aborted { recorded: false }, at.now)?;
    }
    fold.remove(at.tables)?;
    let chain = chain::referenced(at.tables, fold.chain)?;
    let longest = BACKOFF_MAX + Duration::from_secs(fold.size_bytes >> 24);
    let retry_at = at.now + BACKOFF_FIRST.saturating_mul(2_u32.saturating_pow(chain.failures)).min(longest);
    Chain { failures: chain.failures.saturating_add(1), retry_at, ..chain }.store(at.tables)
}

impl LogCommand for log::TrimPatches {
    fn declare(&self) -> Declaration<'_> {
        let Self { is_urgent: _ } = self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let before = PATCH_BYTES.get(at.tables)?;
        let mut worked = log::Worked::default();
        while !worked.more
            && let Some(base) = next_to_trim(at.tables, at.now, *self)?
        {
            trim::remove(at.tables, base)?;
            worked.count += 1;
            worked.bytes = before.saturating_sub(PATCH_BYTES.get(at.tables)?);
            worked.more = worked.count >= TRIMMED_BASES_MAX || worked.bytes >= TRIMMED_BYTES_MAX;
        }
        Ok(Reply::Worked(worked))
    }
}

/// A folded base and its patches are a surplus copy of the content, which a recovery may still need (P6).
pub(super) fn next_to_trim(
    tables: &Connection,
    now: ClusterTime,
    command: log::TrimPatches,
) -> rusqlite::Result<Option<Base>> {
    if safeguard::allows(tables, Target::SurplusCopy)? { trim::next(tables, now, command.is_urgent) } else { Ok(None) }
}
