//! The rules for the name of an access key, and for an id and a secret that an administrator chooses.
//!
//! The messages are replicated state. None of them repeats its input, which may be a secret.

use proto::error::ErrorCode;

use crate::core::refusal::Refusal;

pub(crate) fn check_name(name: &str) -> Result<(), Refusal> {
    let is_valid = is_printable(name, 0..=64) && name.trim() == name;
    require(is_valid, "the name of an access key has at most 64 printable characters, and no space at either end")
}

/// An id has none of the separators of S3 credentials, HTTP Basic authentication and Redis logins.
pub(crate) fn check_credentials(id: &str, secret: &str) -> Result<(), Refusal> {
    require(!id.is_empty() && !secret.is_empty(), "choose both the id and the secret of an access key, or neither")?;
    let is_safe = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
    require(
        (3..=128).contains(&id.len()) && id.bytes().all(is_safe),
        "the id of an access key has 3 to 128 letters, digits, '-', '_', '.' or '~'",
    )?;
    let looks_generated = id.split_at_checked(4).is_some_and(|(prefix, digits)| {
        prefix.eq_ignore_ascii_case("DBFS") && digits.len() == 16 && digits.bytes().all(|it| it.is_ascii_hexdigit())
    });
    require(!looks_generated, "ids that consist of DBFS and 16 hexadecimal digits are reserved for generated keys")?;
    require(is_printable(secret, 8..=128), "the secret of an access key has 8 to 128 printable characters")
}

fn is_printable(text: &str, length: std::ops::RangeInclusive<usize>) -> bool {
    length.contains(&text.chars().count()) && !text.chars().any(char::is_control)
}

fn require(holds: bool, rule: &str) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err(Refusal::invalid(ErrorCode::Invalid, rule)) }
}
