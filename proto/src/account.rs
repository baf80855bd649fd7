//! Rules for user names, passwords, quotas and access keys. A user name is also a bucket name. The supernodes enforce
//! the rules, and clients check them before making a series of changes.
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
/// The owner that is shown for the files of a removed user without an heir. It is not a valid user name.
pub const REMOVED_NAME: &str = "(removed)";
/// Precedes the OAuth state of a single sign-on that a command has begun. The gateway then shows a login code.
pub const COMMAND_STATE_PREFIX: &str = "cli.";

/// The name of the group in `owner`, if that has the form `group:NAME`. No user name contains a colon.
pub fn owning_group(owner: &str) -> Option<&str> {
    owner.strip_prefix("group:")
}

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

/// Checks the name of an access key. Like the other checks of keys, it never repeats its input, which may be a secret.
///
/// # Errors
/// The rule that the name breaks.
pub fn check_key_name(name: &str) -> Result<(), &'static str> {
    let is_valid = is_printable(name, 0..=64) && name.trim() == name;
    is_valid
        .then_some(())
        .ok_or("the name of an access key has at most 64 printable characters, and no space at either end")
}

/// Checks a chosen id of an access key. An id has none of the separators of S3 credentials, HTTP Basic authentication
/// and Redis logins.
///
/// # Errors
/// The rule that the id breaks.
pub fn check_key_id(id: &str) -> Result<(), &'static str> {
    let is_safe = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
    if !(3..=128).contains(&id.len()) || !id.bytes().all(is_safe) {
        return Err("the id of an access key has 3 to 128 letters, digits, '-', '_', '.' or '~'");
    }
    if is_generated_key_id(id) {
        return Err("ids that consist of DBFS and 16 hexadecimal digits are reserved for generated keys");
    }
    Ok(())
}

/// Checks a chosen secret of an access key.
///
/// # Errors
/// The rule that the secret breaks.
pub fn check_key_secret(secret: &str) -> Result<(), &'static str> {
    is_printable(secret, 8..=128).then_some(()).ok_or("the secret of an access key has 8 to 128 printable characters")
}

/// Checks the chosen id and secret of an access key.
///
/// # Errors
/// The rule that they break.
pub fn check_key_credentials(id: &str, secret: &str) -> Result<(), &'static str> {
    if id.is_empty() || secret.is_empty() {
        return Err("choose both the id and the secret of an access key, or neither");
    }
    check_key_id(id).and(check_key_secret(secret))
}

/// Whether `id` has the form of the ids that the supernodes generate, in any letter case.
pub fn is_generated_key_id(id: &str) -> bool {
    id.split_at_checked(4).is_some_and(|(prefix, digits)| {
        prefix.eq_ignore_ascii_case("DBFS") && digits.len() == 16 && digits.bytes().all(|it| it.is_ascii_hexdigit())
    })
}

fn is_printable(text: &str, length: std::ops::RangeInclusive<usize>) -> bool {
    length.contains(&text.chars().count()) && !text.chars().any(char::is_control)
}
