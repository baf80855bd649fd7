//! Refuses user names and passwords that break the rules of [`proto::account`].

use crate::core::refusal::Refusal;
use proto::account;
use proto::error::ErrorCode;

/// Checks whether `name` is a valid user name.
/// Errors: `Invalid`, with the rule.
pub(crate) fn check_name(name: &str) -> Result<(), Refusal> {
    account::check_name(name).map_err(|message| Refusal::invalid(ErrorCode::UserName, message))
}

/// Checks whether `password` is a valid password.
/// Errors: `Invalid`: too short or too long.
pub(crate) fn check_password(password: &str) -> Result<(), Refusal> {
    account::check_password(password).map_err(|message| Refusal::invalid(ErrorCode::Password, message))
}

/// What a user of single sign-on has in place of a password hash. An issuer contains no space.
pub(crate) fn identity(issuer: &str, subject: &str) -> String {
    format!("sso:{issuer} {subject}")
}

pub(crate) fn is_identity(password_hash: &str) -> bool {
    password_hash.starts_with("sso:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_fit_into_paths_and_buckets() {
        for good in ["a", "ada", "0x", "ada.lovelace", "a-b_c", &"x".repeat(63)] {
            assert!(check_name(good).is_ok(), "{good}");
        }
        for bad in ["", ".", "..", "-a", "Ada", "a b", "a/b", "\u{e4}da", "a\0", &"x".repeat(64)] {
            assert!(check_name(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn too_short_or_too_long_password_is_refused() {
        assert!(check_password("1234567").is_err());
        assert!(check_password("12345678").is_ok());
        assert!(check_password(&"x".repeat(1025)).is_err());
    }
}
