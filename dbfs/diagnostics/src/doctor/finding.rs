//! The result of a check.

use serde::Serialize;

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Finding {
    pub(super) state: State,
    /// One sentence that describes the result.
    pub(super) text: String,
    /// The suggested fix; empty if the check passed.
    pub(super) fix: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Ok,
    /// Works, but could be improved.
    Hint,
    Problem,
}

impl Finding {
    pub(super) fn ok(text: impl Into<String>) -> Self {
        Self { state: State::Ok, text: text.into(), fix: String::new() }
    }

    pub(super) fn hint(text: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { state: State::Hint, text: text.into(), fix: fix.into() }
    }

    pub(super) fn problem(text: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { state: State::Problem, text: text.into(), fix: fix.into() }
    }
}
