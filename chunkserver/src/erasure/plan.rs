//! Plans the next step of the conversions from the tables and the disks' free space. Changes nothing.
//!
//! Invariant (P10, P11): a bounded amount of data is stored in both forms, and no conversion fills a disk.
//! A conversion that would lower the tolerance of its chunk is skipped (`store/tolerance.rs`), and delays no other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::ids::AttemptId;
use common::lifecycle::Replica;
use common::time::ClusterTime;
use proto::COPIES_DEFAULT;
use proto::erasure::v1::Tolerance;
use proto::erasure::{Code, Fragment, Layout};
use rusqlite::Connection;

use crate::cluster::core::redundancy::Copy;
use crate::cluster::core::stripe::{Target, place};
use crate::cluster::core::verifications::PlannedDrop;
use crate::cluster::repair::moves::CopyTarget;
use crate::cluster::store::apply::may_release_fragments;
use crate::cluster::store::overview::Overview;
use crate::cluster::store::stripe::{self, Stripe, StripeRow, Task};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{chunk, manifest, origin, remaining, replica, tiering, tolerance};

/// Limit on the chunks that are converted in one direction at once.
const CHUNKS_MAX: u32 = 256;
/// Limit on the bytes that are being coded at once.
const BYTES_MAX: u64 = 1 << 30;
/// Limit on the bytes verified in one step, so that the nodes get new work in between.
const VERIFIED_BYTES_MAX: u64 = 256 << 20;
/// A conversion is aborted after this many leases per fragment.
const TRIES_MAX: u32 = 3;

/// A chunk whose fragments are all written.
pub(crate) struct CompleteStripe {
    pub(crate) attempt: AttemptId,
    pub(crate) code: Code,
}

/// The chunks for each list of `ConvertChunks`.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) begin: Vec<AttemptId>,
    /// These can be finished once they are verified.
    pub(crate) complete: Vec<CompleteStripe>,
    pub(crate) revert: Vec<AttemptId>,
    pub(crate) release: Vec<PlannedDrop<AttemptId>>,
    pub(crate) abort: Vec<PlannedDrop<AttemptId>>,
    /// Whether some conversion is aborted for another reason than a lack of nodes or space.
    pub(crate) has_failures: bool,
    /// The node and the disk for each fragment that is yet to be written.
    pub(crate) waiting: BTreeMap<AttemptId, CopyTarget>,
    /// The chunks whose coding had begun, and continues or waits to be aborted.
    pub(crate) continued: BTreeSet<AttemptId>,
    pub(crate) cursors: Cursors,
    pub(crate) held_because: Option<String>,
    /// Why the chunk [`Cursors::unaccepted`] is not converted, and how to accept that.
    pub(crate) needs_acceptance: Option<String>,
}

/// Where the next plan continues its searches.
#[derive(Clone, Default)]
pub(crate) struct Cursors {
    begin: BTreeMap<Code, StripeRow>,
    revert: Option<AttemptId>,
    release: Option<AttemptId>,
    /// A chunk whose conversion needs acceptance. Every plan examines it, so that the hold is reported without gaps.
    unaccepted: Option<AttemptId>,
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
        if let Some(attempt) = self.plan.cursors.unaccepted.take()
            && let Some(row) = stripe::find(tables, attempt)?
        {
            self.check_tolerance(tables, row)?;
        }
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
            let continues =
                !has_failed && self.check_tolerance(tables, row)? && self.place(row, code, &stripe.fragments);
            let aborts = !continues && may_release_fragments(tables, &self.topology, row.attempt)?;
            if continues || aborts {
                self.plan.continued.insert(row.attempt);
            }
            if aborts {
                self.plan.abort.push(self.plan_drop(tables, row)?);
            }
            if continues && stripe.has_enough(code.width()) && verified_bytes < VERIFIED_BYTES_MAX {
                verified_bytes += row.length;
                self.plan.complete.push(CompleteStripe { attempt: row.attempt, code });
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
            let mut rows = stripe::waiting(tables, code, self.plan.cursors.begin.get(&code).copied(), CHUNKS_MAX)?;
            rows.retain(|row| row.due <= self.now);
            let last = rows.last().copied().filter(|_| rows.len() < CHUNKS_MAX as usize);
            if rows.is_empty() {
                self.plan.cursors.begin.remove(&code);
            }
            for row in rows {
                if chunks >= CHUNKS_MAX.into() || bytes >= BYTES_MAX {
                    break;
                }
                if !self.topology.copies(&replica::of_attempt(tables, row.attempt)?).iter().any(Copy::is_good) {
                    // Repair may be about to fetch the chunk from its tier.
                    self.plan.has_failures |= tiering::chunks::find_with_record(tables, row.attempt)?.is_none();
                    self.plan.abort.push(self.plan_drop(tables, row)?);
                } else if self.check_tolerance(tables, row)? {
                    if !self.place(row, code, &[]) {
                        break;
                    }
                    self.plan.begin.push(row.attempt);
                    (chunks, bytes) = (chunks + 1, bytes + row.length);
                }
                match last == Some(row) {
                    true => self.plan.cursors.begin.remove(&code),
                    false => self.plan.cursors.begin.insert(code, row),
                };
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
        let disks = missing.iter().map(|it| {
            let (node, disk) = place(&mut self.targets, &mut siblings, length)?;
            Some((it.id(), CopyTarget { node, disk }))
        });
        let Some(disks) = disks.collect::<Option<Vec<_>>>() else {
            self.hold(&format!("the code {code}"), code.width());
            return false;
        };
        self.plan.waiting.extend(disks);
        true
    }

    /// Returns false if the chunk's task needs acceptance, and records the first such chunk in the plan.
    fn check_tolerance(&mut self, tables: &Connection, row: StripeRow) -> rusqlite::Result<bool> {
        let Some(reduction) = self.find_reduction(tables, row)? else { return Ok(true) };
        if self.plan.needs_acceptance.is_none() {
            self.plan.cursors.unaccepted = Some(row.attempt);
            self.plan.needs_acceptance = Some(describe_hold(tables, row, &reduction)?);
        }
        Ok(false)
    }

    /// Returns `None` also if the task cannot be carried out yet.
    fn find_reduction(&self, tables: &Connection, row: StripeRow) -> rusqlite::Result<Option<String>> {
        let topology = &self.topology;
        let is_complete = |stripe: Stripe| stripe.copies(topology).has_enough(stripe.code.width());
        match row.task {
            Task::Begin => {
                self.planned_tolerance(row).map_or(Ok(None), |it| tolerance::reduction(tables, topology, row, it))
            }
            Task::Revert => {
                // On its way to another code, the chunk relies on replicas alone.
                let replicas = tolerance::of_replication_factor(topology, row.replaced_copies);
                let after = self.planned_tolerance(row).map_or(replicas, |coded| coded.lowest(replicas));
                tolerance::reduction(tables, topology, row, after)
            }
            Task::Finish if Stripe::read(tables, row.attempt)?.is_some_and(is_complete) => {
                tolerance::reduction_as_stored(tables, topology, row)
            }
            Task::Release if may_release_fragments(tables, topology, row.attempt)? => {
                tolerance::reduction_as_stored(tables, topology, row)
            }
            Task::None | Task::Finish | Task::Release => Ok(None),
        }
    }

    /// The tolerance of the wanted code on the nodes that would be chosen now. `None` if there are too few.
    fn planned_tolerance(&self, row: StripeRow) -> Option<Tolerance> {
        let code = row.wanted.0?;
        let length = Layout { code, length: row.length }.fragment_bytes();
        let mut targets = self.targets.clone();
        let mut siblings = Vec::new();
        let nodes = (0..code.width()).map(|_| Some(place(&mut targets, &mut siblings, length)?.0));
        Some(tolerance::of_fragments(&self.topology, code, &nodes.collect::<Option<Vec<_>>>()?))
    }

    /// Plans to drop the fragments of a chunk once its replicas are verified.
    fn plan_drop(&self, tables: &Connection, row: StripeRow) -> rusqlite::Result<PlannedDrop<AttemptId>> {
        Ok(PlannedDrop { item: row.attempt, remaining: remaining::copies(tables, &self.topology, row.attempt, &[])? })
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
        for row in next_page(tables, Task::Revert, &mut self.plan.cursors.revert)? {
            if !self.check_tolerance(tables, row)? {
                continue;
            }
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
        for row in next_page(tables, Task::Release, &mut self.plan.cursors.release)? {
            let record = tiering::chunks::find(tables, row.attempt)?.filter(|record| record.moved);
            let is_due = record.is_none_or(|record| row.due <= self.now && self.working_tiers.contains(&record.tier));
            if is_due && may_release_fragments(tables, &self.topology, row.attempt)? {
                if self.check_tolerance(tables, row)? {
                    self.plan.release.push(self.plan_drop(tables, row)?);
                }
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

/// Returns the next chunks that need `task`, and advances `cursor`. After the last page, the search starts again.
fn next_page(tables: &Connection, task: Task, cursor: &mut Option<AttemptId>) -> rusqlite::Result<Vec<StripeRow>> {
    let rows = stripe::with_task(tables, task, cursor.unwrap_or(AttemptId::MIN), CHUNKS_MAX)?;
    *cursor = rows.last().filter(|_| rows.len() == CHUNKS_MAX as usize).map(|row| row.attempt);
    Ok(rows)
}

fn describe_hold(tables: &Connection, row: StripeRow, reduction: &str) -> rusqlite::Result<String> {
    let goal = match (row.task, row.wanted.0) {
        (_, None) => "replicas".to_owned(),
        (Task::Begin | Task::Finish, Some(code)) => code.to_string(),
        (_, Some(code)) => format!("replicas and then to {code}"),
    };
    let path = match chunk::find(tables, row.attempt)? {
        Some(chunk) => origin::path_of(tables, manifest::newest_holder(tables, &chunk)?)?,
        None => String::new(),
    };
    // A cluster knows only the bucket to which a file was uploaded.
    let bucket = path.split('/').nth(1);
    let files = bucket.map_or_else(|| "some files".to_owned(), |name| format!("files uploaded to bucket {name}"));
    Ok(format!(
        "converted to {goal}, {files} would survive the loss of {reduction}; to accept that, run \
         `dbfs bucket set {} --accept-lower-tolerance on`",
        bucket.unwrap_or("BUCKET")
    ))
}
