//! Tests a crash at every step. A few maps model the expected state. After a crash:
//!
//! - a replica that was acknowledged and not dropped is present, whole and readable, regardless of the other
//!   generations of its attempt;
//! - a replica that was neither acknowledged nor refused is present and whole, or absent;
//! - a replica whose drop was acknowledged is absent, now and later;
//! - the epoch is at least the highest acknowledged one;
//! - no record is suspect or lost: a crash damages nothing.
//!
//! A quarter of the random scripts run on encrypted disks, and a third use group commit for bulk records. In two
//! fifths, the records have holes.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{Epoch, ReplicaId};
use common::task;
use dbfs_tests::by_tier;
use dbfs_tests::simulated_disk::{Faults, SimulatedDisk};
use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop_oneof, proptest};
use proptest::test_runner::TestCaseError;

use super::super::Store;
use super::super::error::Error;
use super::lab::{
    Lab, SPARSE, append_all, assert_each_stored, attempt, begin, copy, payload, read, replica, write, write_copy,
    write_each,
};

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// Writes records of these lengths concurrently.
    Write(Vec<usize>),
    /// Concurrently writes the next generation of every nth attempt.
    Copy(u64),
    /// Begins a record, writes part of it and abandons it.
    Abandon(usize),
    /// Drops every nth replica.
    Drop(u64),
    Raise,
    Checkpoint,
    /// Kills and restarts the process; the data it wrote stays.
    Kill,
    /// Cuts and restores the power.
    PowerCut,
}

#[derive(Clone, Debug)]
struct Script {
    seed: u64,
    disks: usize,
    steps: Vec<Step>,
    /// For each run of the process, the disk operation at which the power fails.
    cuts: Vec<u64>,
}

#[derive(Default)]
pub(super) struct Model {
    /// The sequence number before the first record.
    base: u64,
    next: u64,
    /// Replicas that may be present, each with its length and whether it must be present.
    written: BTreeMap<ReplicaId, (usize, bool)>,
    /// Replicas whose drop was ordered. The value is true if the drop was acknowledged.
    dropped: BTreeMap<ReplicaId, bool>,
    pub(super) epoch: u64,
    epoch_acknowledged: u64,
}

impl Model {
    fn next(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// The last record written.
    pub(super) const fn last(&self) -> u64 {
        self.next
    }

    /// For each attempt that was written: its newest generation and that replica's length.
    fn newest(&self) -> BTreeMap<u64, (u64, usize)> {
        let all = self.written.iter();
        all.map(|(replica, (length, _))| (replica.attempt().sequence(), (replica.generation().get(), *length)))
            .collect()
    }

    async fn write(&mut self, store: &Store, replicas: Vec<(ReplicaId, usize)>) {
        let write = |(replica, length)| {
            let store = store.clone();
            (replica, length, task::spawn(async move { write_copy(&store, replica, length).await.is_ok() }))
        };
        for (replica, length, task) in replicas.into_iter().map(write).collect::<Vec<_>>() {
            self.written.insert(replica, (length, task.await.unwrap()));
        }
    }

    /// Checks `store` against the model. A visible record is durable, so later checks require it to be present.
    pub(super) async fn check(&mut self, store: &Store, context: &str) {
        let listed: BTreeSet<ReplicaId> =
            store.inventory(None, None, usize::MAX).iter().map(|item| item.replica).collect();
        let mut whole = BTreeSet::new();
        for (replica, (length, acknowledged)) in &mut self.written {
            match (store.verify(*replica).await, self.dropped.get(replica)) {
                (Ok(()), None | Some(false)) => {
                    assert!(listed.contains(replica), "{context}: {replica} is not listed");
                    *acknowledged = true;
                    whole.insert(replica.attempt());
                }
                (Ok(()), Some(true)) => panic!("{context}: {replica} came back"),
                (Err(Error::NotFound { .. }), None) => {
                    assert!(!*acknowledged, "{context}: {replica} of {length} bytes is lost");
                    assert!(!listed.contains(replica), "{context}: {replica} is listed");
                }
                (Err(Error::NotFound { .. } | Error::Dropped { .. }), Some(_)) => {
                    assert!(!listed.contains(replica), "{context}: {replica} is listed");
                }
                (Err(error), _) => panic!("{context}: {replica}: {error}"),
            }
        }
        for (sequence, (_, length)) in self.newest() {
            match read(store, sequence).await {
                Ok(content) => assert!(content == payload(sequence, length), "{context}: {sequence} is torn"),
                Err(Error::NotFound { .. } | Error::Dropped { .. }) => {
                    assert!(!whole.contains(&attempt(sequence)), "{context}: {sequence} is hidden");
                }
                Err(error) => panic!("{context}: {sequence}: {error}"),
            }
        }
        for replica in listed {
            assert!(self.written.contains_key(&replica), "{context}: {replica} was never written");
        }
        assert!(store.suspects(9).is_empty(), "{context}: a crash damages nothing");
        assert!(store.epoch().get() >= self.epoch_acknowledged, "{context}: the epoch went back");
    }

    pub(super) async fn run(&mut self, store: &Store, step: &Step) {
        match step {
            Step::Write(lengths) => {
                let replicas = lengths.iter().map(|length| (replica(self.next()), *length)).collect();
                self.write(store, replicas).await;
            }
            Step::Copy(one_in) => {
                let chosen = self.newest().into_iter().filter(|(sequence, _)| sequence % one_in == 0);
                let next = chosen.map(|(sequence, (generation, length))| (copy(sequence, generation + 1), length));
                self.write(store, next.collect()).await;
            }
            Step::Abandon(length) => {
                let sequence = self.next();
                if let Ok(mut writer) = begin(store, sequence, *length).await {
                    // The result no longer matters.
                    let _ = append_all(&mut writer, sequence, length / 2 + 1, 16).await;
                }
            }
            Step::Drop(one_in) => {
                let newest = self.newest();
                let generations = |sequence| 1..=newest.get(&sequence).map_or(1, |(generation, _)| *generation);
                let all =
                    (self.base + 1..=self.next).flat_map(|at| generations(at).map(move |generation| (at, generation)));
                let chosen = all.filter(|(sequence, generation)| (sequence + generation - 1) % one_in == 0);
                let chosen: Vec<_> = chosen.map(|(sequence, generation)| copy(sequence, generation)).collect();
                let acknowledged = store
                    .drop_replicas(Epoch::new(self.epoch), &chosen)
                    .await
                    .is_ok_and(|dropped| dropped.failure.is_none());
                for replica in chosen {
                    *self.dropped.entry(replica).or_default() |= acknowledged;
                }
            }
            Step::Raise => {
                self.epoch += 1;
                if store.raise_epoch(Epoch::new(self.epoch)).await.is_ok() {
                    self.epoch_acknowledged = self.epoch;
                }
            }
            Step::Checkpoint => {
                let _ = store.checkpoint().await;
            }
            Step::Kill | Step::PowerCut => {}
        }
    }
}

/// Runs the script. In each run of the process, the power fails if the process reaches the step given in `cuts`.
async fn run(script: &Script) {
    let mut lab = Lab::simulated(script.seed, script.disks);
    if script.seed.is_multiple_of(3) {
        lab = lab.with_group_commit();
    }
    if script.seed.is_multiple_of(4) {
        lab.config_mut().keys = super::encrypted::keys(&['a']);
    }
    let base = if script.seed % 5 < 2 { SPARSE } else { 0 };
    let mut model = Model { base, next: base, ..Model::default() };
    let mut cuts = script.cuts.iter();
    let mut store = lab.open().await.0;
    let arm = |cut: Option<&u64>| {
        let disk = lab.disk();
        let power_cut_at = cut.map(|steps| disk.steps() + steps);
        disk.set_faults(Faults { power_cut_at, ..Faults::default() });
    };
    arm(cuts.next());
    for (at, step) in script.steps.iter().enumerate() {
        let context = format!("{script:?} at {at}");
        model.run(&store, step).await;
        let dark = lab.disks().iter().any(SimulatedDisk::is_without_power);
        let restarts = matches!(step, Step::Kill | Step::PowerCut);
        if !dark && !restarts {
            continue;
        }
        drop(store);
        let survivor = if dark || matches!(step, Step::PowerCut) { None } else { after_kill(&lab).await };
        store = match survivor {
            Some(store) => store,
            None => reopen_through_cuts(&lab, cuts.next().copied()).await,
        };
        model.check(&store, &context).await;
        arm(cuts.next());
    }
    drop(store);
    for _ in 0..2 {
        let (store, reports) = lab.after_power_cut().await;
        assert!(reports.iter().all(|report| report.problems.is_empty()), "{reports:?}");
        model.check(&store, &format!("{script:?} at the end")).await;
    }
}

/// Restarts a killed process; `None` if the power fails meanwhile.
async fn after_kill(lab: &Lab) -> Option<Store> {
    lab.disks().iter().for_each(SimulatedDisk::end_process);
    let (store, _) = lab.open_as(super::lab::IDENTITY).await;
    let dark = lab.disks().iter().any(SimulatedDisk::is_without_power);
    if dark { None } else { Some(store) }
}

/// Restores the power, which may fail again while the store recovers.
async fn reopen_through_cuts(lab: &Lab, cut: Option<u64>) -> Store {
    lab.disks().iter().for_each(SimulatedDisk::restart);
    if let Some(steps) = cut {
        let power_cut_at = Some(lab.disk().steps() + steps % 8 + 1);
        lab.disk().set_faults(Faults { power_cut_at, ..Faults::default() });
        drop(lab.open_as(super::lab::IDENTITY).await);
    }
    lab.after_power_cut().await.0
}

pub(super) fn in_runtime(future: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(future);
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let length = prop_oneof![
        5 => 1..9000_usize,
        2 => 60_000..70_000_usize,
        2 => 70_000..400_000_usize,
        1 => 1_000_000..1_300_000_usize,
    ];
    let step = prop_oneof![
        8 => proptest::collection::vec(length.clone(), 1..5).prop_map(Step::Write),
        2 => (1..4_u64).prop_map(Step::Copy),
        2 => length.prop_map(Step::Abandon),
        3 => (2..6_u64).prop_map(Step::Drop),
        1 => Just(Step::Raise),
        2 => Just(Step::Checkpoint),
        1 => Just(Step::Kill),
        1 => Just(Step::PowerCut),
    ];
    proptest::collection::vec(step, 1..14)
}

fn scripts() -> impl Strategy<Value = Script> {
    let cuts = proptest::collection::vec(1..60_u64, 0..4);
    (any::<u64>(), 1..3_usize, steps(), cuts).prop_map(|(seed, disks, steps, cuts)| Script { seed, disks, steps, cuts })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: by_tier(50, 400), failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn invariants_hold_after_random_crashes(script in scripts()) {
        in_runtime(run(&script));
        Ok::<(), TestCaseError>(())?;
    }
}

/// The very first start, with the power cut at every step.
#[test]
fn a_crash_of_the_first_start_leaves_a_directory_that_can_be_used() {
    for cut in 1..30 {
        for seed in 0..4 {
            let lab = Lab::simulated(seed, 1);
            in_runtime(async {
                lab.disk().set_faults(Faults { power_cut_at: Some(cut), ..Faults::default() });
                drop(lab.open_as(super::lab::IDENTITY).await);
                let store = lab.after_power_cut().await.0;
                write(&store, 1, 100).await.unwrap();
                super::lab::assert_stored(&lab.after_power_cut().await.0, 1, 100).await;
            });
        }
    }
}

/// A process that is killed between a write and its fsync leaves unsynced records and journal entries. The next startup
/// finds them, and must make them durable before it makes them visible.
#[test]
fn records_recovered_at_startup_survive_a_power_cut() {
    for seed in 0..20 {
        let lab = Lab::simulated(seed, 1);
        in_runtime(async {
            let store = lab.open().await.0;
            let next = lab.disk().steps() + 1;
            lab.disk().set_faults(Faults { lying_syncs_at: (next..next + 100).collect(), ..Faults::default() });
            let lengths = [(1, 300), (2, 100_000), (3, 1_200_000)];
            for (sequence, length) in lengths {
                write(&store, sequence, length).await.unwrap();
            }
            store.raise_epoch(Epoch::new(4)).await.unwrap();
            lab.disk().end_process();
            // Leave no space for a checkpoint, which would mask a missing sync.
            let next = lab.disk().steps() + 1;
            lab.disk().set_faults(Faults { full_at: (next..next + 100).collect(), ..Faults::default() });
            for is_cut in [false, true] {
                let store = match is_cut {
                    false => lab.open().await.0,
                    true => lab.after_power_cut().await.0,
                };
                for (sequence, length) in lengths {
                    super::lab::assert_stored(&store, sequence, length).await;
                }
                assert_eq!(store.epoch(), Epoch::new(4), "seed {seed}");
            }
        });
    }
}

/// Until a checkpoint contains them, the entries of an earlier process exist only in its journal.
#[test]
fn the_journal_of_an_earlier_process_is_never_written_over() {
    let lab = Lab::simulated(90, 1);
    in_runtime(async {
        let store = lab.open().await.0;
        write(&store, 1, 300).await.unwrap();
        store.raise_epoch(Epoch::new(5)).await.unwrap();
        lab.disk().end_process();
        let next = lab.disk().steps() + 1;
        lab.disk().set_faults(Faults { full_at: (next..next + 100).collect(), ..Faults::default() });
        let store = lab.open().await.0;
        lab.disk().set_faults(Faults::default());
        store.drop_replicas(Epoch::new(5), &[replica(1)]).await.unwrap();
        let store = lab.after_power_cut().await.0;
        assert_eq!(store.epoch(), Epoch::new(5));
        assert!(read(&store, 1).await.is_err());
    });
}

/// A checkpoint may omit a dropped record only after the record's hole is durable. Once the journals are deleted,
/// nothing else records the drop.
#[test]
fn dropped_records_stay_dropped_after_checkpoints_are_lost() {
    for seed in 0..30 {
        let lab = Lab::simulated(seed, 1);
        in_runtime(async {
            let store = lab.open().await.0;
            write_each(&store, 0..6, 300).await;
            let dropped: Vec<_> = (0..4).map(replica).collect();
            store.drop_replicas(Epoch::new(1), &dropped).await.unwrap();
            // Write these records to another segment, so that their syncs do not persist the holes.
            for sequence in 10..13 {
                write(&store, sequence, 70_000).await.unwrap();
                store.checkpoint().await.unwrap();
            }
            lab.disk().restart();
            lab.lose_checkpoints();
            let store = lab.open().await.0;
            for sequence in 0..4 {
                assert!(read(&store, sequence).await.is_err(), "seed {seed}: {sequence} came back");
            }
            super::lab::assert_stored(&store, 5, 300).await;
        });
    }
}

/// The index is copied in slices: records that are added or dropped between two slices are neither lost nor
/// revived.
#[test]
fn records_added_during_a_checkpoint_are_kept() {
    for seed in 0..24 {
        let lab = Lab::simulated(seed, 1);
        in_runtime(async {
            let store = lab.open().await.0;
            write_each(&store, 0..24, 300).await;
            let later = [(100, 700), (101, 70_000), (102, 20), (103, 90_000), (104, 5)];
            let writes = async {
                for (sequence, length) in later {
                    write(&store, sequence, length).await.unwrap();
                }
            };
            let drops = async {
                for sequence in [20, 3, 100] {
                    store.drop_replicas(Epoch::new(1), &[replica(sequence)]).await.unwrap();
                }
            };
            let (checkpoint, (), ()) = tokio::join!(store.checkpoint(), writes, drops);
            checkpoint.unwrap();
            drop(store);
            let store = if seed % 2 == 0 { lab.after_kill().await.0 } else { lab.after_power_cut().await.0 };
            for sequence in [20, 3, 100] {
                assert!(read(&store, sequence).await.is_err(), "seed {seed}: {sequence} came back");
            }
            assert_each_stored(&store, [0, 4, 19, 23], 300).await;
            for (sequence, length) in later.into_iter().skip(1) {
                super::lab::assert_stored(&store, sequence, length).await;
            }
        });
    }
}

/// Runs one busy workload with a power cut at every step. Three seeds vary which unsynced data is lost.
#[test]
fn invariants_hold_after_a_power_cut_at_every_step() {
    let life = vec![
        Step::Write(vec![300, 4000, 70_000, 20]),
        Step::Raise,
        Step::Abandon(1_200_000),
        Step::Write(vec![1_100_000, 500, 100_000]),
        Step::Drop(3),
        Step::Copy(3),
        Step::Checkpoint,
        Step::Write(vec![200_000, 60_000, 900]),
        Step::Drop(2),
        Step::Copy(4),
        Step::Write(vec![400_000, 10]),
        Step::Kill,
        Step::Write(vec![80_000, 700]),
        Step::Drop(5),
        Step::Checkpoint,
        Step::Checkpoint,
        Step::PowerCut,
        Step::Write(vec![3]),
    ];
    for cut in 1..170 {
        for seed in 0..3 {
            let script = Script { seed, disks: 1, steps: life.clone(), cuts: vec![cut] };
            in_runtime(run(&script));
        }
    }
}
