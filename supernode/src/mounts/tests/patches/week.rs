//! A week of databases, logs, builds and overwritten objects on small disks (P8). The names group and the decisions of
//! its leader are real. The cluster is a model that places two replicas, and reclaims them with the default delays.

use std::collections::VecDeque;

use common::random::Random;
use common::time::Instant;
use common::units::CHUNK_BYTES_MAX;
use proto::names::v1::{ClusterSpace, ClusterStatus};
use proto::names_log::v1::reply::Body as Reply;

use super::*;
use crate::core::pressure::{Pressure, Writers};
use crate::core::room::tests::{Disk, POLICY, report};
use crate::core::room::{Offer, Redundancy, Room};
use crate::model::clusters::cluster;
use crate::space::view::Rows;

const MIB: u64 = 1 << 20;
const STEP_MILLIS: u64 = 4 * 60_000;
const WEEK_MILLIS: u64 = 7 * 24 * HOUR_MILLIS;
const RECLAIM_MILLIS: u64 = 750_000;
const DATABASE_BYTES: u64 = 10 * MIB;
const OBJECT_BYTES: u64 = 8 * MIB;
const BUILD_FILES: u64 = 10;

#[derive(Clone, Copy)]
struct Blob {
    bytes: u64,
    nodes: [usize; 2],
}

struct Week {
    site: Site,
    random: Random,
    pressure: Pressure,
    disks: Vec<Disk>,
    blobs: BTreeMap<VersionId, Blob>,
    /// The released blobs, each with the time at which its space is free.
    reclaiming: VecDeque<(u64, Blob)>,
}

impl Week {
    fn status(&self) -> ClusterStatus {
        let reclaiming_bytes = self.reclaiming.iter().map(|(_, blob)| 2 * blob.bytes).sum();
        let replica_bytes: u64 = self.disks.iter().map(|disk| disk.used).sum();
        let space =
            ClusterSpace { chunk_bytes: replica_bytes / 2, replica_bytes, reclaiming_bytes, ..Default::default() };
        ClusterStatus { space: Some(space), ..report(&self.disks) }
    }

    fn room(&self) -> Room {
        Room::of(&[Offer { status: &self.status(), is_open: true }], Redundancy::DEFAULT, POLICY)
    }

    /// Chooses two nodes at random, weighted by their usable space. `None` if the cluster is full.
    fn place(&mut self, bytes: u64) -> Option<Blob> {
        let mut roomy = Vec::from_iter((0..self.disks.len()).filter(|node| self.disks[*node].free >= CHUNK_BYTES_MAX));
        let free: u64 = self.disks.iter().map(|disk| disk.free).sum();
        if roomy.len() < 2 || free < 2 * bytes + self.disks.iter().map(|disk| disk.used + disk.free).sum::<u64>() / 10 {
            return None;
        }
        let weight = |node: &usize| self.disks[*node].free - CHUNK_BYTES_MAX + 1;
        let nodes = [(); 2].map(|()| {
            let mut point = self.random.below(roomy.iter().map(weight).sum());
            let is_hit = |node: &usize| point.checked_sub(weight(node)).map(|rest| point = rest).is_none();
            roomy.remove(roomy.iter().position(is_hit).unwrap())
        });
        for node in nodes {
            self.disks[node].used += bytes;
            self.disks[node].free -= bytes;
        }
        Some(Blob { bytes, nodes })
    }

    fn store(&mut self, id: VersionId, bytes: u64) {
        let hour = self.site.group.now / HOUR_MILLIS;
        assert!(self.room().now > bytes, "a write of {bytes} bytes is refused in hour {hour}");
        let blob = self.place(bytes).unwrap_or_else(|| panic!("the reported room is missing in hour {hour}"));
        self.blobs.insert(id, blob);
        let command = self.site.group.publish_command(id.upload(), bytes);
        assert_eq!(self.site.group.run_publish(log::Publish { trash_keep_millis: WEEK_MILLIS, ..command }), "ok");
        let bucket = self.site.group.bucket("ada").id;
        let writers = Writers { bucket, scope: Some(String::new()) };
        self.pressure.record_write(writers, bytes, Some(self.room()), self.instant());
    }

    fn upload(&mut self, path: &str, bytes: u64) {
        let id = self.site.group.open("ada", path).version();
        self.store(id, bytes);
    }

    fn patch(&mut self, patch: Patch) {
        let command = self.site.group.files_command(("ada", 1, false), vec![Action::Patch(patch)]);
        let command = log::ChangeFiles { patch_bytes_max: 1 << 30, trash_keep_millis: WEEK_MILLIS, ..command };
        let Ok(Reply::FilesChanged(reply)) = self.site.group.run(Command::ChangeFiles(command)) else {
            panic!("refused")
        };
        assert_eq!(reply.outcomes[0].refusal, None);
    }

    fn instant(&self) -> Instant {
        Instant::new(Duration::from_millis(self.site.group.now))
    }

    fn run_program(&mut self, objects: u64) {
        match self.random.below(4) {
            0 => {
                let page = self.random.below(DATABASE_BYTES / 4096) * 4096;
                let mut patch = self.site.patch("/ada/db", vec![range(page, &[1; 4096])]);
                patch.target.as_mut().unwrap().replaced.take_if(|_| self.random.below(2) == 0);
                self.patch(patch);
            }
            1 => self.patch(self.site.appending(LOG, &[1; 1000], Growth::Appended)),
            2 => self.upload(&format!("/ada/build/{}", self.random.below(BUILD_FILES)), MIB),
            _ => self.upload(&format!("/ada/objects/{}", self.random.below(objects)), OBJECT_BYTES),
        }
    }

    /// Lets one step pass, with the work of the leaders.
    fn advance(&mut self) {
        for (writers, debt) in self.pressure.take_debts(self.instant()) {
            let purge = Some(log::PurgeForDisks { bucket_id: writers.bucket.get(), bytes: debt, ..Default::default() });
            let command = log::ExpireTrash { limit: 1000, purge, ..Default::default() };
            let worked = self.site.group.work(Command::ExpireTrash(command));
            self.pressure.record_purge(&writers, debt, worked.bytes, self.instant());
        }
        self.site.group.run(Command::TrimPatches(log::TrimPatches { is_urgent: false })).unwrap();
        self.site.group.expire(1000);
        let releases = cluster::pending_releases(&self.site.group.tables, CLUSTER, 0, u32::MAX).unwrap();
        if let Some((sequence, _)) = releases.last() {
            let recorded = log::ReleasesRecorded { cluster_id: ALPHA.to_vec().into(), sequence: *sequence };
            self.site.group.run(Command::ReleasesRecorded(recorded)).unwrap();
        }
        for (_, id) in releases {
            self.reclaiming.push_back((self.site.group.now + RECLAIM_MILLIS, self.blobs.remove(&id).unwrap()));
        }
        self.site.group.now += STEP_MILLIS;
        while let Some((_, blob)) = self.reclaiming.pop_front_if(|(due, _)| *due <= self.site.group.now) {
            for node in blob.nodes {
                self.disks[node].used -= blob.bytes;
                self.disks[node].free += blob.bytes;
            }
        }
        self.site.poll(Planner { fold_after: Duration::from_secs(300), ..self.site.planner(None) });
        for fold in self.site.folds() {
            self.store(fold.upload.version(), fold.size_bytes);
        }
    }

    fn check_view(&self) {
        self.site.group.check_accounts();
        let view = Rows::of_installation(&self.site.group.tables).unwrap().build(self.room(), &[&self.status()], 1);
        let content = view.file_bytes + view.history_bytes + view.trash_bytes + view.snapshot_bytes + view.part_bytes;
        let overhead = view.redundancy_bytes + view.reclaiming_bytes + view.metadata_bytes;
        assert_eq!(content + overhead - view.saved_bytes, view.used_bytes);
        assert_eq!(view.used_bytes - view.metadata_bytes, self.disks.iter().map(|disk| disk.used).sum::<u64>());
        let stored: u64 = self.blobs.values().map(|blob| blob.bytes).sum();
        assert!(view.redundancy_bytes >= stored && view.saved_bytes <= content / 10, "{view:?}");
    }

    /// Compares the reported room with the files that then fit, and removes them again.
    fn check_room(&mut self) {
        let reported = self.room();
        let before = self.disks.clone();
        let fitting = std::iter::from_fn(|| self.place(MIB / 4)).map(|blob| blob.bytes).sum::<u64>();
        assert!(reported.now.abs_diff(fitting) <= fitting / 10, "{reported:?}, but {fitting} bytes fit");
        self.disks = before;
    }
}

fn run_week(seed: u64, free_mib: &[u64]) {
    let mut week = Week {
        site: Site::new(TestGroup::new()),
        random: Random::seeded(seed),
        pressure: Pressure::default(),
        disks: free_mib.iter().map(|free| Disk { used: 0, free: free * MIB }).collect(),
        blobs: BTreeMap::new(),
        reclaiming: VecDeque::new(),
    };
    week.site.group.put("bob", "/bob/deleted");
    let deletion =
        log::Delete { trash_keep_millis: 2 * WEEK_MILLIS, ..week.site.group.delete_command("bob", "/bob/deleted") };
    week.site.group.run(Command::Delete(deletion)).unwrap();
    week.check_room();
    let objects = (week.room().now / 2 - DATABASE_BYTES - (BUILD_FILES + 1) * MIB) / OBJECT_BYTES;
    week.upload("/ada/db", DATABASE_BYTES);
    week.upload(LOG, MIB);
    (0..objects).for_each(|number| week.upload(&format!("/ada/objects/{number}"), OBJECT_BYTES));
    for step in 1..=WEEK_MILLIS / STEP_MILLIS {
        week.run_program(objects);
        week.advance();
        if (step * STEP_MILLIS).is_multiple_of(24 * HOUR_MILLIS) {
            week.check_view();
            week.check_room();
        }
    }
    assert_eq!(week.site.group.count("trash WHERE path = '/bob/deleted'"), 1);
}

#[test]
fn no_write_fails_in_a_week_on_uneven_disks() {
    run_week(1, &[366, 5600]);
}

#[test]
fn no_write_fails_in_a_week_on_three_small_disks() {
    run_week(2, &[400, 400, 400]);
}
