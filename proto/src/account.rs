//! Rules for user names, passwords and quotas. A user name is also a bucket name. The supernodes enforce the rules, and
//! clients check them before making a series of changes.
//!
//! The error text for an invalid name becomes part of the supernodes' replicated state, so changing that text or the
//! rule needs a new feature level.

/// The longest user name, in bytes.
pub const USER_NAME_BYTES_MAX: usize = 63;
/// The shortest password, in characters.
pub const PASSWORD_CHARS_MIN: usize = 8;
/// The longest password, in bytes: the cost of hashing grows with its length.
pub const PASSWORD_BYTES_MAX: usize = 1024;
/// The largest quota, which is the largest number that the supernodes' tables hold.
pub const QUOTA_BYTES_MAX: u64 = i64::MAX.cast_unsigned();

/// Checks whether `name` is a valid user name.
///
/// # Errors
/// A message with the rule.
pub fn check_name(name: &str) -> Result<(), String> {
    check_name_of("user", name)
}

/// Checks the name of a user, group, bucket, key-value store or tier. All follow the same rule; `kind` is used only in
/// the error text.
///
/// # Errors
/// A message with the rule.
pub fn check_name_of(kind: &str, name: &str) -> Result<(), String> {
    let inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'_' | b'.');
    let begins_well = name.bytes().next().is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    if begins_well && name.len() <= USER_NAME_BYTES_MAX && name.bytes().all(inner) {
        return Ok(());
    }
    Err(format!(
        "{name:?} cannot be a {kind} name: 1 to {USER_NAME_BYTES_MAX} lower-case letters, digits, '-', '_' or '.', \
         beginning with a letter or digit"
    ))
}

/// Checks whether `password` is a valid password.
///
/// # Errors
/// A message that says whether the password is too short or too long.
pub fn check_password(password: &str) -> Result<(), String> {
    if password.chars().count() < PASSWORD_CHARS_MIN {
        return Err(format!("the password is too short: at least {PASSWORD_CHARS_MIN} characters"));
    }
    if password.len() > PASSWORD_BYTES_MAX {
        return Err(format!("the password is too long: at most {PASSWORD_BYTES_MAX} bytes"));
    }
    Ok(())
}
