//! Translates patterns as people write them for rsync, git and rclone into the syntax of `common::glob`.
//!
//! An error is a sentence for the user, who also learns the option or line from the caller.

use common::glob::{PATTERN_BYTES_MAX, has_wildcard, literal};
use common::path::COMPONENT_BYTES_MAX;
use common::text::trim_value;

/// The most patterns that the braces of one pattern may stand for.
const ALTERNATIVES_MAX: usize = 64;
const CLASSES: [(&str, &str); 7] = [
    ("[:alnum:]", "a-zA-Z0-9"),
    ("[:alpha:]", "a-zA-Z"),
    ("[:digit:]", "0-9"),
    ("[:lower:]", "a-z"),
    ("[:space:]", " \t"),
    ("[:upper:]", "A-Z"),
    ("[:xdigit:]", "a-fA-F0-9"),
];

/// The pattern in a line of an `--exclude-from` file; `None` for a comment or a blank line.
pub(crate) fn pattern_in_line(line: &str) -> Result<Option<&str>, String> {
    let text = line.trim();
    if text.starts_with('!') || text.starts_with("+ ") {
        return Err(format!(
            "{text:?} is an exception, which is not supported; escape a literal ! or + with a backslash"
        ));
    }
    let is_pattern = !text.is_empty() && !text.starts_with(['#', ';']);
    Ok(is_pattern.then(|| line.trim_start().strip_prefix("- ").unwrap_or(line)))
}

/// The patterns that `typed` may stand for. Spaces, quotes and braces can be part of a name, so `typed` is one of them.
pub(crate) fn readings(typed: &str) -> Result<Vec<String>, String> {
    let trimmed = trim_value(typed).trim();
    if trimmed.is_empty() || typed.len() > PATTERN_BYTES_MAX {
        return Err(format!("a pattern must not be blank, or longer than {PATTERN_BYTES_MAX} bytes"));
    }
    if trimmed.contains(['\n', '\r']) {
        return Err(format!("the pattern {typed:?} has several lines; use --exclude-from for a list"));
    }
    let unquote = |quote: char| trimmed.strip_prefix(quote)?.strip_suffix(quote).filter(|text| !text.is_empty());
    let bare = unquote('"').or_else(|| unquote('\'')).unwrap_or(trimmed);
    let mut all = expand_braces(bare)
        .ok_or_else(|| format!("the braces in {typed:?} stand for more than {ALTERNATIVES_MAX} patterns"))?;
    all.retain(|text| !text.is_empty());
    all.extend([typed.to_owned(), with_slashes(bare)]);
    all.sort_unstable();
    all.dedup();
    Ok(all)
}

/// Reads the backslashes of a Windows path, such as `.\.git` or `build\cache`, as slashes.
fn with_slashes(text: &str) -> String {
    let begins_name = |name: &str| name.starts_with(|first: char| first.is_alphanumeric() || "._".contains(first));
    let is_path = text.split('\\').skip(1).all(begins_name) && !text.contains('/');
    if is_path { text.replace('\\', "/") } else { text.to_owned() }
}

/// Expands `*.{jpg,png}`. Returns `None` if there are too many alternatives.
fn expand_braces(text: &str) -> Option<Vec<String>> {
    let (mut pending, mut done) = (vec![text.to_owned()], Vec::new());
    while let Some(text) = pending.pop() {
        match split_braces(&text) {
            Some((_, inside, _)) if inside.split(',').count() + pending.len() + done.len() > ALTERNATIVES_MAX => {
                return None;
            }
            Some((before, inside, after)) => pending.extend(inside.split(',').map(|one| [before, one, after].concat())),
            None => done.push(text),
        }
    }
    Some(done)
}

/// Splits `text` at the last pair of braces that contains a comma and is not escaped.
fn split_braces(text: &str) -> Option<(&str, &str, &str)> {
    text.rmatch_indices('{').find_map(|(at, _)| {
        let (before, (inside, after)) = (text.get(..at)?, text.get(at + 1..)?.split_once('}')?);
        (inside.contains(',') && !before.ends_with('\\')).then_some((before, inside, after))
    })
}

/// The components of `pattern`, without empty ones and `.`.
pub(crate) fn components(pattern: &str) -> impl Iterator<Item = &str> {
    pattern.split('/').filter(|name| !matches!(*name, "" | "."))
}

/// Removes `.` components and repeated slashes. A leading `./` anchors the pattern, as `/` does.
/// Errors: the pattern can never match.
pub(crate) fn normalize(pattern: &str) -> Result<String, String> {
    let never = |why: &str| Err(format!("the pattern {pattern:?} can never match: {why}"));
    let names: Vec<&str> = components(pattern).map(|name| if name == "***" { "**" } else { name }).collect();
    if names.is_empty() {
        return never("it names no entry inside the directory");
    }
    if names.contains(&"..") {
        return never("it contains '..'; write the path relative to the transferred directory");
    }
    if names.iter().any(|name| !has_wildcard(name) && literal(name).chars().count() > COMPONENT_BYTES_MAX) {
        return never("no file name is that long");
    }
    let slash = |is_wanted: bool| if is_wanted { "/" } else { "" };
    let start = slash(pattern.starts_with('/') || pattern.starts_with("./"));
    let end = slash(pattern.ends_with('/') || pattern.ends_with("/."));
    let text = [start, &names.join("/"), end].concat();
    let text = CLASSES.iter().fold(text, |text, (class, ranges)| text.replace(class, ranges));
    if text.contains("[[:") && text.contains(":]") {
        return Err(format!("the pattern {pattern:?} has an unknown character class"));
    }
    let letters: Vec<char> = mask_escapes(&text).collect();
    let is_empty_set = |rest: &[char]| match rest {
        ['[', low, '-', high, ']', ..] => low > high && !"!^".contains(*low),
        _ => rest.starts_with(&['[', '/', ']']),
    };
    if (0..letters.len()).filter_map(|at| letters.get(at..)).any(is_empty_set) {
        return never("one of its sets is empty");
    }
    Ok(text)
}

/// The characters of `text`, with NUL in place of each escaped character and its backslash.
fn mask_escapes(text: &str) -> impl Iterator<Item = char> {
    let mut letters = text.chars();
    std::iter::from_fn(move || match letters.next()? {
        '\\' => letters.next().map(|_| '\0'),
        letter => Some(letter),
    })
}
