//! The ports of a machine: fixed offsets from its first port, so that one firewall rule covers them.

use serde::{Deserialize, Serialize};

/// The number of ports in a machine's range.
pub(super) const RANGE: u16 = 299;
/// The range has ports for this many supernodes: three, and one that takes over from a disk that is being removed.
pub(super) const SUPERNODE_SLOTS: u16 = 4;
/// The range has ports for this many disks, and for an arbiter.
pub(super) const DISKS_MAX: usize = 48;

/// The first port of a machine's range.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Ports(pub(super) u16);

impl Default for Ports {
    fn default() -> Self {
        Self(7001)
    }
}

impl Ports {
    const fn at(self, offset: u16) -> u16 {
        self.0.saturating_add(offset)
    }

    pub(super) const fn supernode(self, slot: u16) -> u16 {
        self.at(slot)
    }

    pub(super) const fn supernode_metrics(self, slot: u16) -> u16 {
        self.at(10 + slot)
    }

    pub(super) const fn console(self) -> u16 {
        self.at(79)
    }

    pub(super) const fn gateway_metrics(self) -> u16 {
        self.at(80)
    }

    pub(super) const fn s3(self) -> u16 {
        self.at(89)
    }

    pub(super) const fn node_control(self, slot: u16) -> u16 {
        self.at(100 + 4 * slot)
    }

    pub(super) const fn node_data(self, slot: u16) -> u16 {
        self.at(101 + 4 * slot)
    }

    pub(super) const fn node_redis(self, slot: u16) -> u16 {
        self.at(102 + 4 * slot)
    }

    pub(super) const fn node_metrics(self, slot: u16) -> u16 {
        self.at(103 + 4 * slot)
    }

    /// The advice for a port that cannot be reached.
    pub(super) fn firewall_hint(self) -> String {
        format!("open the TCP ports {} to {} between all machines", self.0, self.at(RANGE - 1))
    }
}
