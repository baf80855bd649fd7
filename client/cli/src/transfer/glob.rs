//! The `--include` and `--exclude` filters, which match `common::glob` patterns against relative paths.
//!
//! Invariant: a pattern matches a name in every Unicode form. macOS writes `ü` as two characters, and keyboards as one.

use std::borrow::Cow;

use proto::error::ErrorCode;
use unicode_normalization::UnicodeNormalization;

use crate::output::failure::Failure;
use crate::transfer::name_collisions::fold;
use crate::transfer::spellings;

impl From<common::glob::Error> for Failure {
    fn from(error: common::glob::Error) -> Self {
        Self::of(ErrorCode::Pattern, error.to_string())
    }
}

/// `text` in the composed Unicode form (NFC).
pub(crate) fn compose(text: &str) -> Cow<'_, str> {
    if text.is_ascii() { Cow::Borrowed(text) } else { Cow::Owned(text.nfc().collect()) }
}

/// `text` itself, and then its composed and decomposed forms if they differ.
pub(crate) fn unicode_forms(text: &str) -> Vec<String> {
    let others = [text.nfc().collect::<String>(), text.nfd().collect()].into_iter().filter(|other| other != text);
    std::iter::once(text.to_owned()).chain(others).collect()
}

/// A glob that ignores the Unicode form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Glob(common::glob::Glob);

impl Glob {
    pub(crate) fn parse(pattern: &str) -> Result<Self, common::glob::Error> {
        common::glob::Glob::parse(&compose(pattern)).map(Self)
    }

    pub(crate) fn matches(&self, path: &str) -> bool {
        self.0.matches(&compose(path))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    Include,
    Exclude,
    /// Only prevents deletion. For the second meaning of an ambiguous exclude pattern.
    Protect,
}

/// Patterns that match an entry together with everything below it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Subtrees {
    files: Vec<Glob>,
    directories: Vec<Glob>,
}

impl Subtrees {
    fn add(&mut self, pattern: &str) -> Result<(), common::glob::Error> {
        self.files.push(Glob::parse(pattern)?);
        self.directories.push(Glob::parse(&format!("{}/", pattern.trim_end_matches('/')))?);
        Ok(())
    }

    fn contains(&self, path: &str, is_directory: bool) -> bool {
        let composed = compose(path);
        // `Bu*` matches only the decomposed `Büro`, and `B?ro` only the composed one. Either may be meant.
        self.contains_as_spelled(&composed, is_directory)
            || (composed != path && self.contains_as_spelled(path, is_directory))
    }

    fn contains_as_spelled(&self, path: &str, is_directory: bool) -> bool {
        let matches = |globs: &[Glob], path: &str| globs.iter().any(|glob| glob.0.matches(path));
        match is_directory {
            true => matches(&self.directories, &format!("{path}/")),
            false => matches(&self.files, path) || matches(&self.directories, path),
        }
    }
}

/// Selects files. If there are include patterns, a file must match one of them. A file that matches an exclude pattern
/// is never selected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Selection {
    include: Vec<Glob>,
    exclude: Subtrees,
    protect: Subtrees,
    /// The patterns of `exclude` and `protect` after [`fold`].
    folded: Subtrees,
}

impl Selection {
    #[cfg(test)]
    pub(crate) fn new(include: &[&str], exclude: &[&str]) -> Result<Self, String> {
        let mut selection = Self::default();
        for (typed, effect) in [(include, Effect::Include), (exclude, Effect::Exclude)] {
            for typed in typed {
                spellings::readings(typed)?.iter().try_for_each(|text| selection.add(text, effect))?;
            }
        }
        Ok(selection)
    }

    /// Adds a pattern that is relative to the root of the tree. An error says why the pattern is refused.
    pub(crate) fn add(&mut self, pattern: &str, effect: Effect) -> Result<(), String> {
        let pattern = spellings::normalize(pattern)?;
        self.add_normalized(&pattern, effect).map_err(|error| error.to_string())
    }

    fn add_normalized(&mut self, pattern: &str, effect: Effect) -> Result<(), common::glob::Error> {
        match effect {
            Effect::Include => return Glob::parse(pattern).map(|glob| self.include.push(glob)),
            Effect::Exclude => self.exclude.add(pattern)?,
            Effect::Protect => self.protect.add(pattern)?,
        }
        self.folded.add(&fold(pattern))?;
        // For git and DBFS, `.git/**` is anchored. For rsync and rclone, it matches at any depth.
        match pattern.split_once('/') {
            Some((name, "*" | "**")) if !name.is_empty() && !name.contains('*') => {
                self.add_normalized(&format!("{name}/"), Effect::Protect)
            }
            _ => Ok(()),
        }
    }

    /// Whether there are include patterns. If so, empty directories are ignored.
    pub(crate) fn has_includes(&self) -> bool {
        !self.include.is_empty()
    }

    /// Whether the file at the relative path `path` is selected.
    pub(crate) fn selects(&self, path: &str) -> bool {
        (self.include.is_empty() || self.include.iter().any(|glob| glob.matches(path)))
            && !self.exclude.contains(path, false)
    }

    /// Whether the directory at `path` is excluded with everything below it.
    pub(crate) fn excludes_directory(&self, path: &str) -> bool {
        self.exclude.contains(path, true)
    }

    /// Whether the entry at `path` must not be deleted, because an exclude pattern may have been meant for it.
    /// `folds_names` returns whether the entry's file system ignores case or Unicode form.
    pub(crate) fn protects(&self, path: &str, is_directory: bool, folds_names: impl FnOnce() -> bool) -> bool {
        self.protect.contains(path, is_directory) || (self.folded.contains(&fold(path), is_directory) && folds_names())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selection(include: &[&str], exclude: &[&str]) -> Selection {
        Selection::new(include, exclude).unwrap()
    }

    #[test]
    fn excludes_win() {
        let some = selection(&["*.rs"], &["gen*"]);
        assert!(some.selects("src/a.rs") && !some.selects("a.txt") && !some.selects("src/gen.rs"));
        assert!(selection(&[], &[]).selects("anything"));
    }

    #[test]
    fn usual_spellings_exclude_the_directory() {
        let anchored = ["./.git", "/.git", "./.git/", ".//.git//", "././.git/.", "./.git/**", ".git/***", r".\.git"];
        let anywhere =
            [".git/", ".git\r", ".git/\r\n", "\u{feff}.git", " .git ", "'.git'", ".{git,hg}", ".gi[[:alpha:]]"];
        for (spellings, is_anchored) in [(anchored, true), (anywhere, false)] {
            for spelling in spellings {
                let without = selection(&[], &[spelling]);
                assert!(without.excludes_directory(".git") && !without.selects(".git/a/b"), "{spelling:?}");
                assert!(without.selects(".gitignore") && without.selects("src/a"), "{spelling:?}");
                assert_eq!(without.selects("sub/.git/a"), is_anchored, "{spelling:?}");
            }
        }
        let some = selection(&["./src//./*.{rs,c}\r"], &[]);
        assert!(some.selects("src/a.rs") && some.selects("src/a.c") && !some.selects("src/a.h"));
    }

    #[test]
    fn patterns_match_every_unicode_form() {
        for pattern in ["B\u{fc}ro/", "Bu\u{308}ro/", "B?ro/", "B[u\u{308}x]ro/", "/B\u{fc}*/**"] {
            for name in ["B\u{fc}ro", "Bu\u{308}ro"] {
                let file = format!("{name}/f");
                let without = selection(&[], &[pattern]);
                assert!(without.excludes_directory(name) && !without.selects(&file), "{pattern:?} {name:?}");
                assert!(selection(&[pattern], &[]).selects(&file), "{pattern:?} {name:?}");
            }
        }
        assert!(selection(&[], &["B\u{fc}ro"]).selects("Buro"));
    }

    #[test]
    fn names_with_spaces_and_braces_can_be_excluded() {
        for name in ["Icon\r", "a ", "{a,b}", "'a'"] {
            assert!(!selection(&[], &[name]).selects(name), "{name:?}");
        }
    }

    #[test]
    fn patterns_that_cannot_match_are_refused() {
        let (long, braces) = ("a".repeat(256), "{a,b}".repeat(7));
        for bad in
            ["", "\r", ".", "./", "//", "..", "../a", "a/../b", "a\nb", "[z-a]", "[[:no:]]", "[a", &long, &braces]
        {
            assert!(Selection::new(&[], &[bad]).is_err(), "{bad:?}");
            assert!(Selection::new(&[bad], &[]).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn second_meanings_of_a_pattern_prevent_deletion() {
        let without = selection(&[], &[".git/**", "/Cache"]);
        assert!(without.selects("sub/.git/a") && without.protects("sub/.git/a", false, || false));
        assert!(without.protects("cache/a", false, || true) && !without.protects("cache/a", false, || false));
        assert!(!without.protects("sub/Cache", true, || true));
    }

    /// An upload skips excluded directories, while a download filters individual files. An exclude pattern must have
    /// the same effect on both.
    #[test]
    fn an_excluded_directory_is_excluded_with_all_below_it() {
        for exclude in ["target", "target/", "**/target/**", "**/target"] {
            let without = selection(&[], &[exclude]);
            for path in ["target/a.rs", "deep/target/b/a.rs"] {
                assert!(!without.selects(path), "{exclude} {path}");
            }
            assert!(without.excludes_directory("target") && without.excludes_directory("deep/target"));
            assert!(!without.excludes_directory("src") && without.selects("src/a.rs"));
            assert!(!without.excludes_directory("retarget"), "{exclude}");
        }
        assert!(selection(&[], &["target/"]).selects("target"), "a directory pattern excluded a file");
        assert!(!selection(&[], &["/target"]).excludes_directory("deep/target"));
    }
}
