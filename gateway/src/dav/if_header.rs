//! Parses the If header (RFC 4918, section 10.4).

/// Each list may cost two requests to the supernodes.
pub(super) const LISTS_MAX: usize = 128;

/// Conditions that must all hold. The header holds if one of its lists does.
#[derive(PartialEq, Debug)]
pub(super) struct List {
    /// The URL of the resource; `None` for that of the request.
    pub(super) resource: Option<String>,
    pub(super) conditions: Vec<Condition>,
}

#[derive(PartialEq, Debug)]
pub(super) struct Condition {
    pub(super) is_negated: bool,
    pub(super) state: State,
}

#[derive(PartialEq, Debug)]
pub(super) enum State {
    Token(String),
    /// With its quotes.
    ETag(String),
}

/// Returns `None` if the header is malformed or has too many lists.
pub(super) fn parse(text: &str) -> Option<Vec<List>> {
    let (mut rest, mut resource, mut lists) = (text.trim(), None, Vec::new());
    while lists.is_empty() || !rest.is_empty() {
        resource = take_enclosed(&mut rest, '<', '>').or(resource);
        rest = rest.strip_prefix('(').filter(|_| lists.len() < LISTS_MAX)?.trim_start();
        let mut conditions = Vec::new();
        while conditions.is_empty() || !rest.starts_with(')') {
            let negated = rest.split_at_checked(3).filter(|(word, _)| word.eq_ignore_ascii_case("not"));
            rest = negated.map_or(rest, |(_, after)| after.trim_start());
            let state = match take_enclosed(&mut rest, '<', '>') {
                Some(token) => State::Token(token.to_owned()),
                None => State::ETag(take_enclosed(&mut rest, '[', ']')?.to_owned()),
            };
            conditions.push(Condition { is_negated: negated.is_some(), state });
        }
        rest = rest.strip_prefix(')')?.trim_start();
        lists.push(List { resource: resource.map(str::to_owned), conditions });
    }
    Some(lists)
}

fn take_enclosed<'a>(rest: &mut &'a str, open: char, close: char) -> Option<&'a str> {
    let (inside, after) = rest.strip_prefix(open)?.split_once(close)?;
    *rest = after.trim_start();
    Some(inside.trim())
}
