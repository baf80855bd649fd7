//! Decides what a file keeps when an update replaces its content (P13).

use proto::metadata::{CONTENT_TYPE, OF_CONTENT};
use proto::names_log::v1 as log;
use proto::objects::v1::{Attributes, Digests};

/// Removes the entries that describe the old content, and that the writer has only copied from `old`.
pub(crate) fn drop_stale_entries(entries: &mut Vec<log::Metadata>, old: &log::MetadataList) {
    entries.retain(|entry| !(OF_CONTENT.contains(&entry.key.as_str()) && old.entries.contains(entry)));
}

/// Adds the content type, the headers and the tags of `old` to a new version. A content type in `entries` replaces the
/// old one.
pub(crate) fn inherit(entries: &mut Vec<log::Metadata>, attributes: &mut Attributes, old: &log::MetadataList) {
    let content_type = |all: &[log::Metadata]| all.iter().find(|entry| entry.key == CONTENT_TYPE).cloned();
    let (new_type, old_type) = (content_type(entries), content_type(&old.entries));
    let Attributes { mut headers, tags, digests, .. } = old.attributes.clone().unwrap_or_default();
    if new_type.is_none() {
        entries.extend(old_type);
        entries.sort_by(|left, right| left.key.cmp(&right.key));
    } else if new_type != old_type {
        headers.retain(|header| header.name != CONTENT_TYPE);
    }
    (attributes.headers, attributes.tags) = (headers, tags);
    // Empty digests still mark the file as an S3 object.
    attributes.digests = attributes.digests.take().or(digests.map(|_| Digests::default()));
}
