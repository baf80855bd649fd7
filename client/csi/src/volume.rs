//! The rules on which the controller and the nodes agree: a volume's attributes, its access key, and its mount options.
//!
//! Mount options become the command line of a process that runs as root, so only listed options with valid values pass.
//! None of them names a local file or an address.

use std::collections::BTreeMap;

use common::units::{ByteCount, Span};
use tonic::Status;

use crate::v1::VolumeCapability;
use crate::v1::volume_capability::AccessType;
use crate::v1::volume_capability::access_mode::Mode;

/// The volume attribute with the remote directory.
pub(crate) const PATH: &str = "path";
/// The entry of a node-stage secret from which the keys of dynamic volumes are derived.
pub(crate) const KEY_SEED: &str = "key-seed";

/// The access key of a volume.
#[derive(Clone, PartialEq, Eq)]
pub struct Key {
    pub id: String,
    pub secret: String,
}

/// Derives the key of a dynamic volume. Existing volumes depend on the result, so it must never change.
///
/// The id depends on the seed too, so that the keys of two seeds can exist side by side.
pub fn derive_key(seed: &str, volume_id: &str) -> Key {
    let seed = seed.trim_start_matches('\u{feff}').trim();
    let derive = |purpose| blake3::keyed_hash(&blake3::derive_key(purpose, seed.as_bytes()), volume_id.as_bytes());
    Key {
        id: format!("csi-{:.24}", derive("dbfs csi volume key id v1").to_hex().as_str()),
        secret: derive("dbfs csi volume key secret v1").to_hex().to_string(),
    }
}

/// The value that a mount option takes.
#[derive(Clone, Copy)]
enum Value {
    None,
    Duration,
    Timeout,
    Interval,
    Size,
    Id,
    Umask,
}

const OPTIONS: [(&str, Value); 13] = [
    ("read_only", Value::None),
    ("write_back", Value::None),
    ("exclusive", Value::None),
    ("no_delegations", Value::None),
    ("cache_ttl", Value::Duration),
    ("outage_timeout", Value::Timeout),
    ("flush_interval", Value::Interval),
    ("memory", Value::Size),
    ("staging_size", Value::Size),
    ("cache_size", Value::Size),
    ("uid", Value::Id),
    ("gid", Value::Id),
    ("umask", Value::Umask),
];
/// Generic options that change nothing for a volume.
const IGNORED: &str = "defaults auto noauto nofail _netdev nouser rw async exec nodev nosuid atime noatime relatime \
                       norelatime strictatime nodiratime lazytime default_permissions allow_other";
/// A mount has at most one of these.
const CACHING_MODES: [&str; 3] = ["write_back", "exclusive", "no_delegations"];

impl Value {
    /// The error describes a valid value.
    fn check(self, value: Option<&str>) -> Result<(), &'static str> {
        let text = value.unwrap_or_default();
        let duration = text.parse::<Span>().map(Span::get);
        let (is_valid, expected) = match self {
            Self::None => (value.is_none(), "no value"),
            Self::Duration => (duration.is_ok(), "a duration, such as 5s"),
            Self::Timeout => (duration.is_ok_and(|it| !it.is_zero()), "a duration above zero, such as 60s"),
            Self::Interval => (text == "0" || duration.is_ok(), "0 or a duration, such as 5s"),
            Self::Size => (text.parse::<ByteCount>().is_ok(), "a size, such as 512MiB or 20GiB"),
            Self::Id => (text.parse::<u32>().is_ok_and(|id| id != u32::MAX), "a number, such as 1000"),
            Self::Umask => (u32::from_str_radix(text, 8).is_ok_and(|it| it <= 0o777), "an octal mask, such as 022"),
        };
        if is_valid && !text.contains(char::is_control) { Ok(()) } else { Err(expected) }
    }
}

/// Validates a capability, and returns the flags of `dbfs mount` for it, sorted by name. Of a repeated option, the last
/// one counts.
///
/// # Errors
/// `InvalidArgument`. The message never repeats the value of an option, which may be a secret.
pub(crate) fn mount_flags(capability: Option<&VolumeCapability>) -> Result<Vec<String>, Status> {
    let capability = capability.ok_or_else(|| Status::invalid_argument("the volume capability is missing"))?;
    let Some(AccessType::Mount(mount)) = &capability.access_type else {
        return Err(Status::invalid_argument("a volume cannot be a block device; set volumeMode to Filesystem"));
    };
    if !["", "dbfs", "fuse.dbfs"].iter().any(|known| mount.fs_type.eq_ignore_ascii_case(known)) {
        return Err(Status::invalid_argument(format!("a volume cannot have the fsType {:?}; omit it", mount.fs_type)));
    }
    let mode = capability.access_mode.map_or(Mode::Unknown, |access| access.mode());
    translate_options(&mount.mount_flags.join(","), mode).map_err(Status::invalid_argument)
}

pub(crate) fn translate_options(list: &str, mode: Mode) -> Result<Vec<String>, String> {
    let mut options = parse_options(list)?;
    match mode {
        Mode::Unknown => return Err("the access mode is missing or unknown".to_owned()),
        Mode::SingleNodeReaderOnly | Mode::MultiNodeReaderOnly => _ = options.insert("read_only", None),
        Mode::MultiNodeSingleWriter | Mode::MultiNodeMultiWriter => {
            if options.contains_key("exclusive") {
                return Err("the mount option exclusive needs ReadWriteOnce or ReadWriteOncePod".to_owned());
            }
        }
        Mode::SingleNodeWriter | Mode::SingleNodeSingleWriter | Mode::SingleNodeMultiWriter => {}
    }
    if CACHING_MODES.iter().filter(|name| options.contains_key(*name)).count() > 1 {
        return Err(format!("choose only one of the mount options {}", CACHING_MODES.join(", ")));
    }
    // The options of a StorageClass also apply to its read-only claims.
    if options.contains_key("read_only") {
        options.remove("write_back");
        options.remove("exclusive");
    }
    let flags = options.into_iter().map(|(name, value)| match value {
        Some(value) => format!("--{}={value}", name.replace('_', "-")),
        None => format!("--{}", name.replace('_', "-")),
    });
    Ok(flags.collect())
}

fn parse_options(list: &str) -> Result<BTreeMap<&'static str, Option<&str>>, String> {
    let mut options = BTreeMap::new();
    for option in list.split(',').map(str::trim).filter(|option| !option.is_empty()) {
        let (given, value) = option.split_once('=').map_or((option, None), |(name, it)| (name.trim(), Some(it.trim())));
        let name = given.to_ascii_lowercase().replace('-', "_");
        if value.is_none() && IGNORED.split(' ').any(|ignored| ignored == name) {
            continue;
        }
        let name = if name == "ro" { "read_only" } else { &name };
        let Some((name, kind)) = OPTIONS.into_iter().find(|(known, _)| *known == name) else {
            let known = OPTIONS.map(|(name, _)| name).join(", ");
            return Err(format!("{given:?} is not a mount option of a volume; the options are ro, {known}"));
        };
        kind.check(value).map_err(|expected| format!("the mount option {name} takes {expected}"))?;
        options.insert(name, value);
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::volume_capability::{AccessMode, BlockVolume, MountVolume};

    #[test]
    fn derived_keys_are_frozen_and_depend_on_seed_and_volume() {
        let key = derive_key("seed", "pvc-1");
        assert_eq!(key.id, "csi-244d2ac4d38d560ff5af6025");
        assert_eq!(key.secret, "0e2fcf6b5bb18f09868d03d7ee4af678d084d308f87bf5ca90614935dc88c971");
        assert!(derive_key("\u{feff}seed\r\n", "pvc-1") == key);
        for other in [derive_key("seed", "pvc-2"), derive_key("other", "pvc-1")] {
            assert!(other.id != key.id && other.secret != key.secret);
        }
    }

    #[test]
    fn options_become_sorted_flags() {
        for (list, mode, flags) in [
            ("rw,noatime,,_netdev", Mode::MultiNodeMultiWriter, ""),
            ("Write-Back, cache_size=20GiB\r\n", Mode::MultiNodeMultiWriter, "--cache-size=20GiB --write-back"),
            ("uid=1,umask=027,uid=2,exclusive", Mode::SingleNodeMultiWriter, "--exclusive --uid=2 --umask=027"),
            ("ro,rw,flush_interval=0", Mode::SingleNodeWriter, "--flush-interval=0 --read-only"),
            ("rw,write_back", Mode::MultiNodeReaderOnly, "--read-only"),
        ] {
            assert_eq!(translate_options(list, mode).unwrap().join(" "), flags);
        }
    }

    #[test]
    fn unknown_malformed_and_conflicting_options_are_refused() {
        let unknown = ["state_dir=/private", "env_file=/private", "endpoints=private", "noexec", "suid", "rw=no"];
        let malformed = ["memory", "memory=private", "ro=no", "uid=-1", "umask=8", "umask=1000", "outage_timeout=0s"];
        for list in unknown.into_iter().chain(malformed).chain(["exclusive", "write_back,no_delegations"]) {
            let message = translate_options(list, Mode::MultiNodeMultiWriter).expect_err(list);
            assert!(!message.contains("private"), "{message}");
        }
    }

    #[test]
    fn only_file_systems_with_a_known_access_mode_are_accepted() {
        let mount = |fs_type: &str| AccessType::Mount(MountVolume { fs_type: fs_type.into(), mount_flags: vec![] });
        let accepts = |access, mode| {
            let capability = VolumeCapability { access_type: Some(access), access_mode: Some(AccessMode { mode }) };
            mount_flags(Some(&capability)).is_ok()
        };
        assert!((1..=7).all(|mode| accepts(mount(""), mode)));
        assert!(!accepts(mount(""), 8));
        assert!(!accepts(mount("ext4"), 1));
        assert!(!accepts(AccessType::Block(BlockVolume {}), 1));
        assert!(mount_flags(None).is_err());
    }
}
