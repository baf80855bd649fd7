//! Machine -> supernode: invitations, joining, certificates and settings.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::names::v1::ServerKind;

generated!(pub, "machines");

/// Replaces the value of a secret setting in every message that is not for a machine.
pub const HIDDEN_VALUE: &str = "(hidden)";
/// The limit on the key of a setting.
pub const SETTING_KEY_BYTES_MAX: usize = 100;
/// The limit on the value of a setting.
pub const SETTING_VALUE_BYTES_MAX: usize = 4096;
/// How long an invitation may be valid. The supernodes check it in `apply`, so a change needs a feature level.
pub const INVITATION_LIFETIMES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(30 * 86_400);
/// The refusal of any other lifetime, which is replicated too.
pub const INVALID_LIFETIME: &str = "an invitation must expire after 1s to 30d";

/// The keys and sections that describe one machine: its names, its addresses, its paths and its master keys.
const LOCAL_KEYS: [(&str, &str); 5] = [
    ("encryption", ""),
    ("metrics", "listen hide_stores"),
    ("supernode", "name site zone host listen advertise found join admin"),
    (
        "chunkserver",
        "cluster node zone host site listen advertise found join supernodes durability store.directories kv.listen \
         kv.advertise",
    ),
    ("gateway", "name supernodes listen s3.listen"),
];
const PATH_SUFFIXES: [&str; 3] = ["_file", "_dir", ".directory"];

/// Whether `key` is `section`, or a key below it.
pub fn is_in_section(key: &str, section: &str) -> bool {
    key.strip_prefix(section).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Whether each machine has its own value of `key`, so that the installation cannot store one.
pub fn is_local_setting(key: &str) -> bool {
    let (section, rest) = key.split_once('.').unwrap_or((key, ""));
    let is_listed = |keys: &str| keys.is_empty() || keys.split_whitespace().any(|local| is_in_section(rest, local));
    PATH_SUFFIXES.iter().any(|suffix| key.ends_with(suffix))
        || LOCAL_KEYS.iter().any(|(name, keys)| *name == section && is_listed(keys))
}

/// Whether only the machines may see the value of `key`. A command for a master key may have a secret as an argument.
pub fn is_secret_setting(key: &str) -> bool {
    ["metrics.token", "supernode.sso.client_secret", "supernode.admin.secret_access_key", "encryption.key_command"]
        .contains(&key)
}

/// Whether a machine with `roles` runs a process that reads `key`.
pub fn is_setting_for(key: &str, roles: &[i32]) -> bool {
    let role = match key.split('.').next() {
        Some("supernode") => ServerKind::Supernode,
        Some("chunkserver") => ServerKind::Node,
        Some("gateway") => ServerKind::Gateway,
        _ => return true,
    };
    roles.contains(&role.into())
}

impl v1::Setting {
    /// The setting `key`, with [`HIDDEN_VALUE`] in place of a secret.
    pub fn without_secret(key: &str, value: &str) -> Self {
        let value = if is_secret_setting(key) && !value.is_empty() { HIDDEN_VALUE } else { value };
        Self { key: key.to_owned(), value: value.to_owned() }
    }
}

/// The id of the invitation whose secret has `digest`.
pub fn invitation_id(digest: &[u8]) -> String {
    digest.iter().take(4).map(|byte| format!("{byte:02x}")).collect()
}

/// Whether an invitation has terms that the supernodes of release 0.4.0 would ignore or refuse.
pub fn uses_sites(terms: &v1::InviteRequest) -> bool {
    terms.founds_cluster || terms.cluster.is_empty() || !terms.site.is_empty()
}
