//! Converts between WebDAV URLs and remote paths.

use common::path::RemotePath;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::problem::Problem;

pub(super) const PREFIX: &str = "/dav";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

/// Splits an absolute URL or an absolute path into its authority and its path.
pub(super) fn split(url: &str) -> (Option<&str>, &str) {
    let url = url.split('?').next().unwrap_or_default();
    let Some((_, rest)) = url.split_once("://").filter(|_| !url.starts_with('/')) else { return (None, url) };
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    (authority.rsplit('@').next(), path)
}

/// Ignores the authority, and repeated or trailing slashes. Returns `None` for a URL outside `/dav/`.
pub(super) fn parse(url: &str) -> Result<Option<RemotePath>, Problem> {
    let below = split(url).1.strip_prefix(PREFIX).filter(|rest| rest.is_empty() || rest.starts_with('/'));
    let Some(below) = below else { return Ok(None) };
    let decode = |segment| percent_decode_str(segment).decode_utf8().ok().filter(|name| !name.contains('/'));
    let names: Option<Vec<_>> = below.split('/').filter(|segment| !segment.is_empty()).map(decode).collect();
    let names = names.ok_or_else(|| Problem::invalid("a name in the URL is not UTF-8, or contains a slash"))?;
    Ok(Some(format!("/{}", names.join("/")).parse()?))
}

pub(super) fn format(path: &RemotePath) -> String {
    format!("{PREFIX}{}", utf8_percent_encode(path.as_str(), ESCAPED))
}
