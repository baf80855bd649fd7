//! Metadata keys that DBFS itself defines. They are stored with versions and directories, so that an upload followed
//! by a download preserves properties such as the modification time.

/// The prefix of DBFS's own keys. Users cannot define keys with it.
pub const PREFIX: &str = "dbfs.";
/// When the source file's content was last modified: nanoseconds since 1970, signed, in decimal.
pub const MODIFIED_NANOS: &str = "dbfs.modified-nanos";
/// `true` if the source file's owner may execute it; absent otherwise.
pub const EXECUTABLE: &str = "dbfs.executable";

/// The number of parts of a version whose digest is [`crate::objects::digest_of_parts`]. The supernodes add this key to
/// entries, and ignore it in uploads.
pub const PARTS: &str = "dbfs.parts";

/// The value of [`EXECUTABLE`].
pub const TRUE: &str = "true";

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
