//! A cluster with small disks, and the leader's real decisions about them.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::{Epoch, VersionId};
use common::time::ManualTime;
use parking_lot::Mutex;
use proto::names::v1::{ClusterSpace, ClusterStatus, NodeState};

use super::*;
use crate::context::memory::cluster_reports::ClusterReports;
use crate::context::memory::refused_writes::RefusedWrites;
use crate::core::pressure::{Pressure, Writers};
use crate::core::room::tests::{Disk, POLICY, report};
use crate::core::room::{Offer, Redundancy, Room};
use crate::model::clusters::cluster;
use crate::space::debts::Debts;

pub(super) const MIB: u64 = 1 << 20;
const DISK_BYTES: u64 = 200 * MIB;
const EPOCH: Epoch = Epoch::new(1);

/// What the supernodes hear from the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hearing {
    Everything,
    SilentNode,
    SilentCluster,
}

/// Three nodes that share the replicas evenly.
pub(super) struct Disks {
    time: ManualTime,
    reports: ClusterReports,
    pressure: Mutex<Pressure>,
    refused_writes: RefusedWrites,
    /// The bytes of each version, without its holes.
    pub(super) stored: BTreeMap<VersionId, u64>,
    pub(super) hearing: Hearing,
}

impl Disks {
    pub(super) fn new() -> Self {
        let time = ManualTime::default();
        Self {
            reports: ClusterReports::new(time.clock()),
            time,
            pressure: Mutex::default(),
            refused_writes: RefusedWrites::default(),
            stored: BTreeMap::new(),
            hearing: Hearing::Everything,
        }
    }

    /// `reserved`: what streams have reserved on each disk, beyond the bytes that they will store.
    fn status(&self, reserved: u64) -> ClusterStatus {
        let used = self.stored.values().sum::<u64>() * 2 / 3;
        let reserved = reserved.min(DISK_BYTES - used);
        let mut status = report(&[Disk { used, free: DISK_BYTES - used - reserved }; 3]);
        status.load.as_mut().unwrap().reserved_bytes = 3 * reserved;
        ClusterStatus { space: Some(ClusterSpace::default()), ..status }
    }

    /// The room that the stored bytes leave.
    pub(super) fn true_room(&self) -> Room {
        Room::of(&[Offer { status: &self.status(0), is_open: true }], Redundancy::DEFAULT, POLICY)
    }

    /// Frees the released versions, and lets so much time pass that no earlier write counts for a rate.
    pub(super) fn rest(&mut self, group: &TestGroup) {
        self.stored.retain(|id, _| version::by_id(&group.tables, *id).unwrap().is_some());
        self.time.advance(Duration::from_secs(24 * 3600));
        self.pressure = Mutex::default();
    }

    /// Sends a heartbeat, and lets the leader `decide`. Then runs the purges that it has ordered.
    pub(super) fn report(&self, group: &mut TestGroup, reserved: u64, decide: impl FnOnce(&Debts<'_>)) {
        let mut status = self.status(reserved);
        if self.hearing == Hearing::SilentNode {
            status.nodes[0].set_state(NodeState::Suspect);
        }
        if self.hearing != Hearing::SilentCluster {
            let row = cluster::all(&group.tables).unwrap().remove(0);
            self.reports.record_report(EPOCH, EPOCH, levels::LATEST, status, row).unwrap();
        }
        let now = self.time.clock().now();
        decide(&Debts {
            tables: &group.tables,
            reports: &self.reports,
            pressure: &self.pressure,
            refused_writes: &self.refused_writes,
            policy: POLICY,
            now,
            cluster_time: group.time(),
        });
        for (Writers { bucket, scope }, bytes) in self.pressure.lock().take_debts(now) {
            let Some(scope) = scope else { continue };
            let purge = Some(log::PurgeForDisks { bucket_id: bucket.get(), bytes, wall_millis: 1, scope });
            group.run(Command::ExpireTrash(log::ExpireTrash { limit: 1000, purge, ..Default::default() })).unwrap();
        }
    }
}
