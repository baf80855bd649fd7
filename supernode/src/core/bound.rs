//! Where a listing in order of names begins.

/// The lower bound of the names to read.
#[derive(Clone, Debug)]
pub(crate) enum Bound {
    From(String),
    /// Excludes the text itself.
    After(String),
}

impl Bound {
    /// Returns a bound that starts after `position`, or at `prefix` if `prefix` sorts later.
    pub(crate) fn new(prefix: &str, position: Option<&str>) -> Self {
        match position {
            Some(position) if position >= prefix => Self::After(position.to_owned()),
            Some(_) | None => Self::From(prefix.to_owned()),
        }
    }

    /// The text with which names are compared.
    pub(crate) fn text(&self) -> &str {
        match self {
            Bound::From(text) | Bound::After(text) => text,
        }
    }

    pub(crate) fn admits(&self, name: &str) -> bool {
        match self {
            Bound::From(text) => name >= text.as_str(),
            Bound::After(text) => name > text.as_str(),
        }
    }

    pub(crate) const fn operator(&self) -> &'static str {
        match self {
            Bound::From(_) => ">=",
            Bound::After(_) => ">",
        }
    }
}
