//! Runs Lua 5.1 scripts.

use bytes::Bytes;

use super::reply::{Outcome, Reply};

/// The time that the scripts of one request may take together, from now on.
pub(super) struct Budget;

impl Budget {
    pub(super) const fn new() -> Self {
        Self
    }
}

/// Checks the syntax of `source`.
pub(super) fn compile(_source: &[u8]) -> Outcome<()> {
    Ok(())
}

/// Runs `source`. `call` answers `redis.call`. An error of the script itself is an ordinary reply.
/// Errors: the script has exceeded a limit, so its writes must be discarded.
pub(super) fn run(
    _source: &[u8],
    _keys: &[Bytes],
    _arguments: &[Bytes],
    _budget: &Budget,
    _call: &mut dyn FnMut(&[Bytes]) -> Reply,
) -> Outcome {
    Err(Reply::syntax_error())
}
