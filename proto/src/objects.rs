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

use common::ids::Digest;
use common::path::{self, COMPONENT_BYTES_MAX, RemotePath};
use prost::Message;

use crate::mounts::v1 as mounts;

generated!(pub, "objects");

pub use v1::upload_purpose::Purpose;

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
/// A version number that no version has.
pub const UNKNOWN_VERSION: u64 = u64::MAX;
/// The longest version id of an imported version, in bytes.
pub const VERSION_ID_BYTES_MAX: usize = 1024;
/// The size limit of one version's encoded attributes.
pub const ATTRIBUTES_BYTES_MAX: usize = 16 << 10;
/// The longest ETag of an imported version, in bytes.
pub const ETAG_BYTES_MAX: usize = 128;
/// The size of an [`import_digest`].
pub const IMPORT_DIGEST_BYTES: usize = 16;
/// The most digests in one `Change.remember_imports`.
pub const IMPORT_DIGESTS_MAX: usize = 1024;
/// The size limit of a request. It has room for the ids of [`PARTS_MAX`] parts.
pub const REQUEST_BYTES_MAX: usize = 512 << 10;

/// The metadata key in which release 0.4.0 sends and expects an upload's purpose, as a [`v1::Write`] in Base64. It is
/// not stored.
pub const WRITE_KEY: &str = "dbfs.write";

const SOURCE_BYTES_MAX: usize = 32;
/// The start of the year 2262, in which nanoseconds since 1970 overflow.
const ORIGIN_MILLIS_MAX: u64 = 9_214_646_400_000;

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

impl Purpose {
    /// An update whose metadata was derived from the file's metadata `seen`. It changes only the entries that differ
    /// from `seen`, and so undoes no change of another client (P15).
    pub fn update_from(seen: impl IntoIterator<Item = (String, String)>) -> Self {
        let entries = seen.into_iter().map(|(key, value)| mounts::Pair { key, value }).collect();
        Self::Update(v1::FileUpdate { seen: Some(mounts::SeenMetadata { entries }), ..v1::FileUpdate::default() })
    }

    /// Sets the S3 digests of the content. A mount's write and a blob have none.
    pub fn set_digests(&mut self, digests: v1::Digests) {
        match self {
            Self::Object(object) => object.attributes.get_or_insert_default().digests = Some(digests),
            Self::Part(part) => part.digests = Some(digests),
            Self::File(attributes) => attributes.digests = Some(digests),
            Self::Update(update) => update.digests = Some(digests),
            Self::Mount(_) | Self::Blob(_) => {}
        }
    }
}

/// The result is part of an upload's digest, so every release must convert a purpose in the same way (P4).
impl From<Purpose> for v1::Write {
    fn from(purpose: Purpose) -> Self {
        let plain = Self::default();
        let of_digests = |digests| v1::Attributes { digests: Some(digests), ..v1::Attributes::default() };
        match purpose {
            Purpose::Object(v1::ObjectWrite { key, attributes, assumes_versioning, from_form, from_copy }) => {
                Self { key, attributes, assumes_versioning, from_form, from_copy, ..plain }
            }
            Purpose::Part(v1::PartWrite { key, multipart_id, part_number, digests }) => Self {
                key,
                attributes: digests.map(of_digests),
                multipart_id: Some(multipart_id),
                part_number,
                ..plain
            },
            Purpose::File(attributes) => {
                Self { attributes: Some(attributes), by_path: Some(v1::ByPath::default()), ..plain }
            }
            Purpose::Update(v1::FileUpdate { seen, digests, digest }) => {
                let by_path = Some(v1::ByPath { update: true, digest, seen });
                Self { attributes: digests.map(of_digests), by_path, ..plain }
            }
            Purpose::Mount(mount) => Self { mount: Some(mount), ..plain },
            Purpose::Blob(_) => Self { for_append: true, ..plain },
        }
    }
}

impl From<Purpose> for Box<v1::UploadPurpose> {
    fn from(purpose: Purpose) -> Self {
        Self::new(v1::UploadPurpose { purpose: Some(purpose) })
    }
}

impl v1::Write {
    /// Set if the upload imports a version.
    pub fn origin(&self) -> Option<&v1::Origin> {
        self.attributes.as_ref()?.origin.as_deref()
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
    pub fn seen_metadata(&self) -> Option<&mounts::SeenMetadata> {
        let of_mount = self.mount.as_ref().and_then(|mount| mount.target.as_ref()?.seen.as_ref());
        of_mount.or_else(|| self.by_path.as_ref()?.seen.as_ref())
    }
}

impl v1::Origin {
    /// Checks the limits of the fields.
    ///
    /// # Errors
    /// A message that names the invalid field.
    pub fn validate(&self) -> Result<(), String> {
        let is_in_etag = |byte: u8| byte.is_ascii_graphic() && !b"\",<>&".contains(&byte);
        if self.source.len() > SOURCE_BYTES_MAX {
            Err(format!("the fingerprint of a source has at most {SOURCE_BYTES_MAX} bytes"))
        } else if !self.version_id.is_empty() && !is_version_id(&self.version_id) {
            Err(format!("a version id has at most {VERSION_ID_BYTES_MAX} visible ASCII characters, and is not `null`"))
        } else if self.etag.len() > ETAG_BYTES_MAX || !self.etag.bytes().all(is_in_etag) {
            Err(format!("an ETag has at most {ETAG_BYTES_MAX} visible ASCII characters, and none of `\",<>&`"))
        } else if self.modified_wall_millis >= ORIGIN_MILLIS_MAX {
            Err("the time of a version must be before the year 2262".to_owned())
        } else {
            Ok(())
        }
    }
}

impl v1::Attributes {
    /// The version id that an imported version had in its source, unless it was a null version.
    pub fn imported_id(&self) -> Option<&str> {
        Some(self.origin.as_ref()?.version_id.as_str()).filter(|id| !id.is_empty())
    }
}

impl v1::Outcome {
    /// The version id that S3 shows.
    pub fn version_id(&self) -> String {
        match self.imported_id.as_str() {
            "" if self.versioned => self.version.to_string(),
            "" => "null".to_owned(),
            imported => imported.to_owned(),
        }
    }
}

/// Whether an imported version can have the id `text`.
pub fn is_version_id(text: &str) -> bool {
    (1..=VERSION_ID_BYTES_MAX).contains(&text.len()) && text != "null" && text.bytes().all(|it| it.is_ascii_graphic())
}

/// The version id that S3 shows.
pub fn version_id(version: u64, attributes: Option<&v1::Attributes>) -> String {
    match attributes.filter(|attributes| attributes.versioned) {
        Some(attributes) => attributes.imported_id().map_or_else(|| version.to_string(), str::to_owned),
        None => "null".to_owned(),
    }
}

/// The ETag, without quotes, of a version with the content `digest`. A file without an MD5 gets an ETag in multipart
/// format, so that clients do not compare the ETag with the MD5 of the content.
pub fn etag(attributes: Option<&v1::Attributes>, digest: &[u8]) -> String {
    let from_digest = |digest: &[u8]| format!("{:.32}-1", hex::encode(digest));
    let Some(attributes) = attributes else { return from_digest(digest) };
    if let Some(origin) = attributes.origin.as_ref().filter(|origin| !origin.etag.is_empty()) {
        return origin.etag.clone();
    }
    match attributes.digests.as_ref().map(|digests| &digests.md5).filter(|md5| !md5.is_empty()) {
        Some(md5) if attributes.parts == 0 => hex::encode(md5),
        Some(md5) => format!("{}-{}", hex::encode(md5), attributes.parts),
        None if attributes.patch_digest.is_empty() => from_digest(digest),
        // A fold changes the digest of a version, but must not change its ETag.
        None => from_digest(&attributes.patch_digest),
    }
}

/// Identifies a set of tags, whatever their order. It is 0 without tags.
pub fn tags_digest(tags: &[v1::Pair]) -> u64 {
    tags.iter().map(|tag| short_digest(&tag.encode_to_vec())).fold(0, u64::wrapping_add)
}

/// The value of `Origin.key_digest`: the first 8 bytes of the BLAKE3 digest of `key`, big endian.
pub fn key_digest(key: &str) -> u64 {
    short_digest(key.as_bytes())
}

/// Identifies an import to the key with `key_digest`. Omits the source, whose address may change. Digests are stored,
/// so their derivation must not change.
pub fn import_digest(key_digest: u64, origin: &v1::Origin) -> [u8; IMPORT_DIGEST_BYTES] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&key_digest.to_be_bytes()).update(&origin.modified_wall_millis.to_be_bytes());
    for text in [origin.version_id.as_str(), origin.etag.as_str()] {
        hasher.update(&(text.len() as u64).to_be_bytes()).update(text.as_bytes());
    }
    let mut digest = [0; IMPORT_DIGEST_BYTES];
    hasher.finalize_xof().fill(&mut digest);
    digest
}

fn short_digest(bytes: &[u8]) -> u64 {
    let mut digest = [0; 8];
    blake3::Hasher::new().update(bytes).finalize_xof().fill(&mut digest);
    u64::from_be_bytes(digest)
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
