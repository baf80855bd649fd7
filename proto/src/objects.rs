//! Files addressed by S3 key: the messages of `objects.proto`, and the rules that clients and supernodes share.
//!
//! Most keys are also paths. A key such as `a//b` or `dir/` is not a valid path. The leading valid components of such a
//! key name directories, and the remainder becomes one file with an [`alias`] as its name. Aliases are replicated
//! state, so changing their format needs a new feature level.
//!
//! # Formats
//!
//! An alias is `STEM~HASH.EXTENSION`. A file also gets an alias if the remainder is a valid name that is already taken.
//! `.EXTENSION` is present only if the remainder has an extension of 1 to 16 ASCII letters or digits. `STEM` is the
//! remainder without that extension, with `/`, `%` and control characters percent-encoded, and is truncated to about
//! 200 bytes. `HASH` is the first 8 hex digits of a BLAKE3 digest. The digest's input is an attempt number (4 bytes,
//! big endian) followed by the remainder. The attempt number starts at 0 and grows until the name is free.
//!
//! [`digest_of_parts`] is BLAKE3 in key derivation mode, with the context `dbfs digest of parts 1`. Its input is the
//! size (8 bytes, big endian) and digest (32 bytes) of each part that is not empty.

use std::fmt::Write as _;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use common::ids::Digest;
use common::path::{self, COMPONENT_BYTES_MAX, RemotePath};
use prost::Message;

generated!(pub, "objects");

/// The longest key, in bytes.
pub const KEY_BYTES_MAX: usize = 1024;
/// The highest part number.
pub const PARTS_MAX: u32 = 10_000;
/// The minimum size of every part except the last.
pub const PART_BYTES_MIN: u64 = 5 << 20;
/// The most results in one page of a listing.
pub const PAGE_ITEMS_MAX: u32 = 1000;
/// The version number that selects a key's null version.
pub const NULL_VERSION: u64 = 0;
/// The size limit of a request. It has room for the ids of [`PARTS_MAX`] parts.
pub const REQUEST_BYTES_MAX: usize = 512 << 10;

/// The metadata key under which an upload carries a [`v1::Write`], in Base64. It is not stored.
pub const WRITE_KEY: &str = "dbfs.write";

const ALIAS_STEM_BYTES_MAX: usize = 200;
const ALIAS_EXTENSION_BYTES_MAX: usize = 16;
const ALIAS_HASH_DIGITS: usize = 8;
const ALIAS_ATTEMPTS_GUESSED: u32 = 4;

/// Splits `key` into the names of its directories and the remainder. The remainder identifies the file within the last
/// directory.
pub fn split_key(key: &str) -> (Vec<&str>, &str) {
    let (mut directories, mut rest) = (Vec::new(), key);
    while let Some((name, below)) = rest.split_once('/').filter(|(name, _)| is_name(name)) {
        directories.push(name);
        rest = below;
    }
    (directories, rest)
}

/// Whether `text` is a valid path component.
pub fn is_name(text: &str) -> bool {
    !matches!(text, "" | "." | "..")
        && text.len() <= COMPONENT_BYTES_MAX
        && !text.chars().any(|character| character == '/' || character.is_control())
}

/// A file name for `rest`, the remainder of a key. The name keeps the extension of `rest`. Each `attempt` gives a
/// different name.
pub fn alias(rest: &str, attempt: u32) -> String {
    let is_extension = |text: &str| {
        (1..=ALIAS_EXTENSION_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    let dot = rest.rfind('.').filter(|dot| rest.get(dot + 1..).is_some_and(is_extension));
    let (stem, extension) = rest.split_at(dot.unwrap_or(rest.len()));
    let mut name = String::new();
    for character in stem.chars() {
        if name.len() >= ALIAS_STEM_BYTES_MAX {
            break;
        }
        if character == '/' || character == '%' || character.is_control() {
            let _ = write!(name, "%{:02X}", u32::from(character));
        } else {
            name.push(character);
        }
    }
    let hash = blake3::Hasher::new().update(&attempt.to_be_bytes()).update(rest.as_bytes()).finalize();
    format!("{name}~{:.ALIAS_HASH_DIGITS$}{extension}", hash.to_hex())
}

/// The remainder of a key for which `name` can be an alias. Returns `None` for any other name, and for an alias whose
/// stem was truncated. An ordinary file may have such a name too.
pub fn remainder_of_alias(name: &str) -> Option<String> {
    let (stem, suffix) = name.rsplit_once('~')?;
    let mut pieces = stem.split('%');
    let mut rest = pieces.next()?.to_owned();
    for piece in pieces {
        let (code, text) = piece.split_at_checked(2)?;
        rest.push(u8::from_str_radix(code, 16).ok()?.into());
        rest.push_str(text);
    }
    rest.push_str(suffix.get(ALIAS_HASH_DIGITS..)?);
    (0..ALIAS_ATTEMPTS_GUESSED).any(|attempt| alias(&rest, attempt) == name).then_some(rest)
}

/// The key of the file at `path`, unless the file's name is an alias.
pub fn key_of_path(path: &RemotePath) -> String {
    path.components().skip(1).collect::<Vec<_>>().join("/")
}

/// The key of a copy at `to` of the file at `from`, which has `key`. Returns `None` if the copy's key is its path.
///
/// An alias only displays a key. A copy that keeps the alias as its name therefore keeps the remainder of the key.
pub fn key_of_copy(key: &str, from: &RemotePath, to: &RemotePath) -> Option<String> {
    let (rest, name) = (split_key(key).1, to.name().filter(|name| from.name() == Some(*name))?);
    let copied = format!("{}{rest}", key_of_path(to).strip_suffix(name)?);
    (rest != name && !copied.is_empty()).then_some(copied)
}

/// The path at which permissions for `key` are checked. The file is stored there too, unless the name is taken.
///
/// # Errors
/// The bucket's name is not a path component, or the path is too long.
pub fn path_of_key(bucket: &str, key: &str) -> Result<RemotePath, path::Error> {
    if !is_name(bucket) {
        return Err(path::Error::EmptyComponent(bucket.to_owned()));
    }
    let rest = split_key(key).1;
    if is_name(rest) {
        return format!("/{bucket}/{key}").parse();
    }
    format!("/{bucket}/{}{}", key.strip_suffix(rest).unwrap_or_default(), alias(rest, 0)).parse()
}

impl v1::Write {
    /// The metadata entry that carries this message.
    pub fn to_metadata(&self) -> (String, String) {
        (WRITE_KEY.to_owned(), BASE64_STANDARD.encode(self.encode_to_vec()))
    }

    /// Parses the value of the entry [`WRITE_KEY`].
    pub fn from_metadata(value: &str) -> Option<Self> {
        Self::decode(BASE64_STANDARD.decode(value).ok()?.as_slice()).ok()
    }

    /// Whether the upload is a part that may follow other parts. Such a part is never stored inline: it would move to
    /// an arbitrary cluster later, apart from the other parts.
    pub const fn is_later_part(&self) -> bool {
        self.multipart_id.is_some() && self.part_number > 1
    }

    /// Whether the upload keeps the attributes of the file that it replaces.
    pub fn is_update(&self) -> bool {
        self.by_path.as_ref().is_some_and(|by_path| by_path.update)
    }

    /// The metadata from which the writer has derived that of the new version.
    pub fn seen_metadata(&self) -> Option<&crate::mounts::v1::SeenMetadata> {
        let of_mount = self.mount.as_ref().and_then(|mount| mount.target.as_ref()?.seen.as_ref());
        of_mount.or_else(|| self.by_path.as_ref()?.seen.as_ref())
    }
}

impl v1::Pair {
    /// A pair of `name` and `value`.
    pub fn new(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self { name: name.into(), value: value.into() }
    }
}

/// The digest of a version that consists of several parts, given the size and the digest of each. The BLAKE3 digest of
/// the whole content cannot be computed from those of the parts.
pub fn digest_of_parts(parts: impl IntoIterator<Item = (u64, Digest)>) -> Digest {
    let mut hasher = blake3::Hasher::new_derive_key("dbfs digest of parts 1");
    for (size, digest) in parts.into_iter().filter(|(size, _)| *size > 0) {
        hasher.update(&size.to_be_bytes()).update(digest.bytes());
    }
    Digest::new(*hasher.finalize().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_a_path_inside_its_bucket() {
        let (long, controls) = ("é".repeat(500), "\n".repeat(KEY_BYTES_MAX));
        for key in ["a", "a/b", "a//b", "dir/", "/", "/a", ".", "..", "../../x", "a/./b", "a\0b", &long, &controls] {
            let path = path_of_key("b", key).unwrap();
            assert_eq!(path.components().count(), split_key(key).0.len() + 2, "{key:?}");
            assert_eq!(path.bucket(), Some("b"));
        }
        assert!(path_of_key("a/b", "c").is_err() && path_of_key("", "c").is_err());
    }

    #[test]
    fn regular_keys_are_paths_and_aliases_keep_the_extension() {
        assert_eq!(path_of_key("b", "x/y z.txt").unwrap().as_str(), "/b/x/y z.txt");
        let path = path_of_key("b", "x//y.txt").unwrap().to_string();
        assert!(path.starts_with("/b/x/%2Fy~") && path.ends_with(".txt"), "{path}");
        assert_ne!(alias("a", 0), alias("a", 1));
    }

    #[test]
    fn alias_reveals_its_remainder() {
        for rest in ["", "k", "/b.txt", "50%~x.tar.gz", "a\n\u{85}é", ".txt", ".."] {
            assert_eq!(remainder_of_alias(&alias(rest, 1)).as_deref(), Some(rest));
        }
        for name in ["k", "k~00000000", "%~é", "%é~12345678", &alias(&"x".repeat(300), 0)] {
            assert_eq!(remainder_of_alias(name), None, "{name}");
        }
    }

    #[test]
    fn copy_keeps_the_key_only_under_the_same_alias() {
        for (key, from, to, copied) in [
            ("d/k", "/a/d/k~1", "/b/e/f/k~1", Some("e/f/k")),
            ("d//x", "/a/d/x~1", "/a/x~1", Some("/x")),
            ("d/", "/a/d/~1", "/a/e/~1", Some("e/")),
            ("d/", "/a/d/~1", "/b/~1", None),
            ("d/k", "/a/d/k~1", "/a/d/other", None),
            ("d/k~1", "/a/d/k~1", "/a/e/k~1", None),
        ] {
            assert_eq!(key_of_copy(key, &from.parse().unwrap(), &to.parse().unwrap()).as_deref(), copied, "{to}");
        }
    }
}
