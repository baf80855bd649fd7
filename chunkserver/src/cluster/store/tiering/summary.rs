//! Rows of tiers, and the totals that the leader's loops and reports need.

use common::time::ClusterTime;
use proto::tier::v1 as wire;
use raft_server::recovery;
use raft_server::row::{self, Encoded, TableRow, sql};
use rusqlite::Connection;

use super::chunks::{self, Task};
use super::{objects, queue};
use crate::cluster::store::counter::{NAMES_TIMELINE, TIER_POLICY, USES_ERASURE};
use crate::cluster::store::safeguard::{self, Target};
use crate::cluster::store::upgrade;

raft_server::row! {
    #[derive(Clone, Default)]
    pub(crate) struct TierRow in tiers {
        pub(crate) id: u64 = tier,
        pub(crate) definition: Encoded<wire::Definition>,
        pub(crate) verification: Encoded<wire::Verification>,
        pub(crate) objects: u64,
        pub(crate) bytes: u64,
    }
}

raft_server::row! {
    /// The number and total size of the chunks that have the same `wanted`, `tier`, `damaged`, `moved` and `task`.
    struct Total in tier_totals {
        wanted: u64,
        tier: u64,
        damaged: bool,
        moved: bool,
        task: Task,
        chunks: u64,
        bytes: u64,
    }
}

/// The tiers and their totals. Empty if neither tiers nor erasure coding need policies.
#[derive(Default)]
pub(crate) struct Summary {
    pub(crate) tiers: Vec<TierRow>,
    pub(crate) policy_revision: u64,
    pub(crate) has_unassigned: bool,
    /// See [`is_held`].
    pub(crate) is_held: bool,
    /// The ids of the tiers that are [read-only](is_read_only).
    pub(crate) read_only: Vec<u64>,
    /// The ids of the tiers that hold unencrypted chunks.
    pub(crate) unencrypted: Vec<u64>,
    totals: Vec<Total>,
    /// For each tier with pending moves, the time at which the next move is due.
    next_moves: Vec<(u64, ClusterTime)>,
}

/// Whether the tables may have lost committed changes, for example in a rebuild. While this is true, nothing is moved,
/// released or deleted (P6).
pub(crate) fn is_held(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(!safeguard::allows(tables, Target::RedundantForm)?)
}

/// Whether this cluster or the names group was rebuilt after the tier `id` was last taken over. The original may still
/// be running: it needs objects that these tables do not list, and deletes objects that they do list (P14).
pub(crate) fn is_read_only(tables: &Connection, id: u64) -> rusqlite::Result<bool> {
    if upgrade::is_below(tables, upgrade::TIER_TAKEOVER)? {
        return Ok(false);
    }
    let owner = find(tables, id)?.and_then(|tier| tier.definition.0.owner).unwrap_or_default();
    Ok(recovery::TIMELINE.get(tables)? > owner.cluster_timeline || NAMES_TIMELINE.get(tables)? > owner.names_timeline)
}

/// Whether a bucket has an erasure policy, or chunks may still follow an earlier one.
pub(in crate::cluster::store) fn uses_erasure(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(!upgrade::is_below(tables, upgrade::ERASURE)?
        && (USES_ERASURE.get(tables)? > 0
            || row::first::<u64>(tables, "SELECT chunks FROM stripe_totals", [])?.is_some()))
}

pub(crate) fn find(tables: &Connection, id: u64) -> rusqlite::Result<Option<TierRow>> {
    row::first(tables, "SELECT * FROM tiers WHERE tier = ?1", [sql(id)])
}

pub(in crate::cluster::store) fn set(tables: &Connection, tier: &TierRow) -> rusqlite::Result<()> {
    delete(tables, tier.id)?;
    tier.insert(tables)
}

pub(in crate::cluster::store) fn delete(tables: &Connection, id: u64) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM tiers WHERE tier = ?1", [sql(id)])
}

impl Summary {
    pub(crate) fn read(tables: &Connection) -> rusqlite::Result<Self> {
        let tiers: Vec<TierRow> = row::all(tables, "SELECT * FROM tiers ORDER BY tier", [])?;
        if tiers.is_empty() && !uses_erasure(tables)? {
            return Ok(Self::default());
        }
        let (mut next_moves, mut unencrypted, mut read_only) = (Vec::new(), Vec::new(), Vec::new());
        for tier in &tiers {
            read_only.extend(is_read_only(tables, tier.id)?.then_some(tier.id));
            unencrypted.extend(objects::unencrypted(tables, tier.id, 1)?.first().map(|_| tier.id));
            next_moves.extend(
                chunks::pending_moves(tables, tier.id, 1)?.iter().filter_map(|it| Some((tier.id, it.move_at?))),
            );
        }
        Ok(Self {
            tiers,
            policy_revision: TIER_POLICY.get(tables)?,
            has_unassigned: queue::has_work(tables)?,
            is_held: is_held(tables)?,
            totals: row::all(tables, "SELECT * FROM tier_totals", [])?,
            read_only,
            next_moves,
            unencrypted,
        })
    }

    pub(crate) fn tier(&self, id: u64) -> Option<&TierRow> {
        self.tiers.iter().find(|tier| tier.id == id)
    }

    /// Considers the chunks that need `task`, and returns the tiers that their policies name. A tier can occur more
    /// than once.
    pub(crate) fn tiers_with(&self, task: Task) -> impl Iterator<Item = u64> {
        self.totals.iter().filter(move |total| total.task == task).map(|total| total.wanted)
    }

    pub(crate) fn has_moves_due(&self, id: u64, now: ClusterTime) -> bool {
        self.next_moves.iter().any(|(tier, at)| *tier == id && *at <= now)
    }

    /// Whether no chunk or object refers to `tier`. False while the tables may be missing some objects.
    pub(crate) fn is_unused(&self, tier: &TierRow) -> bool {
        !self.is_held && tier.objects == 0 && self.totals.iter().all(|total| total.wanted != tier.id)
    }

    pub(crate) fn usage(&self, tier: &TierRow) -> wire::Usage {
        let sum = |is_counted: &dyn Fn(&Total) -> bool| {
            let counted = self.totals.iter().filter(|total| is_counted(total));
            counted.fold((0, 0), |(chunks, bytes), total| (chunks + total.chunks, bytes + total.bytes))
        };
        let (waiting_chunks, waiting_bytes) = sum(&|total| total.wanted == tier.id && total.task == Task::Upload);
        let (moved_chunks, moved_bytes) = sum(&|total| total.tier == tier.id && total.moved);
        wire::Usage {
            objects: tier.objects,
            bytes: tier.bytes,
            waiting_chunks,
            waiting_bytes,
            moved_chunks,
            moved_bytes,
            damaged_chunks: sum(&|total| total.tier == tier.id && total.damaged).0,
            verification: Some(tier.verification.0),
            // Only the leader knows these.
            archived_objects: 0,
            unreplicated_objects: 0,
        }
    }
}
