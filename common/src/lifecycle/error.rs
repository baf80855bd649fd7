//! Errors for illegal state transitions and unknown state codes.

/// A transition that the table does not list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error("{transition} does not apply: the {thing} is {from}")]
pub struct IllegalMove {
    /// The kind of object: `upload`, `version` and so on.
    pub thing: &'static str,
    /// The current state, which does not change.
    pub from: &'static str,
    /// The transition that was attempted.
    pub transition: &'static str,
    /// True if the object is already in the event's target state. The command is late or a duplicate, and is answered
    /// with the recorded result.
    pub repeated: bool,
}

/// A state code on disk that this build does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error("unknown {thing} state code {code}")]
pub struct UnknownCode {
    /// The kind of object whose state was read.
    pub thing: &'static str,
    /// The code that was read.
    pub code: u8,
}
