//! The master keys that an operator supplies, and their text format.

use std::fmt;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::hkdf::{HKDF_SHA256, KeyType, Salt};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use super::error::Error;
use super::key_id::KeyId;
use crate::random::Random;

pub(super) const KEY_BYTES: usize = 32;

/// Key material that is erased from memory when it is dropped.
pub(super) type Secret<const N: usize = KEY_BYTES> = Zeroizing<[u8; N]>;

/// Derives `N` bytes from `key` with HKDF-SHA-256.
pub(super) fn derive<const N: usize>(key: &Secret, salt: &[u8], purpose: &[&[u8]]) -> Secret<N> {
    struct Length(usize);
    impl KeyType for Length {
        fn len(&self) -> usize {
            self.0
        }
    }
    let mut derived = Zeroizing::new([0; N]);
    let extracted = Salt::new(HKDF_SHA256, salt).extract(key.as_slice());
    let filled = extracted.expand(purpose, Length(N)).and_then(|output| output.fill(derived.as_mut_slice()));
    filled.expect("HKDF yields up to 8,160 bytes");
    derived
}

fn id_of(key: &Secret) -> KeyId {
    KeyId(*derive(key, &[], &[b"dbfs key id 1"]))
}

/// The current master key, and earlier ones that may still protect data keys. Cloning is cheap.
#[derive(Clone)]
pub struct MasterKeys {
    current: Arc<Secret>,
    earlier: Arc<[Secret]>,
}

impl MasterKeys {
    /// The maximum length of a key file, or of the output of a key command.
    pub const TEXT_BYTES_MAX: usize = 64 << 10;

    /// Generates a random key, formatted as a line of a key file.
    pub fn generate_line() -> Zeroizing<String> {
        Zeroizing::new(hex::encode(Zeroizing::new(Random::system().bytes::<KEY_BYTES>()).as_slice()))
    }

    /// Reads the keys in the file at `path`, which may be a pipe.
    ///
    /// # Errors
    /// [`Error::Source`] if the file is unreadable or invalid, or if other users can read it.
    pub fn read_file(path: &Path) -> Result<Self, Error> {
        let refuse = |reason: String| Error::Source { origin: path.display().to_string(), reason };
        let file = std::fs::File::open(path).map_err(|error| refuse(error.to_string()))?;
        let keys = Self::read(file).map_err(refuse)?;
        crate::private::check_private(path).map_err(|error| refuse(error.to_string()))?;
        Ok(keys)
    }

    /// Reads text with one key per line, the current key first. A key is 32 bytes in hexadecimal or Base64. Empty lines
    /// and comments after `#` are ignored.
    ///
    /// # Errors
    /// The input is unreadable, too long or invalid. The message never quotes the input.
    pub fn read(input: impl Read) -> Result<Self, String> {
        let mut bytes = Zeroizing::new(Vec::with_capacity(Self::TEXT_BYTES_MAX + 1));
        input.take(Self::TEXT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        if bytes.len() > Self::TEXT_BYTES_MAX {
            return Err("it is longer than 64 KiB".to_owned());
        }
        let text = crate::text::decode(&bytes).map_err(|_| format!("it is not text; {EXPECTED}"))?;
        let text = Zeroizing::new(text);
        let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim()).zip(1..);
        let mut keys = lines
            .filter(|(line, _)| !line.is_empty())
            .map(|(line, number)| parse_key(line).ok_or_else(|| format!("line {number} is not a key; {EXPECTED}")));
        let current = keys.next().ok_or_else(|| format!("it has no key; {EXPECTED}"))??;
        Ok(Self { current: Arc::new(current), earlier: keys.collect::<Result<_, _>>()? })
    }

    /// The id of the key that wraps data keys from now on.
    pub fn current(&self) -> KeyId {
        id_of(&self.current)
    }

    /// The ids of all keys, the current one first.
    pub fn ids(&self) -> Vec<KeyId> {
        self.all().map(id_of).collect()
    }

    pub(super) fn current_secret(&self) -> &Secret {
        &self.current
    }

    pub(super) fn find(&self, id: KeyId) -> Option<&Secret> {
        self.all().find(|key| id_of(key) == id)
    }

    fn all(&self) -> impl Iterator<Item = &Secret> {
        std::iter::once(self.current.as_ref()).chain(self.earlier.iter())
    }
}

const EXPECTED: &str = "each key must be 32 bytes, written as 64 hexadecimal digits or in Base64";

fn parse_key(text: &str) -> Option<Secret> {
    // Try hexadecimal first: 64 hexadecimal digits are also valid Base64, but would decode to 48 bytes instead of 32.
    let bytes = Zeroizing::new(hex::decode(text).ok().or_else(|| STANDARD.decode(text).ok())?);
    bytes.as_slice().try_into().ok().map(Zeroizing::new)
}

impl PartialEq for MasterKeys {
    fn eq(&self, other: &Self) -> bool {
        self.ids() == other.ids()
    }
}

impl Eq for MasterKeys {}

impl fmt::Debug for MasterKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MasterKeys({})", self.current())
    }
}
