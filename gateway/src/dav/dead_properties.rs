//! Stores the properties that clients set in the metadata of an entry, without a new version.
//!
//! Each property is one metadata entry. The key is a digest of its name, which may exceed the length of a key, and the
//! value is its XML element.

use std::collections::BTreeMap;

use client::names::Entry;
use common::path::RemotePath;
use dav_server::fs::DavProp;
use proto::metadata::WEBDAV_PREFIX;
use proto::mounts::ROOT_NUMBER;
use proto::mounts::v1::change::Action;
use proto::mounts::v1::{Change, ChangeFilesRequest, LookupRequest, Pair, Place, SetAttributes};
use time::PrimitiveDateTime;
use xmltree::Element;

use super::xml;
use crate::auth::Caller;
use crate::problem::Problem;
use crate::transfer::dates::HTTP;

/// The namespace of the properties of Windows.
pub(super) const WINDOWS: &str = "urn:schemas-microsoft-com:";

/// New values by metadata key. `None` removes the key.
pub(super) type Edit = BTreeMap<String, Option<String>>;

pub(super) fn key(property: &DavProp) -> String {
    let name = format!("{} {}", property.name, property.namespace.as_deref().unwrap_or_default());
    format!("{WEBDAV_PREFIX}{:.16}", blake3::hash(name.as_bytes()).to_hex().as_str())
}

/// The metadata entries of `entry` that hold properties.
pub(super) fn stored(entry: &Entry) -> BTreeMap<String, String> {
    let properties = entry.metadata.iter().filter(|(key, _)| key.starts_with(WEBDAV_PREFIX));
    properties.map(|(key, value)| (key.clone(), value.clone())).collect()
}

pub(super) fn name_of(Element { name, prefix, namespace, .. }: &Element) -> DavProp {
    DavProp { name: name.clone(), prefix: prefix.clone(), namespace: namespace.clone(), xml: None }
}

pub(super) fn parse(value: &str) -> Option<DavProp> {
    Some(DavProp { xml: Some(value.into()), ..name_of(&xml::parse(value.as_bytes()).ok()?) })
}

/// The modification time that Windows sets in the body of a PROPPATCH, in nanoseconds since 1970.
pub(super) fn windows_time(update: &Element) -> Option<i64> {
    let sets = xml::children(update).filter(|instruction| instruction.name == "set");
    let name = ("Win32LastModifiedTime", WINDOWS);
    let text = sets.flat_map(xml::children).find_map(|properties| properties.get_child(name))?.get_text()?;
    PrimitiveDateTime::parse(text.trim(), HTTP).ok()?.assume_utc().unix_timestamp_nanos().try_into().ok()
}

/// Returns the place of `path` and its inode number.
pub(super) async fn locate(caller: &Caller, path: &RemotePath) -> Result<(Place, u64), Problem> {
    let (mut place, mut number) = (Place::default(), ROOT_NUMBER);
    for name in path.components() {
        place = Place { directory: number, name: name.to_owned() };
        let found = caller.mounts().lookup(LookupRequest { place: Some(place.clone()), ..Default::default() }).await?;
        let inode = found.node.and_then(|node| node.inode);
        number = inode.ok_or_else(|| Problem::not_found(format!("there is nothing at {path}")))?.number;
    }
    Ok((place, number))
}

pub(super) async fn store(caller: &Caller, entry: &Entry, edit: Edit) -> Result<(), Problem> {
    let mut attributes = SetAttributes::default();
    for (key, value) in edit {
        match value {
            Some(value) => attributes.set.push(Pair { key, value }),
            None => attributes.remove.push(key),
        }
    }
    set_attributes(caller, entry, attributes).await
}

/// Sends `attributes`, which need not name `entry`.
pub(super) async fn set_attributes(caller: &Caller, entry: &Entry, attributes: SetAttributes) -> Result<(), Problem> {
    let (place, number) = locate(caller, &entry.path).await?;
    let place = if entry.is_file() { place } else { Place { directory: number, name: String::new() } };
    let attributes = SetAttributes { place: Some(place), number, ..attributes };
    let time_nanos = proto::mounts::nanos(caller.exchange.gateway.seams.clock.wall().as_millis());
    let changes = vec![Change { time_nanos, action: Some(Action::SetAttributes(attributes)), lock_epoch: 0 }];
    let request = ChangeFilesRequest { changes, ..ChangeFilesRequest::default() };
    let outcomes = caller.mounts().change(caller.upload_key().await?, request).await?;
    Ok(outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))?)
}
