//! The path hint of a fragment's record: `LENGTH FILE_DIGEST PATH`. The length is decimal. The digest is hexadecimal,
//! or `-`.

use std::fmt;

use common::ids::Digest;
use common::units::CHUNK_BYTES_MAX;

/// The facts about a chunk that the id and the content of one fragment do not reveal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Label {
    /// The chunk's length in bytes.
    pub length: u64,
    /// The digest of the file, if it consists of this chunk alone.
    pub file_digest: Option<Digest>,
    /// The path to which the chunk was uploaded. It may be empty or truncated.
    pub path_hint: String,
}

impl Label {
    /// The inverse of `to_string`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = text.splitn(3, ' ');
        let length = fields.next()?.parse().ok().filter(|length| (1..=CHUNK_BYTES_MAX).contains(length))?;
        let file_digest = match fields.next()? {
            "-" => None,
            digits => Some(Digest::new(blake3::Hash::from_hex(digits).ok()?.into())),
        };
        Some(Self { length, file_digest, path_hint: fields.next()?.to_owned() })
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digest = self.file_digest.map_or_else(|| "-".to_owned(), |digest| digest.to_string());
        write!(f, "{} {digest} {}", self.length, self.path_hint)
    }
}
