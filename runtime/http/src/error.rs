//! The settings that a client refuses, and the description of a failed request.

use std::error::Error as StdError;
use std::io;

use hyper::http::uri::InvalidUri;

/// The maximum number of characters from a server's message that an error includes.
const REASON_CHARS_MAX: usize = 400;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the CA file has no valid certificate")]
    NoCertificate,
    #[error("a CA file needs an https URL")]
    CaWithoutTls,
    /// Names the variable, and omits its value, which may contain a password.
    #[error("{0} must have the form http://[USER:PASSWORD@]HOST:PORT, with %40 for each @ in the user or password")]
    Proxy(&'static str),
    #[error("the URL cannot be used: {0}")]
    Url(InvalidUri),
}

/// `error` and its sources. Includes the errors inside an `io::Error`, which its `source` skips.
pub fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |&error| match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().map(|inner| inner as &(dyn StdError + 'static)),
        None => error.source(),
    })
}

/// The outer errors only repeat the root cause in more words.
pub fn root_cause(error: &(dyn StdError + 'static)) -> String {
    printable(&causes(error).last().unwrap_or(error).to_string())
}

/// Shortens a text of a server, and makes it safe for logs and terminals.
pub fn printable(text: &str) -> String {
    text.chars().take(REASON_CHARS_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
}
