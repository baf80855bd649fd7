//! The background loops of the file layer, one file each. [`start`] lists the leader's loops. [`lead`] runs on every
//! member, and starts and stops those loops as leadership changes. [`crate::control`] has the loops that run on every
//! node regardless of leadership.
//!
//! Invariant: a leader's loop ends with the epoch in which it started, and commits only under that epoch (P7).

pub(crate) mod lead;

pub(crate) mod cross_check;
pub(crate) mod drain;
pub(crate) mod foreign_supernodes;
pub(crate) mod forget_disks;
pub(crate) mod keys;
pub(crate) mod persist_uploads;
pub(crate) mod presence;
pub(crate) mod reclaim;
pub(crate) mod registry;
pub(crate) mod upload_expiry;

use std::sync::Arc;
use std::time::Duration;

use server::background::Loops;

use super::handle::{Cluster, Leader};
use super::kv_stores;
use super::leadership::Leadership;
use super::publish;
use super::repair::{drain_obstacles, hot_copies, misplaced, rebalance, survey, tolerance};

/// Period of the loops that read only in-memory state. Other loops use it too, so that they share wake-ups.
const PERIOD: Duration = Duration::from_millis(500);

/// Starts the leader's loops. Each entry gives the period, the name, any additional trigger, and the step function.
fn start(cluster: &Arc<Cluster>, leadership: &Arc<Leadership>) -> Loops<Leader> {
    let timings = &cluster.config.timings;
    let every = |period, name| cluster.periodic_loop(name, period);
    let mut loops = Loops::new(Leader { cluster: Arc::clone(cluster), leadership: Arc::clone(leadership) });

    // Runs its own loop, because it keeps several requests in flight.
    loops.start_own(|Leader { cluster, leadership }| publish::run(cluster, leadership));
    loops.start(every(timings.registry_period.get(), "registry"), registry::send_heartbeat);
    loops.start(every(6 * PERIOD, "foreign_supernodes"), foreign_supernodes::probe);
    loops.start_own(presence::run);
    loops.start(every(PERIOD, "drain"), drain::advance_drains);
    loops.start(every(PERIOD, "kv_stores"), kv_stores::revise_placements);
    loops.start_own(survey::run);
    loops.start(every(2 * PERIOD, "drain_obstacles"), drain_obstacles::find);
    loops.start_own(misplaced::run);
    loops.start_own(tolerance::run);
    loops.start_own(rebalance::run);
    loops.start(every(2 * PERIOD, "hot_copies"), hot_copies::plan);
    loops.start_own(forget_disks::run);
    loops.start_own(cross_check::run);
    let reclaim = every(timings.reclaim_period.get(), "reclaim").or_on_notify(&leadership.reclaimable);
    loops.start(reclaim, reclaim::run_batch);
    let upload_expiry = every(upload_expiry::period(timings.upload_silence_max.get()), "upload_expiry");
    // Wait one period first, so that clients that were uploading under the previous leader can contact this one.
    loops.start(upload_expiry.wait_first(), upload_expiry::expire);
    loops.start(every(PERIOD, "persist_uploads"), persist_uploads::record_all);
    loops.start(every(timings.key_period.get() / 10, "keys"), keys::rotate_if_due);
    loops
}
