//! Lets the supernodes merge the metadata of an upload with the changes of other clients (P15).

use std::collections::BTreeMap;

use proto::mounts::v1::{Pair, SeenMetadata};
use proto::objects::v1::{ByPath, Write};

/// Records in the `metadata` of an upload that it was derived from the file's metadata `seen`. The upload then changes
/// only the entries that differ from `seen`, and so undoes no change of another client. It also keeps the file's S3
/// headers and tags.
pub fn base_metadata_on(metadata: &mut BTreeMap<String, String>, seen: BTreeMap<String, String>) {
    let entries = seen.into_iter().map(|(key, value)| Pair { key, value }).collect();
    let by_path = ByPath { update: true, seen: Some(SeenMetadata { entries }), ..ByPath::default() };
    metadata.extend([Write { by_path: Some(by_path), ..Write::default() }.to_metadata()]);
}
