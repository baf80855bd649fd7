//! Describes a change of settings for the audit log. As in all audit records, the strings are replicated state.

use proto::buckets::v1::{BucketConfig, Limit};
use proto::objects::v1::VersioningState;

/// The `detail` of one record for each group of settings that `config` contains.
pub(crate) fn details(config: &BucketConfig) -> Vec<String> {
    let limit = |name: &str, limit: Option<Limit>| {
        limit.map(|limit| limit.max.map_or_else(|| format!("{name}=none"), |max| format!("{name}={max}")))
    };
    let choice = |name: &str, value: Option<bool>, yes: &str, no: &str| {
        value.map(|value| format!("{name}={}", if value { yes } else { no }))
    };
    let extensions = config.allowed_extensions.as_ref().map(|list| match list.extensions.as_slice() {
        [] => "allowed_extensions=any".to_owned(),
        list => format!("allowed_extensions={}", list.join(",")),
    });
    let versioning = config.versioning.map(|_| match config.versioning() {
        VersioningState::Off => "versioning=off".to_owned(),
        VersioningState::Enabled => "versioning=on".to_owned(),
        VersioningState::Suspended => "versioning=suspended".to_owned(),
    });
    let erasure = config.erasure.map(|code| match (code.data, code.parity) {
        (0, 0) => "erasure=off".to_owned(),
        (data, parity) => format!("erasure={data}+{parity}"),
    });
    let groups = [
        vec![
            config.owner.as_ref().filter(|owner| !owner.is_empty()).map(|owner| format!("owner={owner}")),
            limit("quota", config.quota_bytes),
            choice("audit_reads", config.audit_reads, "true", "false"),
            limit("max_file_size", config.max_file_bytes),
            extensions,
        ],
        vec![config.copies.map(|copies| format!("copies={copies}"))],
        vec![
            config.clusters.map(|count| format!("clusters={count}")),
            choice("cluster_ack", config.cluster_sync, "sync", "async"),
        ],
        vec![
            config.tier.as_deref().map(|name| format!("tier={}", if name.is_empty() { "none" } else { name })),
            choice("tier_mode", config.tier_moves, "move", "mirror"),
            config.tier_after_millis.map(|millis| format!("tier_after={millis}ms")),
        ],
        vec![
            erasure,
            config.erasure_after_millis.map(|millis| format!("erasure_after={millis}ms")),
            choice("accept_lower_tolerance", config.accept_lower_tolerance, "on", "off"),
        ],
        vec![versioning],
        vec![limit("keep_versions", config.keep_versions), limit("keep_versions_millis", config.keep_versions_millis)],
        vec![choice("object_lock", config.object_lock, "on", "off")],
        vec![
            config
                .trash_millis
                .map(|millis| if millis == 0 { "trash=off".to_owned() } else { format!("trash={millis}ms") }),
            choice("trash_strict", config.trash_strict, "on", "off"),
        ],
        vec![choice("links", config.links, "on", "off"), limit("link_max_age_millis", config.link_millis_max)],
        vec![choice("public", config.public, "on", "off")],
        vec![config.snapshots.map(|schedule| format!("snapshots={schedule}"))],
        vec![choice("changes", config.changes, "on", "off")],
    ];
    let joined = groups.into_iter().map(|words| words.into_iter().flatten().collect::<Vec<_>>().join(" "));
    joined.filter(|detail| !detail.is_empty()).collect()
}
