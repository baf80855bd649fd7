//! Reads text that people write: configuration, PEM files, profiles and passwords.
//!
//! Invariant: the result does not depend on the editor. Byte order marks are removed, and CRLF becomes LF. UTF-16 is
//! decoded if it has a byte order mark, as in files from Windows PowerShell. Other encodings are refused, never
//! guessed.

use std::io::{self, BufRead};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// The byte order mark.
pub const BOM: &str = "\u{feff}";

/// Reads the text file at `path`.
///
/// # Errors
/// The operating system's error, or that of [`decode`].
pub fn read(path: &Path) -> io::Result<String> {
    decode(&std::fs::read(path)?)
}

/// Decodes the content of a text file, and applies [`normalize`].
///
/// # Errors
/// `InvalidInput`: the encoding is not supported.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    let cause = if text.contains('\0') {
        "has NUL characters, as UTF-32 and UTF-16 without a byte order mark do".to_owned()
    } else if is_malformed {
        format!("is not valid {}", encoding.name())
    } else {
        return Ok(normalize(&text));
    };
    Err(io::Error::new(io::ErrorKind::InvalidInput, format!("the text {cause}; save it as UTF-8")))
}

/// The encoding that the byte order mark of `bytes` names.
fn marked_encoding(bytes: &[u8]) -> Option<&'static Encoding> {
    Some(Encoding::for_bom(bytes)?.0)
}

/// Replaces CRLF with LF, and removes byte order marks from the start of every line. Concatenated files, such as a
/// certificate chain, can have a mark on later lines too.
pub fn normalize(text: &str) -> String {
    text.replace("\r\n", "\n").split_inclusive('\n').map(|line| line.trim_start_matches(BOM)).collect()
}

/// Encodes the normalized `text` with the encoding, byte order mark and line ends of the file content `original`.
pub fn encode_like(original: &[u8], text: &str) -> Vec<u8> {
    let marked = marked_encoding(original);
    // `encoding_rs` has no encoders for UTF-16.
    let encode = |text: &str| -> Vec<u8> {
        if marked == Some(UTF_16LE) {
            text.encode_utf16().flat_map(u16::to_le_bytes).collect()
        } else if marked == Some(UTF_16BE) {
            text.encode_utf16().flat_map(u16::to_be_bytes).collect()
        } else {
            text.as_bytes().to_vec()
        }
    };
    let crlf = encode("\r\n");
    let line_end = if original.windows(crlf.len()).any(|window| window == crlf.as_slice()) { "\r\n" } else { "\n" };
    let bom = if marked.is_some() { BOM } else { "" };
    encode(&format!("{bom}{}", text.replace('\n', line_end)))
}

/// Removes the byte order mark and the line end from a value that was copied from a file, as in `NAME=$(cat FILE)`.
pub fn trim_value(value: &str) -> &str {
    value.trim_start_matches(BOM).trim_end_matches(['\n', '\r'])
}

/// Like [`trim_value`], but also removes spaces. For a key or token, which unlike a password has none at its ends.
pub fn trim_token(value: &str) -> &str {
    trim_value(value).trim()
}

/// A password or token, without byte order mark and line end.
pub struct Secret {
    /// The secret. Spaces at its ends are part of it.
    pub text: String,
    /// Whether the input began with a UTF-8 byte order mark.
    had_bom: bool,
}

impl Secret {
    /// Takes the secret from the value of an environment variable or the answer to a prompt.
    pub fn of(value: &str) -> Self {
        Self { text: trim_value(value).to_owned(), had_bom: value.starts_with(BOM) }
    }

    /// Reads the first line of the file at `path`.
    ///
    /// # Errors
    /// The same as for [`read`].
    pub fn read_file(path: &Path) -> io::Result<Self> {
        Self::read(&mut io::BufReader::new(std::fs::File::open(path)?))
    }

    /// Reads the first line of `input`. Only UTF-16 input is read to its end. That cannot block on a terminal, because
    /// no terminal sends UTF-16.
    ///
    /// # Errors
    /// The same as for [`read`].
    pub fn read(input: &mut dyn BufRead) -> io::Result<Self> {
        let mut bytes = Vec::new();
        input.read_until(b'\n', &mut bytes)?;
        let marked = marked_encoding(&bytes);
        // In UTF-16, the newline byte may be part of another character.
        if marked.is_some_and(|encoding| encoding != UTF_8) {
            input.read_to_end(&mut bytes)?;
        }
        let text = decode(&bytes)?;
        let line = trim_value(text.lines().next().unwrap_or_default());
        Ok(Self { text: line.to_owned(), had_bom: marked == Some(UTF_8) })
    }

    /// The secret with its byte order mark, if it had one. Earlier releases stored the mark as part of a password.
    pub fn with_bom(&self) -> Option<String> {
        self.had_bom.then(|| format!("{BOM}{}", self.text))
    }

    /// A warning if the secret begins or ends with white space, which is rarely intended. `subject` names the secret.
    pub fn warning(&self, subject: &str) -> Option<String> {
        let end = if self.text.ends_with(char::is_whitespace) {
            "ends"
        } else if self.text.starts_with(char::is_whitespace) {
            "begins"
        } else {
            return None;
        };
        Some(format!("{subject} {end} with a space, which counts as part of it"))
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The UTF-16 encoding of U+010A contains a line feed byte.
    const TEXT: &str = "p\u{10a}ss \u{1f980}\nsecond\n";

    fn variants() -> Vec<Vec<u8>> {
        let crlf = TEXT.replace('\n', "\r\n");
        let windows = format!("{BOM}{crlf}");
        vec![
            TEXT.as_bytes().to_vec(),
            format!("{BOM}{TEXT}").into_bytes(),
            crlf.into_bytes(),
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            windows.into_bytes(),
        ]
    }

    #[test]
    fn every_variant_gives_the_same_text_and_is_written_back_unchanged() {
        for bytes in variants() {
            assert_eq!(decode(&bytes).unwrap(), TEXT, "{bytes:?}");
            assert_eq!(encode_like(&bytes, TEXT), bytes);
            assert_eq!(Secret::read(&mut bytes.as_slice()).unwrap().text, "p\u{10a}ss \u{1f980}", "{bytes:?}");
        }
        assert_eq!(normalize("\u{feff}a\r\n\u{feff}b"), "a\nb");
    }

    #[test]
    fn other_encodings_are_refused() {
        let refused = |bytes: &[u8], cause: &str| {
            let message = decode(bytes).unwrap_err().to_string();
            assert!(message.contains(cause) && message.ends_with("save it as UTF-8"), "{bytes:?}: {message}");
            assert!(Secret::read(&mut &*bytes).is_err(), "{bytes:?}");
        };
        // Latin-1, truncated UTF-16, and an unpaired surrogate.
        refused(b"caf\xe9\n", "not valid UTF-8");
        refused(b"\xff\xfea\0b", "not valid UTF-16LE");
        refused(b"\xfe\xff\xd8\x3d\0a", "not valid UTF-16BE");
        refused(b"a\0\n\0", "UTF-16 without a byte order mark");
        refused(b"\xff\xfe\0\0a\0\0\0", "UTF-32");
        refused(b"\0\0\xfe\xff\0\0\0a", "UTF-32");
    }

    #[test]
    fn spaces_stay_in_a_secret_and_cause_a_warning() {
        let secret = Secret::of("\u{feff}word \r\n");
        assert_eq!((secret.text.as_str(), secret.with_bom().as_deref()), ("word ", Some("\u{feff}word ")));
        assert!(secret.warning("it").unwrap().starts_with("it ends with a space"));
        let plain = Secret::of("two words\r");
        assert_eq!((plain.warning("it"), plain.with_bom()), (None, None));
    }
}
