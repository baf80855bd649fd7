//! Lets mount(8) and `/etc/fstab` start a mount: translates the call of a mount helper into `dbfs mount --detach`.
//!
//! For the type `dbfs`, mount(8) runs `mount.dbfs PATH DIR [-sfnv] [-o OPTIONS] [-t TYPE]`. For `fuse.dbfs` it runs
//! `mount.fuse.dbfs`, or else `mount.fuse3`, which runs `dbfs PATH DIR -o OPTIONS`.

use std::ffi::OsString;
use std::path::Path;

const SWITCHES: [&str; 5] = ["exclusive", "write-back", "no-delegations", "read-only", "allow-other"];
const WITH_VALUE: [&str; 16] = [
    "uid",
    "gid",
    "umask",
    "cache-ttl",
    "outage-timeout",
    "flush-interval",
    "memory",
    "staging-size",
    "cache-size",
    "state-dir",
    "env-file",
    "metrics",
    "profile",
    "endpoints",
    "ca",
    "bwlimit",
];
/// Options for mount(8) and systemd, and those that a mount has anyway. `mount.fuse3` adds `dev` and `suid` by itself,
/// but a mount is always `nodev` and `nosuid`.
const IGNORED: &str = "defaults auto noauto nofail _netdev user users nouser owner group comment rw async exec dev nodev \
                       suid nosuid atime noatime relatime norelatime strictatime nodiratime lazytime default_permissions";

/// What the process was started for.
#[derive(Debug, PartialEq, Eq)]
pub enum Call {
    /// Run this `dbfs` command line.
    Run(Vec<OsString>),
    /// `mount -f`: do nothing.
    Fake,
}

/// Translates the call of a mount helper, and leaves any other command line unchanged. The error is a usage message.
pub fn translate(arguments: Vec<OsString>) -> Result<Call, String> {
    let name = arguments.first().and_then(|program| Path::new(program).file_name()).unwrap_or_default();
    let is_helper = name == "mount.dbfs" || name == "mount.fuse.dbfs";
    let is_from_fuse = matches!(arguments.as_slice(), [_, path, _, option, _]
        if option == "-o" && path.as_encoded_bytes().contains(&b'/') && !path.as_encoded_bytes().starts_with(b"-"));
    if !is_helper && !is_from_fuse {
        return Ok(Call::Run(arguments));
    }
    let usage = || "usage: mount.dbfs PATH DIR [-sfnv] [-o OPTIONS]".to_owned();
    let (mut rest, mut places, mut options, mut letters) =
        (arguments.into_iter().skip(1), vec![], vec![], String::new());
    while let Some(argument) = rest.next() {
        match argument.to_str().and_then(|text| text.strip_prefix('-')) {
            Some("o") => options.push(rest.next().and_then(|list| list.into_string().ok()).ok_or_else(usage)?),
            Some("t") => drop(rest.next()),
            Some(flags) if flags.chars().all(|flag| "sfnv".contains(flag)) => letters.push_str(flags),
            Some(_) => return Err(usage()),
            None => places.push(argument),
        }
    }
    if places.len() != 2 {
        return Err(usage());
    }
    let mut line: Vec<OsString> = ["dbfs", "mount", "--detach"].map(OsString::from).into();
    for option in options.iter().flat_map(|list| list.split(',')) {
        match to_flag(option) {
            Ok(flag) => line.extend(flag.map(OsString::from).filter(|flag| !line.contains(flag))),
            // Without a misspelled `env_file`, the mount would use the saved login.
            Err(_) if letters.contains('s') && !option.to_ascii_lowercase().starts_with("env") => {}
            Err(message) => return Err(message),
        }
    }
    line.extend(std::iter::once("--".into()).chain(places));
    Ok(if letters.contains('f') { Call::Fake } else { Call::Run(line) })
}

/// The flag for one mount option, or `None` if the option is ignored.
fn to_flag(option: &str) -> Result<Option<String>, String> {
    let (given, value) = option.split_once('=').map_or((option, None), |(name, value)| (name, Some(value)));
    let lower = given.to_ascii_lowercase();
    let name = if lower == "ro" { "read-only".to_owned() } else { lower.replace('_', "-") };
    match value {
        None if SWITCHES.contains(&name.as_str()) => Ok(Some(format!("--{name}"))),
        Some(value) if WITH_VALUE.contains(&name.as_str()) => Ok(Some(format!("--{name}={value}"))),
        _ if option.is_empty() || lower.starts_with("x-") || IGNORED.split(' ').any(|known| known == lower) => Ok(None),
        _ if lower == "noexec" => Err("the mount option noexec is not supported; after `user`, add `exec`".to_owned()),
        _ => {
            let known = format!("ro, {}, {}=VALUE", SWITCHES.join(", "), WITH_VALUE.join("=VALUE, "));
            Err(format!("'{given}' is not a valid mount option; the options are {}", known.replace('-', "_")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn calls_of_mount_and_of_mount_fuse_become_command_lines() {
        for (call, line) in [
            (
                "/sbin/mount.dbfs /a/b /mnt -n -o rw,_netdev,exclusive,x-systemd.automount,cache_ttl=5s,Profile=P",
                "dbfs mount --detach --exclusive --cache-ttl=5s --profile=P -- /a/b /mnt",
            ),
            (
                "mount.fuse.dbfs p:/a /mnt -s -o ro,read_only,odd -t fuse.dbfs",
                "dbfs mount --detach --read-only -- p:/a /mnt",
            ),
            ("dbfs /a /mnt -o rw,allow_other,dev,suid", "dbfs mount --detach --allow-other -- /a /mnt"),
            ("mount.dbfs /a /mnt -o cache_size=20GiB", "dbfs mount --detach --cache-size=20GiB -- /a /mnt"),
            ("dbfs download /a -o b", "dbfs download /a -o b"),
        ] {
            assert_eq!(translate(words(call)), Ok(Call::Run(words(line))));
        }
        assert_eq!(translate(words("mount.dbfs /a /mnt -fv")), Ok(Call::Fake));
    }

    #[test]
    fn unknown_and_malformed_options_are_refused() {
        for rest in
            ["-o remount", "-o noexec", "-o memory", "-o exclusive=no", "-o", "-N 1", "-s -o envfile=a", "third"]
        {
            assert!(translate(words(&format!("mount.dbfs /a /mnt {rest}"))).is_err(), "{rest}");
        }
    }

    #[test]
    fn every_option_is_a_flag_of_the_command() {
        let command = <super::super::args::Args as clap::Args>::augment_args(clap::Command::new("mount"));
        let own: Vec<&str> = command.get_arguments().filter_map(clap::Arg::get_long).collect();
        let options = [SWITCHES.as_slice(), &WITH_VALUE].concat();
        assert!(own.iter().all(|flag| ["detach", "supervised-on"].contains(flag) || options.contains(flag)), "{own:?}");
        let command = <cli::options::Options as clap::Args>::augment_args(command.clone());
        assert!(options.iter().all(|option| command.get_arguments().any(|flag| flag.get_long() == Some(option))));
    }
}
