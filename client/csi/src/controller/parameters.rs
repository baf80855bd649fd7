//! The size of a volume, and the parameters of its StorageClass.

use std::collections::HashMap;

use client::buckets::BucketConfig;
use common::units::ByteCount;
use tonic::Status;

use crate::v1::CapacityRange;

/// The options of `dbfs bucket create` that a StorageClass may set.
const SETTINGS: [&str; 17] = [
    "copies",
    "clusters",
    "cluster_ack",
    "place",
    "erasure",
    "erasure_after",
    "tier",
    "tier_mode",
    "tier_after",
    "versioning",
    "keep_versions",
    "keep_versions_for",
    "trash",
    "trash_strict",
    "snapshots",
    "audit_reads",
    "changes",
];
/// Parameters with this prefix are meant for Kubernetes.
const RESERVED_PREFIX: &str = "csi.storage.k8s.io/";
/// The size of a volume for which none is required.
const DEFAULT_BYTES: u64 = 1 << 30;

/// Accepts `keep_versions`, `keep-versions` and `keepVersions` alike.
pub(super) fn parse(parameters: &HashMap<String, String>) -> Result<BucketConfig, String> {
    let normalize = |name: &str| name.replace(['-', '_'], "").to_ascii_lowercase();
    let mut options = Vec::new();
    for (name, value) in parameters.iter().filter(|(name, _)| !name.starts_with(RESERVED_PREFIX)) {
        let Some(setting) = SETTINGS.iter().find(|setting| normalize(setting) == normalize(name)) else {
            return Err(format!("{name:?} is not a StorageClass parameter; use {}", SETTINGS.join(", ")));
        };
        let mut value = value.trim().to_owned();
        // `6M` may mean months, so it must not become 6 minutes. The name of a site may have capitals.
        if *setting != "place" && !value.starts_with(|first: char| first.is_ascii_digit()) {
            value.make_ascii_lowercase();
        }
        options.push(format!("--{}={value}", setting.replace('_', "-")));
    }
    cli::parse_bucket_settings(&options).map_err(|reason| format!("a StorageClass parameter is wrong: {reason}"))
}

/// The sizes that a request accepts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    required_bytes: u64,
    limit_bytes: u64,
}

impl Capacity {
    pub(super) fn preferred(self) -> ByteCount {
        ByteCount::new(if self.required_bytes == 0 { DEFAULT_BYTES.min(self.limit_bytes) } else { self.required_bytes })
    }

    pub(super) fn accepts(self, size: ByteCount) -> bool {
        (self.required_bytes..=self.limit_bytes).contains(&size.get())
    }
}

impl TryFrom<CapacityRange> for Capacity {
    type Error = Status;

    fn try_from(range: CapacityRange) -> Result<Self, Status> {
        let limit = if range.limit_bytes == 0 { i64::MAX } else { range.limit_bytes };
        if !(0..=limit).contains(&range.required_bytes) {
            return Err(Status::invalid_argument("the required capacity is negative or above its limit"));
        }
        Ok(Self { required_bytes: range.required_bytes.cast_unsigned(), limit_bytes: limit.cast_unsigned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_pairs(pairs: &[(&str, &str)]) -> Result<BucketConfig, String> {
        parse(&pairs.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn parameters_are_the_listed_bucket_settings_in_any_spelling() {
        let pairs = [("keepVersions", "3\r\n"), ("Audit-Reads", "True"), ("csi.storage.k8s.io/pv/name", "x")];
        let config = parse_pairs(&pairs).unwrap();
        assert_eq!(config.keep_versions, Some(Some(3).into()));
        assert_eq!(config.audit_reads, Some(true));
        for setting in SETTINGS {
            // Only the supernodes know which names a place may have.
            let value = if setting == "place" { "," } else { "?" };
            let error = parse_pairs(&[(setting, value)]).unwrap_err();
            assert!(error.contains(&format!("invalid value '{value}'")), "{setting}: {error}");
        }
        for pair in [("owner", "admin"), ("quota", "none"), ("copies", "9"), ("trash", "6M")] {
            assert!(parse_pairs(&[pair]).unwrap_err().contains(pair.0));
        }
        assert!(parse_pairs(&[("copies", "1"), ("Copies", "2")]).is_err());
    }

    #[test]
    fn preferred_size_is_within_the_range() {
        for (required_bytes, limit_bytes, size) in
            [(0, 0, Some(DEFAULT_BYTES)), (0, 9, Some(9)), (5, 9, Some(5)), (9, 5, None), (-1, 0, None), (0, -1, None)]
        {
            let capacity = Capacity::try_from(CapacityRange { required_bytes, limit_bytes });
            assert_eq!(capacity.ok().map(|it| it.preferred().get()), size);
        }
    }
}
