//! Converts the values of user metadata between header bytes and Unicode text, which all interfaces see (P13).
//!
//! S3 carries non-ASCII values as encoded words (RFC 2047). Many clients send raw UTF-8 or Latin-1 instead, and cannot
//! decode such words. The object then records that charset, and its values are returned in it.

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use percent_encoding::percent_decode_str;

/// The name under which an object's stored headers hold the charset. It is never sent.
pub(super) const RAW_CHARSET: &str = "dbfs.metadata-charset";
pub(super) const UTF_8: &str = "utf-8";
pub(super) const LATIN_1: &str = "iso-8859-1";

/// Returns the text of a value, and its charset if it has raw non-ASCII bytes.
pub(in crate::s3) fn decode(value: &[u8]) -> (String, Option<&'static str>) {
    match str::from_utf8(value) {
        Ok(text) if text.is_ascii() => (decode_words(text).unwrap_or_else(|| text.to_owned()), None),
        Ok(text) => (text.to_owned(), Some(UTF_8)),
        Err(_) => (from_latin_1(value), Some(LATIN_1)),
    }
}

/// Uses an encoded word unless `text` is printable in ASCII or in `raw_charset`, and would come back unchanged.
pub(in crate::s3) fn encode(text: &str, raw_charset: Option<&str>) -> Vec<u8> {
    let raw = match raw_charset {
        _ if text.contains(|it: char| it.is_control() && it != '\t') => None,
        _ if text.trim_ascii() != text || decode_words(text).is_some() => None,
        Some(LATIN_1) => text.chars().map(|it| u8::try_from(it).ok()).collect(),
        _ => (text.is_ascii() || raw_charset == Some(UTF_8)).then(|| text.into()),
    };
    raw.unwrap_or_else(|| format!("=?UTF-8?B?{}?=", BASE64_STANDARD.encode(text)).into_bytes())
}

pub(super) fn from_latin_1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// Returns `None` unless `text` consists of valid encoded words.
fn decode_words(text: &str) -> Option<String> {
    let mut bytes = Vec::new();
    for word in text.split_ascii_whitespace() {
        let (charset, rest) = word.strip_prefix("=?")?.strip_suffix("?=")?.split_once('?')?;
        let decoded = match rest.split_once('?')? {
            ("B" | "b", data) => BASE64_STANDARD_NO_PAD.decode(data.trim_end_matches('=')).ok()?,
            ("Q" | "q", data) => {
                percent_decode_str(&data.replace('%', "%25").replace('=', "%").replace('_', " ")).collect()
            }
            _ => return None,
        };
        match charset.to_ascii_lowercase().as_str() {
            UTF_8 | "us-ascii" => bytes.extend(decoded),
            LATIN_1 => bytes.extend(from_latin_1(&decoded).into_bytes()),
            _ => return None,
        }
    }
    String::from_utf8(bytes).ok().filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_gives_the_same_text_and_returns_in_its_own_charset() {
        let word = &b"=?UTF-8?B?NSUgw6k=?="[..];
        for (sent, returned) in [
            (word, word),
            (b"=?utf-8?q?5%_=C3?= =?utf-8?b?qQ?=", word),
            (b"=?ISO-8859-1?Q?5=25_=E9?=", word),
            (b"5% \xc3\xa9", b"5% \xc3\xa9"),
            (b"5% \xe9", b"5% \xe9"),
        ] {
            let (text, charset) = decode(sent);
            assert_eq!((text.as_str(), encode(&text, charset).as_slice()), ("5% é", returned));
        }
        assert_eq!(encode("€", Some(LATIN_1)), b"=?UTF-8?B?4oKs?=");
        assert_eq!(encode("a\n", Some(UTF_8)), b"=?UTF-8?B?YQo=?=");
    }

    #[test]
    fn other_ascii_is_kept_as_it_is() {
        for text in ["", "a  b", "=?", "=?UTF-8?B??=", "=?UTF-8?B?/w==?=", "=?koi8-r?Q?a?=", "Re: =?UTF-8?Q?a?="] {
            assert_eq!((decode(text.as_bytes()), encode(text, None)), ((text.to_owned(), None), text.into()));
        }
    }
}
