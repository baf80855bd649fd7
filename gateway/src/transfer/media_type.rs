//! Content types, and the headers that keep uploaded content from running in the console's origin.

use std::collections::BTreeMap;

use axum::http::{HeaderMap, HeaderName, header};
use client::names::Entry;
use mime_guess::{Mime, mime};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proto::metadata::CONTENT_TYPE;

const TYPE_BYTES_MAX: usize = 255;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

/// Returns `None` for the types that HTTP clients send by default. Also returns `None` for a value with a comma,
/// because browsers read such a value as a list of types.
fn parse(text: &str) -> Option<Mime> {
    let is_plain = text.len() <= TYPE_BYTES_MAX && text.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != b',');
    let defaults = ["application/octet-stream", "application/x-www-form-urlencoded"];
    text.parse::<Mime>().ok().filter(|parsed| is_plain && !defaults.contains(&parsed.essence_str()))
}

/// Builds the file metadata that records the uploader's declared content type.
pub(crate) fn metadata(declared: Option<&str>) -> BTreeMap<String, String> {
    declared.and_then(parse).map(|parsed| (CONTENT_TYPE.to_owned(), parsed.to_string())).into_iter().collect()
}

/// The declared type, or else the type that the extension implies.
pub(crate) fn for_entry(entry: &Entry) -> Mime {
    entry.metadata.get(CONTENT_TYPE).and_then(|text| parse(text)).unwrap_or_else(|| {
        let guessed = mime_guess::from_path(entry.path.as_str()).first_or_octet_stream();
        if guessed == mime::TEXT_PLAIN { mime::TEXT_PLAIN_UTF_8 } else { guessed }
    })
}

/// Whether browsers show content of this type without running any of it.
pub(crate) fn is_passive(media_type: &str) -> bool {
    parse(media_type).is_some_and(|it| {
        let is_media = [mime::IMAGE, mime::AUDIO, mime::VIDEO].contains(&it.type_()) && !it.essence_str().contains('+');
        is_media || ["application/pdf", "text/plain"].contains(&it.essence_str())
    })
}

/// Whether a browser will run the response as a script or apply it as a style.
pub(super) fn is_loaded_as_code(request: &HeaderMap) -> bool {
    let destination = request.get("sec-fetch-dest").and_then(|value| value.to_str().ok()).unwrap_or_default();
    ["script", "style", "worker", "worklet"].iter().any(|kind| destination.ends_with(kind))
}

pub(super) fn headers(entry: &Entry, request: &HeaderMap, is_attachment: bool) -> [(HeaderName, String); 3] {
    // Never serve a user's file as a script or style, because the console's content security policy allows all scripts
    // and styles from its own origin.
    let media_type = if is_loaded_as_code(request) { mime::APPLICATION_OCTET_STREAM } else { for_entry(entry) };
    let is_pdf = media_type.essence_str() == "application/pdf";
    // Browsers refuse to show a PDF in a sandbox. A PDF needs none, because PDF viewers run in another origin.
    let sandbox = if is_pdf { "" } else { "sandbox; default-src 'none'; media-src 'self'; " };
    let mode = if is_passive(media_type.as_ref()) && !is_attachment { "inline" } else { "attachment" };
    [
        (header::CONTENT_TYPE, media_type.to_string()),
        (header::CONTENT_DISPOSITION, disposition(mode, entry.path.name().unwrap_or_default())),
        (header::CONTENT_SECURITY_POLICY, format!("{sandbox}frame-ancestors 'self'")),
    ]
}

pub(super) fn disposition(mode: &str, name: &str) -> String {
    let fallback = name.replace(|one: char| !one.is_ascii_alphanumeric() && !" .-_()".contains(one), "_");
    format!("{mode}; filename=\"{fallback}\"; filename*=UTF-8''{}", utf8_percent_encode(name, ESCAPED))
}
