//! Page tokens. A token is an opaque encoding of the position after which the next page begins.
//!
//! A position is a string that sorts like the listed entries, so that a listing continues correctly even if entries
//! were added or removed between pages. A token grants no rights: the permission check runs again for every page.

use super::refusal::Refusal;
use proto::error::ErrorCode;

/// Longest accepted token, in bytes. A position can exceed the path length limit after a directory is renamed.
pub(crate) const TOKEN_BYTES_MAX: usize = 64 << 10;

const VERSION: &str = "1";

/// Encodes a position. An empty token means that there is no next page.
pub(crate) fn token(position: &str) -> String {
    format!("{VERSION}{}", hex::encode(position))
}

/// Decodes a token into its position; `None` for the first page.
/// Errors: `Invalid`: not a token of this installation.
pub(crate) fn position(token: &str) -> Result<Option<String>, Refusal> {
    if token.is_empty() {
        return Ok(None);
    }
    let decode = || {
        let digits = token.strip_prefix(VERSION).filter(|digits| digits.len() <= TOKEN_BYTES_MAX)?;
        String::from_utf8(hex::decode(digits).ok()?).ok()
    };
    decode().map(Some).ok_or_else(invalid_token)
}

/// The error for a token that was not issued for this listing.
pub(crate) fn invalid_token() -> Refusal {
    Refusal::invalid(ErrorCode::PageToken, "the page token does not come from this installation")
        .hint("restart the listing with an empty token")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_tokens_round_trip_and_malformed_ones_are_refused() {
        for text in ["a", "a/b", "\u{1f980}", ""] {
            assert_eq!(position(&token(text)), Ok(Some(text.to_owned())));
        }
        assert_eq!(position(""), Ok(None));
        for bad in ["2aa", "1a", "1zz", "1\u{e4}", "1ff"] {
            assert!(position(bad).is_err(), "{bad}");
        }
    }
}
