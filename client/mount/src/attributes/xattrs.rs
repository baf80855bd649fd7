//! The metadata entries that store extended attributes.
//!
//! Invariant (P13): `user.NAME` is the entry `NAME` whenever every interface can carry it. Any other attribute has a
//! key below `posix.`, and a value in base64. Whatever other clients have stored, each listed attribute can be read,
//! and none has a meaning for the kernel.

use std::collections::BTreeSet;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use proto::acl::NT_XATTR;
use proto::metadata::{BYTES_MAX, NT_ACL, OF_CONTENT, POSIX_PREFIX, PREFIX, WEBDAV_PREFIX, charged_bytes};

use super::{Edit, Properties, RESERVED_BYTES, RESERVED_ENTRIES};
use crate::error::{Errno, Error, Result};

const USER: &str = "user.";
/// Precedes the name of an attribute in the namespace `user`.
const NAME_PREFIX: &str = "posix.xattr.";
/// Precedes such a name in base64, because a key cannot have control characters. Windows has them in names of streams.
const ENCODED_NAME_PREFIX: &str = "posix.xattr64.";
/// The kernel's limit, which includes the namespace.
const NAME_BYTES_MAX: usize = 255;

/// The keys under which an extended attribute can be stored.
pub(crate) struct XattrKeys {
    /// For a value that is plain text, if the name can be an ordinary key.
    plain: Option<String>,
    /// For a value in base64.
    encoded: String,
}

impl XattrKeys {
    /// Fails if the mount does not store an attribute of this name.
    pub(crate) fn of_name(name: &str) -> Result<Self> {
        if name == NT_XATTR {
            return Ok(Self { plain: None, encoded: NT_ACL.to_owned() });
        }
        let Some(rest) = name.strip_prefix(USER) else {
            return Err(Error::new(
                Errno::OPNOTSUPP,
                "only the attributes `user.*` and `security.NTACL` are supported",
            ));
        };
        if rest.is_empty() || rest.contains('\0') {
            return Err(Error::new(Errno::INVAL, "the attribute's name is empty or has a null byte"));
        }
        if name.len() > NAME_BYTES_MAX {
            return Err(Error::new(Errno::RANGE, "the attribute's name is too long"));
        }
        if rest.contains(char::is_control) {
            let encoded = format!("{ENCODED_NAME_PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(rest));
            return Ok(Self { plain: None, encoded });
        }
        Ok(Self { plain: is_user_key(rest).then(|| rest.to_owned()), encoded: format!("{NAME_PREFIX}{rest}") })
    }
}

impl Properties {
    pub(crate) fn xattr_names(&self) -> BTreeSet<String> {
        let is_readable = |name: &String| XattrKeys::of_name(name).is_ok_and(|keys| self.xattr(&keys).is_some());
        self.entries.keys().filter_map(|key| name_of_key(key)).filter(is_readable).collect()
    }

    pub(crate) fn xattr(&self, keys: &XattrKeys) -> Option<Vec<u8>> {
        match keys.plain.as_ref().and_then(|key| self.entries.get(key)) {
            Some(plain) => Some(plain.clone().into_bytes()),
            None => BASE64_STANDARD.decode(self.entries.get(&keys.encoded)?).ok(),
        }
    }

    /// The edit that sets or removes an extended attribute.
    pub(crate) fn edit_xattr(&self, keys: XattrKeys, value: Option<&[u8]>) -> Result<Edit> {
        let plain = value.filter(|_| keys.plain.is_some()).and_then(as_plain_text);
        let encoded = value.filter(|_| plain.is_none()).map(|value| BASE64_STANDARD.encode(value));
        let mut edit = Edit::from([(keys.encoded, encoded)]);
        edit.extend(keys.plain.map(|key| (key, plain)));
        edit.retain(|key, value| value.is_some() || self.entries.contains_key(key));
        let mut after = self.clone();
        after.apply(&edit, 0);
        let xattrs = after.entries.iter().filter(|(key, _)| name_of_key(key).is_some());
        let count = xattrs.clone().count() + RESERVED_ENTRIES;
        let bytes: usize = xattrs.map(|(key, value)| key.len() + value.len()).sum();
        let fits = charged_bytes(count, bytes + self.acl_bytes() + RESERVED_BYTES) <= BYTES_MAX;
        if !fits && value.is_some() {
            return Err(Error::new(Errno::NOSPC, "the attributes would exceed the limit on a file's metadata"));
        }
        Ok(edit)
    }
}

/// The name of the attribute that `key` would store.
fn name_of_key(key: &str) -> Option<String> {
    if key == NT_ACL {
        return Some(NT_XATTR.to_owned());
    }
    let rest = match key.strip_prefix(ENCODED_NAME_PREFIX) {
        Some(encoded) => String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()?,
        None => key.strip_prefix(NAME_PREFIX).or(is_user_key(key).then_some(key))?.to_owned(),
    };
    Some(format!("{USER}{rest}"))
}

fn is_user_key(key: &str) -> bool {
    ![PREFIX, POSIX_PREFIX, WEBDAV_PREFIX].iter().any(|prefix| key.starts_with(prefix)) && !OF_CONTENT.contains(&key)
}

fn as_plain_text(value: &[u8]) -> Option<String> {
    std::str::from_utf8(value).ok().filter(|text| !text.contains(char::is_control)).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use proto::metadata::{EXECUTABLE, MODE, S3_MODIFIED};
    use proto::mounts::v1::Pair;

    use super::*;
    use crate::attributes::tests::stored;

    fn set(properties: &mut Properties, name: &str, value: Option<&[u8]>) -> Result<(), Errno> {
        let edit = XattrKeys::of_name(name).and_then(|keys| properties.edit_xattr(keys, value));
        properties.apply(&edit.map_err(|error| error.errno)?, 9);
        Ok(())
    }

    #[test]
    fn any_name_and_value_round_trip_without_touching_reserved_keys() {
        let reserved = [MODE, EXECUTABLE, S3_MODIFIED, NT_ACL, "posix.xattr64.BQ"];
        let unusual = ["color", "\u{5}", "DosStream.\u{5}Summary:$DATA", NT_XATTR, &"n".repeat(250), &"\n".repeat(250)];
        let of_user = reserved.into_iter().chain(unusual).map(|name| format!("{USER}{name}"));
        let names: BTreeSet<String> = of_user.chain([NT_XATTR.to_owned()]).collect();
        let before = stored(&[(MODE, "0600")]);
        let mut properties = before.clone();
        for value in [&b"\0\xff"[..], b"", b"0777"] {
            for name in &names {
                set(&mut properties, name, Some(value)).unwrap();
                assert_eq!(properties.xattr(&XattrKeys::of_name(name).unwrap()).as_deref(), Some(value), "{name:?}");
            }
            assert_eq!(properties.xattr_names(), names);
            assert!(properties.entries.keys().all(|key| !key.contains(char::is_control)));
        }
        assert!(properties.to_pairs().contains(&Pair { key: "color".to_owned(), value: "0777".to_owned() }));
        for name in &names {
            set(&mut properties, name, None).unwrap();
        }
        assert_eq!(properties.entries, before.entries);
    }

    #[test]
    fn other_namespaces_bad_names_and_large_values_are_refused() {
        let mut properties = stored(&[]);
        for name in ["security.capability", "trusted.x", "security.ntacl"] {
            assert_eq!(set(&mut properties, name, Some(b"")), Err(Errno::OPNOTSUPP));
        }
        assert_eq!(set(&mut properties, USER, Some(b"")), Err(Errno::INVAL));
        assert_eq!(set(&mut properties, &format!("{USER}{}", "n".repeat(251)), Some(b"")), Err(Errno::RANGE));
        set(&mut properties, NT_XATTR, Some(&[0; BYTES_MAX / 2])).unwrap();
        assert_eq!(set(&mut properties, "user.\n", Some(&[0; BYTES_MAX / 4])), Err(Errno::NOSPC));
    }

    #[test]
    fn entries_that_cannot_be_read_as_attributes_are_not_listed() {
        let long = "n".repeat(251);
        let unreadable = [(long.as_str(), "x"), (NAME_PREFIX, ""), ("posix.xattr.a", "?"), ("posix.xattr64.AA", "")];
        assert_eq!(stored(&unreadable).xattr_names(), BTreeSet::new());
    }
}
