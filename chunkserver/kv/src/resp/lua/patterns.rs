//! `string.find`, on which `library.lua` builds the other pattern functions.
//!
//! Lua's own matcher cannot be interrupted, and recurses without a limit. Refusing patterns by their worst case instead
//! would refuse `%s+` on a long text.

use mlua::{Error, IntoLuaMulti, Lua, LuaString, MultiValue, Result, Value};

const CAPTURES_MAX: usize = 32;
/// Each `?`, `*`, `+` or `-` of a pattern takes one stack frame.
const REPETITIONS_MAX: usize = 200;
const STEPS_PER_CHECK: usize = 10_000;

/// The text, the pattern, the first position, and whether the pattern is plain text.
type Arguments = (LuaString, LuaString, Option<f64>, bool);
/// Fails when the time is up.
type Check<'a> = &'a dyn Fn() -> Result<()>;

pub(super) fn find(lua: &Lua, check: Check<'_>, (text, pattern, first, is_plain): Arguments) -> Result<MultiValue> {
    let (text, pattern, first): (&[u8], &[u8], _) = (&text.as_bytes(), &pattern.as_bytes(), first.unwrap_or(1.0));
    let first = (if first < 0.0 { text.len() as f64 + first } else { first - 1.0 } as usize).min(text.len());
    let is_plain = is_plain || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte));
    let anchored = pattern.strip_prefix(b"^").filter(|_| !is_plain);
    let mut matcher = Matcher { text, check, steps: 0, captures: Vec::new(), open: 0 };
    for start in first..=anchored.map_or(text.len(), |_| first) {
        matcher.restore((0, 0));
        let end =
            if is_plain { matcher.literal(start, pattern) } else { matcher.run(start, anchored.unwrap_or(pattern), 0) };
        let Some(end) = end? else { continue };
        let captures = matcher.captures.iter().map(|&(start, end)| match end {
            Some(end) => lua.create_string(text.get(start..end).unwrap_or_default()).map(Value::String),
            None => lua.pack(start + 1),
        });
        return [lua.pack(start + 1), lua.pack(end)].into_iter().chain(captures).collect();
    }
    Value::Nil.into_lua_multi(lua)
}

struct Matcher<'a> {
    text: &'a [u8],
    check: Check<'a>,
    /// The work since the last check of the time.
    steps: usize,
    /// Start and end. A position capture has no end.
    captures: Vec<(usize, Option<usize>)>,
    /// One bit for each capture whose `)` is still to come.
    open: u64,
}

impl Matcher<'_> {
    /// The end of the match of `pattern` that starts at `at`.
    fn run(&mut self, mut at: usize, mut pattern: &[u8], depth: usize) -> Result<Option<usize>> {
        loop {
            let (rest, count) = (self.text.get(at..).unwrap_or_default(), self.captures.len());
            let (end, tail) = match pattern {
                _ if depth > REPETITIONS_MAX || count > CAPTURES_MAX => return fail("pattern too complex"),
                [b'$'] if !rest.is_empty() => return Ok(None),
                [] | [b'$'] => return if self.open == 0 { Ok(Some(at)) } else { fail("unfinished capture") },
                [b'(', b')', tail @ ..] | [b'(', tail @ ..] => {
                    let is_text = !pattern.starts_with(b"()");
                    self.open |= u64::from(is_text) << count;
                    self.captures.push((at, is_text.then_some(at)));
                    (Some(at), tail)
                }
                [b')', tail @ ..] => {
                    let last = self.open.checked_ilog2().and_then(|last| self.captures.get_mut(last as usize));
                    let Some((_, end)) = last else { return fail("invalid pattern capture") };
                    (*end, self.open) = (Some(at), self.open ^ (1 << self.open.ilog2()));
                    (Some(at), tail)
                }
                [b'%', b'b', left, right, tail @ ..] => {
                    let mut level = 0;
                    let length = rest.iter().position(|byte| {
                        level += if level > 0 && byte == right { -1 } else { i32::from(byte == left) };
                        level == 0
                    });
                    self.spend(length.unwrap_or(rest.len()))?;
                    (length.filter(|length| *length > 0).map(|length| at + length + 1), tail)
                }
                [b'%', b'f', set @ ..] if set.starts_with(b"[") => {
                    let (set, tail) = self.split_class(set)?;
                    let has = |at: usize| is_in_class(set, self.text.get(at).copied().unwrap_or(0));
                    ((!has(at.wrapping_sub(1)) && has(at)).then_some(at), tail)
                }
                [b'%', b'b' | b'f', ..] => return fail("malformed pattern"),
                [b'%', digit @ b'0'..=b'9', tail @ ..] => {
                    let index = usize::from(digit.wrapping_sub(b'1'));
                    let closed = self.captures.get(index).filter(|_| self.open & (1 << index) == 0);
                    let Some(&(start, end)) = closed else { return fail("invalid capture index") };
                    let Some(captured) = end.and_then(|end| self.text.get(start..end)) else { return Ok(None) };
                    (self.literal(at, captured)?, tail)
                }
                _ => match self.split_class(pattern)? {
                    (class, [kind @ (b'?' | b'*' | b'+' | b'-'), tail @ ..]) => {
                        return self.repeat(at, class, *kind, tail, depth + 1);
                    }
                    (class, tail) => (self.accepts(at, class)?.then_some(at + 1), tail),
                },
            };
            let Some(end) = end else { return Ok(None) };
            (at, pattern) = (end, tail);
        }
    }

    fn repeat(&mut self, start: usize, class: &[u8], kind: u8, tail: &[u8], depth: usize) -> Result<Option<usize>> {
        let (mut at, before) = (start, (self.captures.len(), self.open));
        while kind != b'-' && (kind != b'?' || at == start) && self.accepts(at, class)? {
            at += 1;
        }
        while kind != b'+' || at > start {
            self.restore(before);
            match self.spend(1).and_then(|()| self.run(at, tail, depth))? {
                None if kind == b'-' && self.accepts(at, class)? => at += 1,
                None if kind != b'-' && at > start => at -= 1,
                end => return Ok(end),
            }
        }
        Ok(None)
    }

    fn restore(&mut self, (count, open): (usize, u64)) {
        self.captures.truncate(count);
        self.open = open;
    }

    fn literal(&mut self, at: usize, text: &[u8]) -> Result<Option<usize>> {
        self.spend(1 + text.len())?;
        Ok((self.text.get(at..at + text.len()) == Some(text)).then_some(at + text.len()))
    }

    fn accepts(&mut self, at: usize, class: &[u8]) -> Result<bool> {
        self.spend(class.len())?;
        Ok(self.text.get(at).is_some_and(|byte| is_in_class(class, *byte)))
    }

    /// Splits off the first character, `%x` or `[set]`.
    fn split_class<'p>(&mut self, pattern: &'p [u8]) -> Result<(&'p [u8], &'p [u8])> {
        let width = |at: usize| 1 + usize::from(pattern.get(at) == Some(&b'%'));
        let mut length = width(0);
        if pattern.starts_with(b"[") {
            length += usize::from(pattern.starts_with(b"[^"));
            length += width(length);
            while pattern.get(length).is_some_and(|byte| *byte != b']') {
                length += width(length);
            }
            length += 1;
        }
        self.spend(length)?;
        pattern.split_at_checked(length).map_or_else(|| fail("malformed pattern"), Ok)
    }

    fn spend(&mut self, steps: usize) -> Result<()> {
        self.steps += steps;
        if self.steps > STEPS_PER_CHECK {
            self.steps = 0;
            (self.check)()?;
        }
        Ok(())
    }
}

fn fail<T>(message: &str) -> Result<T> {
    Err(Error::runtime(message))
}

fn is_in_class(class: &[u8], byte: u8) -> bool {
    let (mut set, is_negated) = match class {
        [b'.'] => return true,
        [b'[', b'^', set @ .., b']'] => (set, true),
        [b'[', set @ .., b']'] => (set, false),
        _ => (class, false),
    };
    let mut is_found = false;
    while !is_found {
        (is_found, set) = match set {
            [] => break,
            [b'%', letter, tail @ ..] => (is_in_named_class(*letter, byte), tail),
            [low, b'-', high, tail @ ..] => ((*low..=*high).contains(&byte), tail),
            [single, tail @ ..] => (*single == byte, tail),
        };
    }
    is_found != is_negated
}

fn is_in_named_class(letter: u8, byte: u8) -> bool {
    let is_found = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is_found == letter.is_ascii_lowercase()
}
