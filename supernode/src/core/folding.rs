//! Forms of a name that ignore letter case and Unicode form.
//!
//! The Turkish letters `ı` and `İ` count as `i`, because the language of a name is unknown.

use caseless::Caseless;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::canonical_combining_class;

/// Full case folding, in NFC. One letter may become several: `ß` becomes `ss`.
pub(crate) fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    decompose(text).collect::<String>().replace("i\u{307}", "i").nfc().collect()
}

/// Like [`fold`], but each letter stays one character.
pub(crate) fn fold_letters(text: &str) -> String {
    fn single(mut letters: impl Iterator<Item = char>) -> Option<char> {
        letters.next().filter(|_| letters.next().is_none())
    }
    let folded = |letter: char| single(fold(letter.encode_utf8(&mut [0; 4])).chars());
    text.nfc().map(|letter| folded(letter).or_else(|| single(letter.to_lowercase())).unwrap_or(letter)).collect()
}

/// Like [`fold`], but without accents. Each character is mapped independently of its neighbours. So if a name contains
/// a text, before or after folding, the base letters of the name contain those of the text.
pub(crate) fn base_letters(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    decompose(text).filter(|letter| canonical_combining_class(*letter) == 0).collect()
}

fn decompose(text: &str) -> impl Iterator<Item = char> {
    text.nfd().default_case_fold().nfd().map(|letter| if letter == '\u{131}' { 'i' } else { letter })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The search index relies on this.
    #[test]
    fn folding_keeps_the_base_letters() {
        for letter in ('\0'..='\u{3100}').chain('\u{a640}'..='\u{ac20}').chain('\u{f900}'..='\u{10e00}') {
            let text = format!("{letter}\u{345}\u{301}");
            let base = base_letters(&letter.to_string()) + "\u{3b9}";
            for form in [fold(&text), fold_letters(&text), text] {
                assert_eq!(base_letters(&form), base, "{letter:?}");
            }
        }
    }
}
