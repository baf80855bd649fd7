//! The pattern of a search with its options, and the texts by which the search index finds it.

use common::glob::{self, PATTERN_BYTES_MAX, Pattern};

use crate::core::folding::{base_letters, fold, fold_letters};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Matching {
    /// Ignores letter case and Unicode form.
    pub(crate) ignore_case: bool,
    /// Each word is a pattern of its own, and all must match.
    pub(crate) words: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Query {
    ignore_case: bool,
    words: Vec<Word>,
    /// Substrings of every matching name, or of its base letters if the case is ignored.
    texts: Vec<String>,
}

/// A word matches if one of its patterns does. There are two because `?` and a set stand for one letter, which full
/// folding may turn into several: both `stra?e` and `strasse` must find `Straße`.
#[derive(Clone, Debug)]
struct Word {
    /// Matches the path, which is folded with [`fold`] if the case is ignored.
    whole: Option<Pattern>,
    /// Matches the path after [`fold_letters`].
    by_letter: Option<Pattern>,
}

impl Word {
    fn ignoring_case(text: &str) -> Result<Self, glob::Error> {
        let is_glob = glob::has_wildcard(text);
        // Full folding would turn the set `[ß]` into `[ss]`.
        let mut sets = text.split('[').skip(1).filter_map(|rest| rest.split(']').next());
        let keeps_sets = !is_glob || sets.all(|set| fold(set) == fold_letters(set));
        Ok(Self {
            whole: keeps_sets.then(|| Pattern::parse(&fold(text))).transpose()?,
            by_letter: (is_glob && text.contains(['?', '[']))
                .then(|| Pattern::parse(&fold_letters(text)))
                .transpose()?,
        })
    }
}

impl Query {
    /// Errors: the text has no word, is too long, or has an unclosed `[`.
    pub(crate) fn parse(text: &str, Matching { ignore_case, words }: Matching) -> Result<Self, glob::Error> {
        let parts: Vec<&str> = if words { text.split_whitespace().collect() } else { vec![text] };
        if parts.is_empty() || text.len() > PATTERN_BYTES_MAX {
            return Err(glob::Error::Length(if parts.is_empty() { 0 } else { text.len() }));
        }
        let mut query = Self { ignore_case, words: Vec::new(), texts: Vec::new() };
        for part in parts {
            let exact = Pattern::parse(part)?;
            if ignore_case {
                query.texts.extend(exact.texts_in_name().iter().map(|text| base_letters(text)));
                query.words.push(Word::ignoring_case(part)?);
            } else {
                query.texts.extend(exact.texts_in_name());
                query.words.push(Word { whole: Some(exact), by_letter: None });
            }
        }
        Ok(query)
    }

    /// Whether the entry at `path` matches. The path is relative to the directory of the search.
    pub(crate) fn matches(&self, path: &str) -> bool {
        let folded = self.ignore_case.then(|| fold(path));
        let whole = folded.as_deref().unwrap_or(path);
        let differs = !path.is_ascii() && self.words.iter().any(|word| word.by_letter.is_some());
        let by_letter = differs.then(|| fold_letters(path));
        self.words.iter().all(|word| {
            word.whole.as_ref().is_some_and(|it| it.matches(whole))
                || word.by_letter.as_ref().is_some_and(|it| it.matches(by_letter.as_deref().unwrap_or(whole)))
        })
    }

    /// A cheap test that every matching name passes.
    pub(super) fn may_match(&self, name: &str) -> bool {
        let base = self.ignore_case.then(|| base_letters(name));
        self.texts.iter().all(|text| base.as_deref().unwrap_or(name).contains(text.as_str()))
    }

    /// Substrings of the base letters of every matching name. None is empty.
    pub(crate) fn index_texts(&self) -> Vec<String> {
        self.texts.iter().map(|text| base_letters(text)).filter(|text| !text.is_empty()).collect()
    }
}

#[cfg(test)]
mod tests {
    use dbfs_tests::fuzz::{Target, run};

    use super::*;

    const LOOSE: Matching = Matching { ignore_case: true, words: true };

    fn finds(query: &Query, path: &str) -> bool {
        let (name, matches) = (path.rsplit('/').next().unwrap(), query.matches(path));
        let is_indexed = query.index_texts().iter().all(|text| base_letters(name).contains(text));
        assert!(!matches || (is_indexed && query.may_match(name)), "the index hides {path:?}");
        matches
    }

    #[test]
    fn words_match_regardless_of_case_form_and_order() {
        for (pattern, path, expected) in [
            ("*.jpg", "a/IMG_1.JPG", true),
            (" report\u{a0}quarterly ", "Quarterly Report Q3.pdf", true),
            ("quarterly report", "quarterly/report", false),
            ("quarterly/ *.PDF", "Quarterly/report.pdf", true),
            ("CAF\u{c9}", "cafe\u{301}", true),
            ("cafe\u{301}", "CAF\u{c9}", true),
            ("cafe", "cafe\u{301}", false),
            ("caf?", "CAFE\u{301}", true),
            ("caf[E\u{301}]", "caf\u{e9}", true),
            ("strasse", "Straße", true),
            ("straße", "STRASSE", true),
            ("straße[0-9]", "STRASSE1", true),
            ("stra?e", "STRAẞE", true),
            ("stra[ß]e", "Straße", true),
            ("stra[ß]e", "strase", false),
            ("[!ß]*", "ßa", false),
            ("ΟΔΟΣ", "οδος", true),
            ("[А-Я]*.JPG", "фото.jpg", true),
            ("[!a-z]*", "Q", false),
            ("izmir ISPARTA", "İZMİR ısparta", true),
            ("\u{d55c}", "\u{1112}\u{1161}\u{11ab}", true),
            (r"\[Straße]", "[STRASSE]", true),
            (r"A\*", "ab", false),
        ] {
            assert_eq!(finds(&Query::parse(pattern, LOOSE).unwrap(), path), expected, "{pattern} {path}");
        }
    }

    #[test]
    fn each_option_works_without_the_other() {
        let found = |ignore_case, words| {
            let query = Query::parse("a b", Matching { ignore_case, words }).unwrap();
            ["a b", "A B", "b a", "B A"].map(|name| finds(&query, name))
        };
        assert_eq!(found(false, false), [true, false, false, false]);
        assert_eq!(found(true, false), [true, true, false, false]);
        assert_eq!(found(false, true), [true, false, true, false]);
        for bad in ["", " \t", "a [b", &"a ".repeat(600)] {
            assert!(Query::parse(bad, LOOSE).is_err(), "{bad}");
        }
    }

    #[test]
    fn fuzzed_queries_find_nothing_that_the_index_hides() {
        run(&[Target::parser("search query", ["Straße *.J?G", "[É-ß]\\* a/", "İ e\u{301}"], |bytes| {
            let Ok(text) = std::str::from_utf8(bytes) else { return false };
            let Ok(query) = Query::parse(text, LOOSE) else { return false };
            let matches = [text, &text.to_uppercase()].map(|name| finds(&query, name));
            assert!(matches[0] || text.contains(['*', '?', '[', '\\', '/']), "{text:?} does not find itself");
            true
        })
        .slow()]);
    }
}
