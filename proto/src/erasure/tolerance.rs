//! Compares the failures that two forms of a chunk survive.

use super::v1::Tolerance;

impl Tolerance {
    /// The lower number for each kind of failure.
    #[must_use]
    pub fn lowest(self, other: Self) -> Self {
        Self {
            nodes: self.nodes.min(other.nodes),
            hosts: self.hosts.min(other.hosts),
            zones: self.zones.min(other.zones),
        }
    }

    /// The higher of each number.
    pub fn max_each(self, other: Self) -> Self {
        Self {
            nodes: self.nodes.max(other.nodes),
            hosts: self.hosts.max(other.hosts),
            zones: self.zones.max(other.zones),
        }
    }

    /// Whether no number is lower than in `other`.
    pub const fn covers(self, other: Self) -> bool {
        self.nodes >= other.nodes && self.hosts >= other.hosts && self.zones >= other.zones
    }

    /// Lists the numbers that are lower `after` a conversion, as in `0 instead of 1 hosts`. `None` if there are none.
    pub fn describe_reduction(self, after: Self) -> Option<String> {
        let kinds = [
            ("nodes", self.nodes, after.nodes),
            ("hosts", self.hosts, after.hosts),
            ("zones", self.zones, after.zones),
        ];
        let lower = kinds.into_iter().filter(|(_, before, after)| after < before);
        let parts: Vec<_> = lower.map(|(kind, before, after)| format!("{after} instead of {before} {kind}")).collect();
        (!parts.is_empty()).then(|| parts.join(" and "))
    }
}
