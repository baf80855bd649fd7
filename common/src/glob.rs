//! The pattern dialect of every command: search, list, include, exclude, download, delete, mv and stat.
//!
//! `*` and `?` do not match a slash, but `**` does. `**/` at the beginning of a component matches zero or more
//! directories. `[a-z]` and `[!a-z]` are character sets. A backslash escapes the next character.
//!
//! A pattern without a slash is matched against the file name. A pattern with a slash is matched against the whole
//! path, relative to the starting directory. A leading slash anchors the pattern at that directory. A trailing slash
//! selects everything below a matching directory.
//!
//! Invariant: for any pattern, matching takes time linear in the length of the path. A nondeterministic automaton
//! tracks all reachable positions in the pattern as a bit set, and never backtracks.

/// The longest pattern, in bytes.
pub const PATTERN_BYTES_MAX: usize = 1024;

const WILDCARDS: [char; 3] = ['*', '?', '['];

/// Why a text is not a valid pattern.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Empty or too long.
    #[error("a pattern must be 1 to {PATTERN_BYTES_MAX} bytes long; this one has {0}")]
    Length(usize),
    /// Only slashes.
    #[error("the pattern '{0}' consists only of slashes")]
    Nothing(String),
    /// A `[` without its `]`.
    #[error("the pattern '{0}' has a '[' without its ']'; write '\\[' for the character itself")]
    OpenSet(String),
}

/// Whether `text` contains a wildcard that is not escaped.
pub fn has_wildcard(text: &str) -> bool {
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        if letter == '\\' {
            letters.next();
        } else if WILDCARDS.contains(&letter) {
            return true;
        }
    }
    false
}

/// The pattern of a search. Text with a wildcard is a glob. Other text matches a substring of the name, or of the path
/// if the text contains a slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern(PatternKind);

#[derive(Clone, Debug, PartialEq, Eq)]
enum PatternKind {
    Word { text: String, in_path: bool },
    Glob(Glob),
}

impl Pattern {
    /// Parses a pattern.
    ///
    /// # Errors
    /// The pattern is empty, is too long, or has an unclosed `[`.
    pub fn parse(text: &str) -> Result<Self, Error> {
        check_length(text)?;
        if has_wildcard(text) {
            return Glob::parse(text).map(|glob| Self(PatternKind::Glob(glob)));
        }
        Ok(Self(PatternKind::Word { text: literal(text), in_path: text.contains('/') }))
    }

    /// Whether the file at `path` matches. The path is relative to the directory in which the search begins.
    pub fn matches(&self, path: &str) -> bool {
        match &self.0 {
            PatternKind::Word { text, in_path: false } => name_of(path).contains(text.as_str()),
            // Adds a leading slash to `path`, because the search text may begin with one.
            PatternKind::Word { text, in_path: true } => format!("/{path}").contains(text.as_str()),
            PatternKind::Glob(glob) => glob.matches(path),
        }
    }

    /// Substrings that every matching file name contains, longest first. The list may be empty, but contains no empty
    /// string.
    pub fn texts_in_name(&self) -> Vec<String> {
        match &self.0 {
            PatternKind::Word { text, in_path: false } => vec![text.clone()],
            PatternKind::Word { in_path: true, .. } => Vec::new(),
            PatternKind::Glob(glob) => glob.texts_in_name.clone(),
        }
    }
}

/// Escapes the wildcards and backslashes of `text`. The inverse of [`literal`].
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter == '\\' || WILDCARDS.contains(&letter) {
            escaped.push('\\');
        }
        escaped.push(letter);
    }
    escaped
}

/// Unescapes `text` by removing the backslash before each escaped character.
pub fn literal(text: &str) -> String {
    let mut letters = text.chars();
    let mut literal = String::with_capacity(text.len());
    while let Some(letter) = letters.next() {
        literal.push(match letter {
            '\\' => letters.next().unwrap_or('\\'),
            other => other,
        });
    }
    literal
}

/// A pattern that must match a whole name or a whole path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Glob {
    automaton: Automaton,
    whole_path: bool,
    texts_in_name: Vec<String>,
}

impl Glob {
    /// Parses a pattern.
    ///
    /// # Errors
    /// The pattern is empty, is too long, or has an unclosed `[`.
    pub fn parse(text: &str) -> Result<Self, Error> {
        check_length(text)?;
        let anchored = text.trim_start_matches('/');
        let core = anchored.trim_end_matches('/');
        if core.is_empty() {
            return Err(Error::Nothing(text.to_owned()));
        }
        let says_where = anchored.len() < text.len() || core.contains('/');
        let spelled = match (core.len() < anchored.len(), says_where) {
            (false, _) => core.to_owned(),
            (true, true) => format!("{core}/**"),
            (true, false) => format!("**/{core}/**"),
        };
        let parts = Parser::default().read(&spelled).ok_or_else(|| Error::OpenSet(text.to_owned()))?;
        Ok(Self {
            automaton: Automaton::compile(&parts),
            whole_path: text.contains('/'),
            texts_in_name: texts_in_name(&parts),
        })
    }

    /// Whether `path` matches. It is relative to the directory in which the selection begins.
    pub fn matches(&self, path: &str) -> bool {
        self.automaton.accepts(if self.whole_path { path } else { name_of(path) })
    }
}

/// The literal substrings that a matching file name must contain, longest first. They are taken only from the end of
/// the pattern, after the last part that can match a slash. Text before that part may match a directory name instead.
fn texts_in_name(parts: &[Part]) -> Vec<String> {
    let name = parts.rsplit(|part| matches!(part, Part::Exactly('/') | Part::Across | Part::Directories)).next();
    let letter = |part: &Part| if let Part::Exactly(letter) = part { Some(*letter) } else { None };
    let runs = name.unwrap_or_default().split(|part| letter(part).is_none()).filter(|run| !run.is_empty());
    let mut texts: Vec<String> = runs.map(|run| run.iter().filter_map(letter).collect()).collect();
    texts.sort_by_key(|text| std::cmp::Reverse(text.len()));
    texts
}

fn check_length(text: &str) -> Result<(), Error> {
    if text.is_empty() || text.len() > PATTERN_BYTES_MAX {
        return Err(Error::Length(text.len()));
    }
    Ok(())
}

fn name_of(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Exactly(char),
    One,
    Set {
        ranges: Vec<(char, char)>,
        negated: bool,
    },
    /// `*`: any characters except slashes.
    Run,
    /// `**`: any characters.
    Across,
    /// `**` before a slash: zero or more directories. With zero directories, the slash is skipped too.
    Directories,
}

impl Part {
    const fn is_run(&self) -> bool {
        matches!(self, Part::Run | Part::Across | Part::Directories)
    }

    /// Whether this part matches the character with this code point.
    fn matches_char(&self, letter: u32) -> bool {
        match self {
            Part::Exactly(wanted) => u32::from(*wanted) == letter,
            Part::One => letter != u32::from('/'),
            Part::Set { ranges, negated } => {
                let inside = ranges.iter().any(|(low, high)| (u32::from(*low)..=u32::from(*high)).contains(&letter));
                letter != u32::from('/') && inside != *negated
            }
            Part::Run | Part::Across | Part::Directories => false,
        }
    }

    /// The code points at which the result of `matches_char` can change.
    fn bounds(&self) -> Vec<u32> {
        match self {
            Part::Exactly(letter) => vec![u32::from(*letter), u32::from(*letter) + 1],
            Part::Set { ranges, .. } => {
                ranges.iter().flat_map(|(low, high)| [u32::from(*low), u32::from(*high) + 1]).collect()
            }
            Part::One | Part::Run | Part::Across | Part::Directories => Vec::new(),
        }
    }
}

/// Parses a pattern into parts. The result never has two runs (`*` or `**`) side by side.
#[derive(Default)]
struct Parser {
    parts: Vec<Part>,
}

impl Parser {
    fn read(mut self, text: &str) -> Option<Vec<Part>> {
        let mut rest = text.chars().peekable();
        while let Some(next) = rest.next() {
            match next {
                '*' if rest.next_if_eq(&'*').is_some() => {
                    let begins = matches!(self.parts.last(), None | Some(Part::Exactly('/')));
                    if begins && rest.next_if_eq(&'/').is_some() {
                        self.push_directories();
                    } else {
                        self.push_run(Part::Across);
                    }
                }
                '*' => self.push_run(Part::Run),
                '?' => self.parts.push(Part::One),
                '[' => self.parts.push(parse_set(&mut rest)?),
                '\\' => self.parts.push(Part::Exactly(rest.next().unwrap_or('\\'))),
                other => self.parts.push(Part::Exactly(other)),
            }
        }
        Some(self.parts)
    }

    fn push_run(&mut self, run: Part) {
        match self.parts.last_mut() {
            Some(Part::Across) => {}
            Some(last @ Part::Run) => *last = run,
            _ => self.parts.push(run),
        }
    }

    fn push_directories(&mut self) {
        if !matches!(self.parts.as_slice(), [.., Part::Directories, Part::Exactly('/')]) {
            self.parts.extend([Part::Directories, Part::Exactly('/')]);
        }
    }
}

fn parse_set(rest: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Option<Part> {
    let negated = rest.next_if(|next| matches!(next, '!' | '^')).is_some();
    let mut ranges = Vec::new();
    loop {
        let first = match rest.next()? {
            // A `]` closes the set unless it comes first, in which case it is a member.
            ']' if !ranges.is_empty() => return Some(Part::Set { ranges, negated }),
            '\\' => rest.next()?,
            other => other,
        };
        let mut ahead = rest.clone();
        let last = match (ahead.next(), ahead.next()) {
            (Some('-'), Some('\\')) => {
                let escaped = ahead.next()?;
                *rest = ahead;
                escaped
            }
            (Some('-'), Some(last)) if last != ']' => {
                *rest = ahead;
                last
            }
            _ => first,
        };
        ranges.push((first, last));
    }
}

/// A bit set of positions in the pattern. Position `n` is before part `n`, and the last position is after all parts.
type Positions = Vec<u64>;

/// The compiled pattern. Two characters are in the same class if no part of the pattern tells them apart. Each class
/// has one set of positions.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Automaton {
    /// The first code point of each class of characters, except the first class, which begins at zero.
    bounds: Vec<u32>,
    /// For each class: the positions before parts that match its characters.
    takers: Vec<Positions>,
    /// The positions before runs (`*` and `**`).
    runs: Positions,
    /// The positions before runs that also match slashes.
    across: Positions,
    /// The positions before `**/` runs, which can be skipped together with their slash.
    directories: Positions,
    end: usize,
}

impl Automaton {
    fn compile(parts: &[Part]) -> Self {
        let mut bounds: Vec<u32> = parts.iter().flat_map(Part::bounds).collect();
        bounds.extend([u32::from('/'), u32::from('/') + 1]);
        bounds.sort_unstable();
        bounds.dedup();
        let positions = |wanted: &dyn Fn(&Part) -> bool| {
            let mut positions = vec![0_u64; parts.len() / 64 + 1];
            for (at, _) in parts.iter().enumerate().filter(|(_, part)| wanted(part)) {
                set_bit(&mut positions, at);
            }
            positions
        };
        let takers =
            std::iter::once(&0).chain(&bounds).map(|letter| positions(&|part| part.matches_char(*letter))).collect();
        Self {
            takers,
            runs: positions(&Part::is_run),
            across: positions(&|part| matches!(part, Part::Across | Part::Directories)),
            directories: positions(&|part| *part == Part::Directories),
            end: parts.len(),
            bounds,
        }
    }

    fn accepts(&self, text: &str) -> bool {
        let mut live = vec![0_u64; self.runs.len()];
        let mut next = live.clone();
        set_bit(&mut live, 0);
        self.skip_directories(&mut live);
        self.end_runs(&mut live);
        for letter in text.chars() {
            let letter_number = u32::from(letter);
            let class = self.bounds.partition_point(|bound| *bound <= letter_number);
            let Some(takers) = self.takers.get(class) else {
                return false;
            };
            let mut carry = 0;
            for ((next, live), taker) in next.iter_mut().zip(&live).zip(takers) {
                let moving = live & taker;
                *next = (moving << 1) | carry;
                carry = moving >> 63;
            }
            // `**/` can be skipped only at the beginning of a component, before it has matched any character.
            self.skip_directories(&mut next);
            let staying = if letter == '/' { &self.across } else { &self.runs };
            for ((next, live), run) in next.iter_mut().zip(&live).zip(staying) {
                *next |= live & run;
            }
            self.end_runs(&mut next);
            std::mem::swap(&mut live, &mut next);
            if live.iter().all(|word| *word == 0) {
                return false;
            }
        }
        let word = live.get(self.end / 64).copied().unwrap_or(0);
        word >> (self.end % 64) & 1 == 1
    }

    fn skip_directories(&self, positions: &mut [u64]) {
        let mut carry = 0;
        for (word, directories) in positions.iter_mut().zip(&self.directories) {
            let skipping = *word & directories;
            *word |= (skipping << 2) | carry;
            carry = skipping >> 62;
        }
    }

    /// Adds the positions after runs, because a run may end anywhere. No run follows a run, so one pass is enough.
    fn end_runs(&self, positions: &mut [u64]) {
        let mut carry = 0;
        for (word, runs) in positions.iter_mut().zip(&self.runs) {
            let ending = *word & runs;
            *word |= (ending << 1) | carry;
            carry = ending >> 63;
        }
    }
}

fn set_bit(positions: &mut [u64], at: usize) {
    if let Some(word) = positions.get_mut(at / 64) {
        *word |= 1 << (at % 64);
    }
}

#[cfg(test)]
mod tests;
