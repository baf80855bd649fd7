//! Carries metadata keys, such as the names of extended attributes, through S3 headers (P13).
//!
//! A header name has no case and few characters. The entry [`EXACT_KEYS`] therefore lists the keys that differ from
//! their headers, so that a client which sends the metadata back restores them.

use std::collections::{BTreeMap, HashMap};

use axum::http::HeaderName;
use percent_encoding::percent_decode_str;
use proto::metadata::{CONTENT_TYPE, EXECUTABLE, MODE, OF_ACLS, OF_CONTENT, POSIX_PREFIX, PREFIX, WEBDAV_PREFIX};

use crate::s3::address::encode;

/// Never stored. Its value joins percent-encoded items with `&`: `KEY` for an entry whose header is in lower case, and
/// `KEY=VALUE` for an entry without a header.
const EXACT_KEYS: &str = "posix.keys";
/// Begins the keys of the extended attributes that are not plain text.
const XATTR_PREFIX: &str = "posix.xattr";

type Entries = BTreeMap<String, String>;
type Stored = HashMap<String, String>;

/// The entries under the names of their headers.
pub(super) fn for_headers(stored: &Stored) -> Entries {
    let mut shown = Entries::new();
    let mut items = Vec::new();
    for (key, value) in BTreeMap::from_iter(stored) {
        if key.starts_with(PREFIX) || key.starts_with(WEBDAV_PREFIX) || key == EXACT_KEYS {
            continue;
        }
        match header_of(key, stored).filter(|name| !shown.contains_key(name)) {
            Some(name) => {
                items.extend((name != *key).then(|| encode(key)));
                shown.insert(name, value.clone());
            }
            None => items.push(format!("{}={}", encode(key), encode(value))),
        }
    }
    shown.extend((!items.is_empty()).then(|| (EXACT_KEYS.to_owned(), items.join("&"))));
    shown
}

/// Reverses [`for_headers`].
pub(super) fn restore(sent: &mut Entries) {
    let Some(items) = sent.remove(EXACT_KEYS) else { return };
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    for item in items.split('&') {
        if let Some((key, value)) = item.split_once('=') {
            sent.entry(decode(key)).or_insert_with(|| decode(value));
        } else {
            respell(sent, &decode(item));
        }
    }
}

/// Completes the metadata of a copy that replaces the metadata of its `source`. Access always stays. A copy onto
/// itself also keeps every entry that is not ordinary S3 metadata.
pub(super) fn keep_from_source(sent: &mut Entries, source: &Stored, is_itself: bool) {
    // As in an upload, a new mode ends the old ACLs.
    let sets_mode = sent.get(MODE).is_some_and(|mode| source.get(MODE) != Some(mode));
    for (key, value) in BTreeMap::from_iter(source) {
        let header = header_of(key, source);
        if header.is_some() && !sent.contains_key(key) {
            respell(sent, key);
        }
        let is_kept = match key.as_str() {
            key if OF_ACLS.contains(&key) => !sets_mode,
            key if key.starts_with(XATTR_PREFIX) => is_itself,
            key if key.starts_with(POSIX_PREFIX) || key.starts_with(WEBDAV_PREFIX) || key == EXECUTABLE => true,
            key => is_itself && header.as_deref() != Some(key),
        };
        if is_kept {
            sent.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
}

/// `None` if no header can name `key`, or if its lower case means something else.
fn header_of(key: &str, stored: &Stored) -> Option<String> {
    let name = HeaderName::try_from(key).ok()?.as_str().to_owned();
    let is_taken = || {
        [PREFIX, POSIX_PREFIX, WEBDAV_PREFIX].iter().any(|prefix| name.starts_with(prefix))
            || OF_CONTENT.contains(&name.as_str())
            || name == CONTENT_TYPE
            || stored.contains_key(&name)
    };
    (name == key || !is_taken()).then_some(name)
}

fn respell(sent: &mut Entries, key: &str) {
    if let Some(value) = sent.remove(&key.to_ascii_lowercase()) {
        sent.insert(key.to_owned(), value);
    }
}
