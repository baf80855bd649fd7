//! The fields of a line, and their encoding as JSON.

use std::net::IpAddr;
use std::time::Duration;

use common::telemetry::is_deceptive;
use serde::Serialize;

const PATH_BYTES_MAX: usize = 4096;

/// `docs/operate/monitoring.md` describes the fields.
#[derive(Serialize)]
pub(super) struct Line<'a> {
    pub(super) time: String,
    pub(super) request_id: &'a str,
    pub(super) address: IpAddr,
    pub(super) interface: &'static str,
    pub(super) user: Option<&'a str>,
    pub(super) access_key_id: Option<&'a str>,
    pub(super) method: &'static str,
    pub(super) operation: &'a str,
    pub(super) path: Option<String>,
    pub(super) status: Option<u16>,
    pub(super) error: Option<&'a str>,
    pub(super) complete: bool,
    pub(super) received_bytes: u64,
    pub(super) sent_bytes: u64,
    pub(super) first_byte_millis: Option<f64>,
    pub(super) duration_millis: f64,
}

pub(super) fn to_millis(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1000.0
}

/// The part of `path` that is logged. A request that failed without a known user may be a damaged URL: a presigned one
/// whose query has become part of the key, or a link that was sent to the port of S3.
pub(super) fn shorten(path: &str, may_be_damaged: bool) -> String {
    let end = match may_be_damaged {
        true if path.starts_with("/s/") => "/s/".len(),
        true => path.find(['?', '&', '%', '=']).unwrap_or(path.len()),
        false => path.len(),
    };
    let kept = path.get(..path.floor_char_boundary(end.min(PATH_BYTES_MAX))).unwrap_or_default();
    if kept.len() < path.len() { format!("{kept}...") } else { kept.to_owned() }
}

/// Also escapes the characters that JSON allows in a string, but that a terminal would interpret.
pub(super) fn encode(value: &impl Serialize) -> String {
    let json = serde_json::to_string(value).unwrap_or_default();
    let mut text = String::with_capacity(json.len());
    for character in json.chars() {
        if is_deceptive(character) {
            text += &format!("\\u{:04x}", u32::from(character));
        } else {
            text.push(character);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_users_is_escaped_and_survives() {
        let name = "a\"}\n{\"user\":\"eve\"\r\u{1b}[2J\u{7f}\u{85}\u{9b}\u{2028}\u{202e}\\";
        let line = encode(&name);
        assert!(line.bytes().all(|byte| byte.is_ascii_graphic()), "{line}");
        assert_eq!(serde_json::from_str::<String>(&line).unwrap(), name);
    }

    #[test]
    fn damaged_url_loses_its_secret() {
        for (path, expected) in [
            ("/b/k?X-Amz-Signature=secret", "/b/k..."),
            ("/b/k&Signature=secret", "/b/k..."),
            ("/b/k%3FSignature%3Dsecret", "/b/k..."),
            ("/s/secret", "/s/..."),
            ("/b/k", "/b/k"),
        ] {
            assert_eq!(shorten(path, true), expected);
            assert_eq!(shorten(path, false), path);
        }
    }

    #[test]
    fn long_path_is_cut_between_characters() {
        assert_eq!(shorten(&format!("/{}", "ü".repeat(3000)), false), format!("/{}...", "ü".repeat(2047)));
    }
}
