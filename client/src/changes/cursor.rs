//! A position in a change feed.

use std::fmt;
use std::str::FromStr;

use serde::Serialize;

use crate::error::Error;

const CURSOR_BYTES_MAX: usize = 256;

/// A position in the change feed of one bucket. Its text consists of letters and digits, and may be stored.
///
/// Cursors cannot be compared, because one position has many texts.
#[derive(Clone, Debug, Serialize)]
pub struct Cursor(String);

impl Cursor {
    pub(super) fn from_wire(text: &str) -> Result<Self, Error> {
        text.parse().map_err(|_| Error::protocol("a malformed cursor"))
    }
}

/// Ignores a byte order mark and surrounding white space. Refuses an empty text, which the supernodes would interpret
/// as the present, so that a lost cursor cannot skip changes silently.
impl FromStr for Cursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let text = text.trim_start_matches('\u{feff}').trim();
        if (1..=CURSOR_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Ok(Self(text.to_owned()));
        }
        Err(Error::Invalid(format!("a cursor consists of 1 to {CURSOR_BYTES_MAX} letters and digits")))
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_from_a_file_is_trimmed_and_other_text_is_refused() {
        assert_eq!("\u{feff}0aZ\r\n".parse::<Cursor>().unwrap().to_string(), "0aZ");
        for text in ["", "\r\n", "a\nb", "\"a\"", "é", &"a".repeat(CURSOR_BYTES_MAX + 1)] {
            assert!(text.parse::<Cursor>().is_err(), "{text:?}");
        }
    }
}
