//! Plans the next step of the conversions from the tables and the disks' free space. Changes nothing.
//!
//! Invariant (P10, P11): a bounded amount of data is stored in both forms, and no conversion fills a disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::ids::{AttemptId, NodeId};
use common::lifecycle::Replica;
use common::time::ClusterTime;
use proto::COPIES_DEFAULT;
use proto::erasure::{Code, Fragment, Layout};
use rusqlite::Connection;

use crate::cluster::core::redundancy::Copy;
use crate::cluster::core::stripe::{Target, place};
use crate::cluster::store::apply::may_release_fragments;
use crate::cluster::store::overview::Overview;
use crate::cluster::store::stripe::{self, Stripe, StripeRow, Task};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{replica, tiering};

/// Limit on the chunks that are converted in one direction at once.
const CHUNKS_MAX: u32 = 256;
/// Limit on the bytes that are being coded at once.
const BYTES_MAX: u64 = 1 << 30;
/// Limit on the bytes verified in one step, so that the nodes get new work in between.
const VERIFIED_BYTES_MAX: u64 = 256 << 20;
/// A conversion is aborted after this many leases per fragment.
const TRIES_MAX: u32 = 3;

/// The chunks for each list of `ConvertChunks`.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) begin: Vec<AttemptId>,
    /// These can be finished once they are verified.
    pub(crate) complete: Vec<(AttemptId, Code)>,
    pub(crate) revert: Vec<AttemptId>,
    pub(crate) release: Vec<AttemptId>,
    pub(crate) abort: Vec<AttemptId>,
    /// Whether some conversion is aborted for another reason than a lack of nodes or space.
    pub(crate) has_failures: bool,
    /// The node and the disk for each fragment that is yet to be written.
    pub(crate) waiting: BTreeMap<AttemptId, (NodeId, i64)>,
    /// The chunks whose coding had begun, and continues.
    pub(crate) continued: BTreeSet<AttemptId>,
    /// Where the next search for fragments to release continues.
    pub(crate) released_to: Option<AttemptId>,
    pub(crate) held_because: Option<String>,
}

pub(crate) struct Planner {
    pub(crate) overview: Arc<Overview>,
    pub(crate) topology: Arc<ClusterTopology>,
    pub(crate) targets: Vec<Target>,
    pub(crate) now: ClusterTime,
    /// How many fragments of each chunk were leased.
    pub(crate) leases: BTreeMap<AttemptId, u32>,
    /// Whether repair has chunks to copy, reverted ones included.
    pub(crate) is_repairing: bool,
    /// The tiers that chunks may rely on.
    pub(crate) working_tiers: BTreeSet<u64>,
    pub(crate) plan: Plan,
}

impl Planner {
    pub(crate) fn plan(mut self, tables: &Connection) -> rusqlite::Result<Plan> {
        self.continue_coding(tables)?;
        self.release(tables)?;
        self.begin(tables)?;
        if !self.is_repairing {
            self.revert(tables)?;
        }
        Ok(self.plan)
    }

    fn continue_coding(&mut self, tables: &Connection) -> rusqlite::Result<()> {
        let mut verified_bytes = 0;
        for row in stripe::with_task(tables, Task::Finish, AttemptId::MIN, CHUNKS_MAX)? {
            let Some(stripe) = Stripe::read(tables, row.attempt)?.map(|it| it.copies(&self.topology)) else { continue };
            let (code, leases) = (stripe.code, self.leases.get(&row.attempt).copied().unwrap_or(0));
            let has_failed = leases > TRIES_MAX * code.width() || !stripe.has_source();
            self.plan.has_failures |= has_failed;
            let continues = !has_failed && self.place(row, code, &stripe.fragments);
            if continues {
                self.plan.continued.insert(row.attempt);
            } else if may_release_fragments(tables, &self.topology, row.attempt)? {
                self.plan.abort.push(row.attempt);
            }
            if continues && stripe.has_enough(code.width()) && verified_bytes < VERIFIED_BYTES_MAX {
                verified_bytes += row.length;
                self.plan.complete.push((row.attempt, code));
            }
        }
        Ok(())
    }

    fn begin(&mut self, tables: &Connection) -> rusqlite::Result<()> {
        let (mut chunks, mut bytes) = self.overview.stripes.sum(&[Task::Finish]);
        for code in self.overview.stripes.due_codes(self.now) {
            // A drain drops replicas only while nothing is being copied.
            if self.topology.is_draining() {
                self.plan.held_because = Some("a node or a disk is being drained".to_owned());
                break;
            }
            for row in stripe::waiting(tables, code, CHUNKS_MAX)? {
                if row.due > self.now || chunks >= CHUNKS_MAX.into() || bytes >= BYTES_MAX {
                    break;
                }
                if !self.topology.copies(&replica::of_attempt(tables, row.attempt)?).iter().any(Copy::is_good) {
                    // Repair may be about to fetch the chunk from its tier.
                    self.plan.has_failures |= tiering::chunks::find_with_record(tables, row.attempt)?.is_none();
                    self.plan.abort.push(row.attempt);
                } else if self.place(row, code, &[]) {
                    self.plan.begin.push(row.attempt);
                    (chunks, bytes) = (chunks + 1, bytes + row.length);
                } else {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Plans a disk for each fragment that has no copy in `existing`. Returns false if one finds no disk.
    fn place(&mut self, row: StripeRow, code: Code, existing: &[Vec<Copy>]) -> bool {
        let length = Layout { code, length: row.length }.fragment_bytes();
        for copy in existing.iter().flatten().filter(|copy| copy.state == Replica::Writing) {
            let target = self.targets.iter_mut().filter(|target| target.usage.disk == copy.disk);
            target.for_each(|target| target.spare_bytes = target.spare_bytes.saturating_sub(length));
        }
        let is_placed = |copy: &Copy| copy.counts() || copy.state == Replica::Writing;
        // A copy on a failing or draining disk must be replaced, but still occupies its node.
        let placed = existing.iter().flatten().filter(|copy| is_placed(copy) || copy.is_good());
        let mut siblings = self.topology.domains_of(placed.map(|copy| copy.node));
        let is_missing = |it: &Fragment| existing.get(it.number as usize).is_none_or(|all| !all.iter().any(is_placed));
        let mut missing: Vec<Fragment> = code.fragments(row.attempt).filter(is_missing).collect();
        // Readers use the data fragments, so the same nodes must not always get the parity.
        let turn = row.attempt.sequence() as usize % missing.len().max(1);
        missing.rotate_left(turn);
        let disks = missing.iter().map(|it| Some((it.id(), place(&mut self.targets, &mut siblings, length)?)));
        let Some(disks) = disks.collect::<Option<Vec<_>>>() else {
            self.hold(&format!("the code {code}"), code.width());
            return false;
        };
        self.plan.waiting.extend(disks);
        true
    }

    fn hold(&mut self, subject: &str, needed: u32) {
        let live = BTreeSet::from_iter(self.targets.iter().map(|target| target.domain.node)).len();
        self.plan.held_because = Some(match live < needed as usize {
            true => format!("{subject} needs {needed} nodes, but only {live} are live"),
            false => {
                format!("{subject} needs {needed} nodes with free space, but disks are nearly full or refuse writes")
            }
        });
    }

    fn revert(&mut self, tables: &Connection) -> rusqlite::Result<()> {
        for row in stripe::with_task(tables, Task::Revert, AttemptId::MIN, CHUNKS_MAX)? {
            // Repair chooses the nodes, so this only estimates whether the replicas fit.
            let (copies, mut chosen) = (row.replaced_copies.min(COPIES_DEFAULT), Vec::new());
            let length = row.length * u64::from(row.replaced_copies) / u64::from(copies);
            if !(0..copies).all(|_| place(&mut self.targets, &mut chosen, length).is_some()) {
                self.hold("converting back to replicas", copies);
                break;
            }
            self.plan.revert.push(row.attempt);
        }
        Ok(())
    }

    fn release(&mut self, tables: &Connection) -> rusqlite::Result<()> {
        let rows =
            stripe::with_task(tables, Task::Release, self.plan.released_to.unwrap_or(AttemptId::MIN), CHUNKS_MAX)?;
        self.plan.released_to = rows.last().filter(|_| rows.len() == CHUNKS_MAX as usize).map(|row| row.attempt);
        for row in rows {
            let record = tiering::chunks::find(tables, row.attempt)?.filter(|record| record.moved);
            let is_due = record.is_none_or(|record| row.due <= self.now && self.working_tiers.contains(&record.tier));
            if is_due && may_release_fragments(tables, &self.topology, row.attempt)? {
                self.plan.release.push(row.attempt);
            } else if record.is_some_and(|record| !self.working_tiers.contains(&record.tier)) {
                self.plan.held_because =
                    Some("chunks keep their fragments while their tier is failing or read-only".to_owned());
            } else if record.is_none() {
                let stripe = Stripe::read(tables, row.attempt)?;
                self.plan.has_failures |= stripe.is_some_and(|it| it.copies(&self.topology).equivalent_copies() == 0);
            }
        }
        Ok(())
    }
}
