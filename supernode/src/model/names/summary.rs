//! The few properties of a file by which scans filter and sum.
//!
//! A summary costs a fraction of an entry, because it joins no names of users or clusters, and reads two values of the
//! metadata in place.

use common::ids::{DirectoryId, UserId, VersionId};
use prost::Message;
use proto::metadata::{IMPLIED_ID_PREFIX, UID, mtime_millis, unix_user};
use raft_server::row::{next, sql};
use rusqlite::{Connection, OptionalExtension, Row};

use crate::core::bound::Bound;
use crate::model::names::walk::{Start, WalkedFile};
use crate::model::snapshots::snapshot::View;

const SUMMARY_COLUMNS: &str = "v.version_id, v.user_id, v.size_bytes, v.modified_wall_millis, v.metadata";

/// The first byte of an encoded field that has a length, for the field numbers 1 and 2.
const FIRST_FIELD: u8 = 0x0a;
const SECOND_FIELD: u8 = 0x12;

#[derive(Clone, Debug)]
pub(crate) struct FileSummary {
    name: String,
    pub(crate) version: VersionId,
    /// The user in the version's row, who may have an heir.
    pub(crate) writer: UserId,
    pub(crate) size_bytes: u64,
    pub(crate) stored_wall_millis: u64,
    pub(crate) mtime_millis: i64,
    pub(crate) unix_uid: Option<u32>,
    pub(crate) is_uid_implied: bool,
}

impl FileSummary {
    /// Reads [`SUMMARY_COLUMNS`]. `saved` replaces the encoded metadata.
    fn read(name: String, row: &Row<'_>, saved: Option<&[u8]>) -> rusqlite::Result<Self> {
        let mut at = 0;
        let version = next(row, &mut at)?;
        let writer = next(row, &mut at)?;
        let size_bytes = next(row, &mut at)?;
        let stored_wall_millis = next(row, &mut at)?;
        let stored = row.get_ref(at)?.as_blob()?;
        let metadata = saved.unwrap_or(stored);
        let uid = find_value(metadata, UID);
        Ok(Self {
            name,
            version,
            writer,
            size_bytes,
            stored_wall_millis,
            mtime_millis: mtime_millis(|key| find_value(metadata, key), stored_wall_millis),
            unix_uid: uid.and_then(unix_user),
            is_uid_implied: uid.is_some_and(|uid| uid.starts_with(IMPLIED_ID_PREFIX)),
        })
    }
}

impl WalkedFile for FileSummary {
    fn name(&self) -> &str {
        &self.name
    }

    fn of_version(
        connection: &Connection,
        view: View,
        name: String,
        version: VersionId,
    ) -> rusqlite::Result<Option<Self>> {
        let saved = view.saved_metadata(connection, version)?.map(|metadata| metadata.encode_to_vec());
        connection
            .prepare_cached(&format!("SELECT {SUMMARY_COLUMNS} FROM versions v WHERE v.version_id = ?1"))?
            .query_row([sql(version)], |row| Self::read(name, row, saved.as_deref()))
            .optional()
    }

    fn in_directory(
        connection: &Connection,
        start: &Start,
        directory: DirectoryId,
        bound: &Bound,
        limit: u64,
    ) -> rusqlite::Result<Vec<Self>> {
        let operator = bound.operator();
        let mut statement = connection.prepare_cached(&format!(
            "SELECT {SUMMARY_COLUMNS}, f.name FROM files f CROSS JOIN versions v ON v.version_id = f.version_id
             WHERE f.directory_id = ?1 AND f.name {operator} ?2 ORDER BY f.name LIMIT ?3"
        ))?;
        let name_column = statement.column_count() - 1;
        // One of the rows may be a marker. Markers are empty, so most directories need no query for theirs.
        let parameters = (sql(directory), bound.text(), sql(limit + 1));
        let rows = statement.query_map(parameters, |row| Self::read(row.get(name_column)?, row, None))?;
        let mut files = rows.collect::<rusqlite::Result<Vec<Self>>>()?;
        if files.iter().any(|file| file.size_bytes == 0) {
            let hidden = start.hidden_name(connection, directory)?;
            files.retain(|file| file.name != hidden);
        }
        files.truncate(limit as usize);
        Ok(files)
    }
}

/// The value of `key` in an encoded `MetadataList`. Fields are encoded in the order of their numbers, so the entries
/// come first.
fn find_value<'a>(mut list: &'a [u8], key: &str) -> Option<&'a str> {
    loop {
        let mut entry = take_field(&mut list, FIRST_FIELD)?;
        if take_field(&mut entry, FIRST_FIELD) == Some(key.as_bytes()) {
            return std::str::from_utf8(take_field(&mut entry, SECOND_FIELD).unwrap_or_default()).ok();
        }
    }
}

/// Removes the first field of `message` and returns its content, if that field begins with `tag`.
fn take_field<'a>(message: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let (first, mut rest) = message.split_first()?;
    if *first != tag {
        return None;
    }
    let length = prost::decode_length_delimiter(&mut rest).ok()?;
    let (content, after) = rest.split_at_checked(length)?;
    *message = after;
    Some(content)
}

#[cfg(test)]
mod tests {
    use proto::mounts::v1::Inode;
    use proto::names_log::v1::{Metadata, MetadataList};

    use super::*;

    #[test]
    fn values_are_found_in_encoded_metadata() {
        let long = "x".repeat(5000);
        let pairs = [("a", long.as_str()), ("empty", ""), ("z", "\u{e4}")];
        let entries = pairs.map(|(key, value)| Metadata { key: key.to_owned(), value: value.to_owned() }).to_vec();
        let inode = Some(Inode { number: 7, ..Inode::default() });
        let encoded = MetadataList { entries, inode, explicit: true, ..MetadataList::default() }.encode_to_vec();
        for (key, value) in pairs {
            assert_eq!(find_value(&encoded, key), Some(value));
        }
        assert_eq!(find_value(&encoded, "x"), None);
        assert_eq!(find_value(&[], "a"), None);
    }
}
