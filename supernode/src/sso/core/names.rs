//! Turns the provider's names of users and groups into valid names. Apply uses these rules, so a change needs a new
//! feature level.

use proto::account::USER_NAME_BYTES_MAX;
use unicode_normalization::UnicodeNormalization;

/// Leaves room for a hyphen and a suffix of 8 digits.
const STEM_BYTES_MAX: usize = USER_NAME_BYTES_MAX - 9;

/// The valid name that is closest to `text`, or `fallback`.
pub(crate) fn simplify(text: &str, fallback: &str) -> String {
    // Only Latin letters are decomposed, because their forms are the same in every version of Unicode.
    let latin = text.chars().filter(|it| !('\u{300}'..'\u{370}').contains(it)).map(|it| it.min('\u{250}'));
    let mut name = String::new();
    for letter in latin.nfd() {
        match letter {
            'a'..='z' | 'A'..='Z' | '0'..='9' => name.push(letter.to_ascii_lowercase()),
            'ß' => name.push_str("ss"),
            '\u{300}'..'\u{370}' => {}
            _ if name.is_empty() || name.ends_with('-') => {}
            '.' | '/' => name.push('.'),
            '_' => name.push('_'),
            _ => name.push('-'),
        }
    }
    name.truncate(USER_NAME_BYTES_MAX);
    let name = name.trim_end_matches(['-', '.']);
    (if name.is_empty() { fallback } else { name }).to_owned()
}

/// `name` with a suffix that depends on `source`.
pub(crate) fn with_digest(name: &str, source: &str) -> String {
    format!("{name:.STEM_BYTES_MAX$}-{:.8}", blake3::hash(source.as_bytes()).to_hex().as_str())
}

/// The names that a new user may get, best first.
pub(crate) fn of_user(preferred: &str, identity: &str) -> Vec<String> {
    let name = simplify(preferred.split('@').next().unwrap_or_default(), "user");
    let numbered = (2..10).map(|number| format!("{name:.STEM_BYTES_MAX$}-{number}"));
    std::iter::once(name.clone()).chain(numbered).chain([with_digest(&name, identity)]).collect()
}
