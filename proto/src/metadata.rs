//! Metadata keys that DBFS itself defines. They are stored with versions and directories, so that an upload followed
//! by a download preserves properties such as the modification time.
//!
//! A file has one modification time (P13), in two spellings: [`MODIFIED_NANOS`] and [`S3_MODIFIED`]. Whichever the
//! writer stored, readers get the other too. If both are stored, [`MODIFIED_NANOS`] counts.

use std::collections::BTreeMap;

/// The prefix of DBFS's own keys. Users cannot define keys with it.
pub const PREFIX: &str = "dbfs.";
/// When the source file's content was last modified: nanoseconds since 1970, signed, in decimal.
pub const MODIFIED_NANOS: &str = "dbfs.modified-nanos";
/// `true` if the source file's owner may execute it; absent otherwise.
pub const EXECUTABLE: &str = "dbfs.executable";

/// The number of parts of a version whose digest is [`crate::objects::digest_of_parts`], or 1 while its digest is
/// that of a patch. The supernodes add this key to entries, and ignore it in uploads.
pub const PARTS: &str = "dbfs.parts";

/// The patch digest of a version, in hexadecimal. The client library adds this key to its entries, and the supernodes
/// ignore it in uploads.
pub const PATCH_DIGEST: &str = "dbfs.patch-digest";

/// Present if the content of a version is lost (P14). The value is the cause: `retired`, `missing` or `damaged`. The
/// supernodes add this key to entries, and ignore it in uploads.
pub const LOST: &str = "dbfs.lost";

/// The value of [`EXECUTABLE`].
pub const TRUE: &str = "true";

/// The content type that the writer declared.
pub const CONTENT_TYPE: &str = "content-type";
/// The key in which rclone and s3fs store the modification time: seconds since 1970, with an optional fraction.
pub const S3_MODIFIED: &str = "mtime";
/// The key in which rclone stores the MD5 of the content, if the ETag is not that MD5.
pub const S3_MD5: &str = "md5chksum";
/// The keys in which S3 clients store the time or a digest of the content. They do not hold for other content.
pub const OF_CONTENT: [&str; 4] = [S3_MODIFIED, S3_MD5, S3CMD_ATTRIBUTES, MC_ATTRIBUTES];
/// The keys in which s3cmd and mc store a list such as `mode:33188/mtime:1546300800/uid:0`.
const S3CMD_ATTRIBUTES: &str = "s3cmd-attrs";
const MC_ATTRIBUTES: &str = "mc-attrs";

/// The prefix of the keys that hold POSIX attributes. It is not [`PREFIX`], because servers refuse reserved keys that
/// they do not know.
pub const POSIX_PREFIX: &str = "posix.";
/// The permission bits, in octal. Next to an [`ACL`], they are narrower than those that `stat` shows.
pub const MODE: &str = "posix.mode";
/// The id of the owner, in decimal.
pub const UID: &str = "posix.uid";
/// The id of the group, in decimal.
pub const GID: &str = "posix.gid";
/// Precedes a [`UID`] or [`GID`] that is inherited, or that is the writing mount's default. A mount with `--uid` or
/// `--gid` shows its own id instead. Everyone else reads the number, with its sign.
pub const IMPLIED_ID_PREFIX: &str = "+";
/// The keys that decide who may use a file in a mount. New content keeps them, unless its writer sets them (P15).
pub const OF_ACCESS: [&str; 3] = [MODE, UID, GID];
/// The access ACL, as the text of a [`crate::acl::Acl`].
pub const ACL: &str = "posix.acl";
/// The ACL that a directory passes on to new entries.
pub const DEFAULT_ACL: &str = "posix.default-acl";
/// New content keeps these keys too, unless its writer sets a [`MODE`].
pub const OF_ACLS: [&str; 2] = [ACL, DEFAULT_ACL];
/// The Windows ACL ([`crate::acl::NT_XATTR`]) in base64. From feature level 22 on, new content keeps it, unless its
/// writer brings another.
pub const NT_ACL: &str = "posix.nt-acl";
/// The type of a file that is not a regular one.
pub const TYPE: &str = "posix.type";
/// The value of [`TYPE`] for a symbolic link. The file's content is the link's target.
pub const SYMLINK: &str = "symlink";
/// The number of a device file, in decimal.
pub const DEVICE: &str = "posix.device";

/// The prefix of the keys that hold the properties which WebDAV clients set.
pub const WEBDAV_PREFIX: &str = "webdav.";

/// Maximum number of entries per version or directory below feature level 20. From then on, see [`charged_bytes`].
pub const ENTRIES_MAX: usize = 64;
/// The longest key below feature level 20, in bytes. From then on, only [`BYTES_MAX`] limits a key.
pub const KEY_BYTES_MAX: usize = 128;
/// All keys and values of one version or directory together, in bytes.
pub const BYTES_MAX: usize = 8 << 10;

/// The bytes that the encoding of a short entry adds.
const FRAMING_BYTES: usize = 6;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// What `count` entries whose keys and values have `bytes` count against [`BYTES_MAX`]. Entries beyond [`ENTRIES_MAX`]
/// also pay for their framing, so that many entries need no larger messages. S3's 2 KiB fit with any number of keys.
pub const fn charged_bytes(count: usize, bytes: usize) -> usize {
    bytes + count.saturating_sub(ENTRIES_MAX) * FRAMING_BYTES
}

/// Parses a value of [`S3_MODIFIED`] into nanoseconds. Further digits are ignored.
pub fn parse_seconds(text: &str) -> Option<i64> {
    let (whole, fraction) = text.trim().split_once('.').unwrap_or((text.trim(), ""));
    let is_number =
        whole.ends_with(|last: char| last.is_ascii_digit()) && fraction.bytes().all(|it| it.is_ascii_digit());
    format!("{whole}{fraction:0<9.9}").parse().ok().filter(|_| is_number)
}

/// Formats nanoseconds as a value of [`S3_MODIFIED`].
pub fn format_seconds(nanos: i64) -> String {
    let (sign, size) = (if nanos < 0 { "-" } else { "" }, nanos.unsigned_abs());
    let text = format!("{sign}{}.{:09}", size / NANOS_PER_SECOND, size % NANOS_PER_SECOND);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// The modification time that an entry's writer has recorded, in nanoseconds since 1970.
pub fn recorded_mtime_nanos(metadata: &BTreeMap<String, String>) -> Option<i64> {
    find_mtime_nanos(|key| metadata.get(key).map(String::as_str))
}

fn find_mtime_nanos<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Option<i64> {
    value_of(MODIFIED_NANOS)
        .and_then(|text| text.parse::<i64>().ok())
        .or_else(|| parse_seconds(value_of(S3_MODIFIED)?))
        .or_else(|| [S3CMD_ATTRIBUTES, MC_ATTRIBUTES].into_iter().find_map(|key| time_in_list(value_of(key)?)))
}

/// The modification time to show for an entry, in milliseconds since 1970: [`recorded_mtime_nanos`], or else
/// `stored_wall_millis`. `value_of` looks up a key of the entry's metadata.
pub fn mtime_millis<'a>(value_of: impl Fn(&str) -> Option<&'a str>, stored_wall_millis: u64) -> i64 {
    let nanos = find_mtime_nanos(value_of);
    nanos.map_or_else(|| i64::try_from(stored_wall_millis).unwrap_or(i64::MAX), |nanos| nanos.div_euclid(1_000_000))
}

/// The nanoseconds in the item `mtime:SECONDS` or `mtime:SECONDS#NANOSECONDS`.
fn time_in_list(list: &str) -> Option<i64> {
    let time = list.split('/').find_map(|item| item.strip_prefix("mtime:"))?;
    let (seconds, nanos) = time.split_once('#').unwrap_or((time, "0"));
    parse_seconds(seconds)?.checked_add(nanos.parse().ok()?)
}

/// The Unix user that a value of [`UID`] names, as `ls -l` shows it in a mount without `--uid`.
pub fn unix_user(uid: &str) -> Option<u32> {
    uid.parse().ok().filter(|id| *id != u32::MAX)
}

/// Whether the entry `key` is wrong for a file that has received new, regular content.
pub fn describes_content(key: &str) -> bool {
    key == TYPE || key == DEVICE || OF_CONTENT.contains(&key)
}

/// Whether the writer has recorded if the file is executable. The `dbfs` command records that together with the time,
/// whereas S3 clients store only a time.
pub fn has_executable_bit(metadata: &BTreeMap<String, String>) -> bool {
    metadata.contains_key(EXECUTABLE) || (metadata.contains_key(MODIFIED_NANOS) && !metadata.contains_key(S3_MODIFIED))
}

/// If `is_executable`, sets the execute bit wherever `mode` has the read bit. Otherwise, clears all execute bits.
pub const fn with_executable(mode: u32, is_executable: bool) -> u32 {
    if is_executable { mode | ((mode & 0o444) >> 2) } else { mode & !0o111 }
}

/// The metadata to store with a copy of an entry: all of `shown`, except what the supernodes derive.
pub fn for_copy(shown: impl IntoIterator<Item = (String, String)>) -> BTreeMap<String, String> {
    let mut stored: BTreeMap<String, String> =
        shown.into_iter().filter(|(key, _)| key != PARTS && key != LOST && key != PATCH_DIGEST).collect();
    let of_s3 = stored.get(S3_MODIFIED).and_then(|text| parse_seconds(text));
    if stored.get(MODIFIED_NANOS).and_then(|text| text.parse::<i64>().ok()) == of_s3 {
        stored.remove(MODIFIED_NANOS);
    }
    stored
}

/// Whether `key` may have `value`. A key with [`PREFIX`] must be one of the keys above and have a valid value; every
/// other key may have any value.
pub fn is_allowed(key: &str, value: &str) -> bool {
    match key {
        MODIFIED_NANOS => value.parse::<i64>().is_ok(),
        EXECUTABLE => value == TRUE,
        other => !other.starts_with(PREFIX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_round_trip_and_other_text_is_no_time() {
        for (text, nanos) in
            [("0", 0), ("10", 10_000_000_000), ("-0.5", -500_000_000), ("17.000000001", 17_000_000_001)]
        {
            assert_eq!((parse_seconds(text), format_seconds(nanos).as_str()), (Some(nanos), text));
        }
        assert_eq!(parse_seconds(" 1.2345678919 "), Some(1_234_567_891));
        for text in ["", ".", "-", "-.5", "noon", "1e9", "1.5.1", "1.000000000x", "1700000000000", "2026-01-02"] {
            assert_eq!(parse_seconds(text), None, "{text}");
        }
    }

    #[test]
    fn shown_time_is_the_first_valid_spelling_or_else_the_time_of_storing() {
        let shown = |entries: &[(&str, &str)]| mtime_millis(|key| Some(entries.iter().find(|it| it.0 == key)?.1), 77);
        assert_eq!(shown(&[(MODIFIED_NANOS, "-1"), (S3_MODIFIED, "5")]), -1);
        assert_eq!(shown(&[(S3_MODIFIED, "5.25"), (S3CMD_ATTRIBUTES, "mtime:6")]), 5250);
        assert_eq!(shown(&[(S3_MODIFIED, "noon"), (S3CMD_ATTRIBUTES, "atime:1/mtime:-6/uid:0")]), -6000);
        assert_eq!(shown(&[(MC_ATTRIBUTES, "atime:1#2/mtime:6#7000000")]), 6007);
        assert_eq!(shown(&[(MC_ATTRIBUTES, "mtime:9223372036#999999999")]), 77);
        assert_eq!(shown(&[]), 77);
    }

    #[test]
    fn prefix_is_reserved_for_known_keys() {
        assert!(is_allowed(MODIFIED_NANOS, "-1") && is_allowed(EXECUTABLE, TRUE));
        assert!(is_allowed("dbfs", "x") && is_allowed("mine.dbfs.", ""));
        for (key, value) in
            [(MODIFIED_NANOS, "noon"), (MODIFIED_NANOS, ""), (EXECUTABLE, "1"), ("dbfs.", ""), ("dbfs.mode", "755")]
        {
            assert!(!is_allowed(key, value), "{key} = {value}");
        }
    }
}
