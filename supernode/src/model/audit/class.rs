//! The classes of audit records. Each has its own share of the size limit, so that a flood evicts only its own class.
//!
//! Invariant: nobody but an administrator can add to [`ADMINISTRATION`]. The class of a change of settings therefore
//! depends on who has acted.

use consensus::level_of_tables;
use proto::audit::v1::Record;
use proto::rights::Rights;
use raft_server::counter::Counter;
use rusqlite::Connection;

use crate::core::key_id::AccessKeyId;
use crate::model::access::{access_key, user};
use crate::model::audit::event::Topic;
use crate::model::levels;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Class {
    /// The highest bits of a row's position.
    pub(super) number: u64,
    pub(super) bytes: Counter,
}

/// Below [`levels::AUDIT_RULES`], this class also gets the records of [`USER_SETTINGS`], and some of [`DATA`].
const ADMINISTRATION: Class = Class { number: 0, bytes: Counter("audit_permission_bytes") };
/// Other users' changes of permissions and settings.
const USER_SETTINGS: Class = Class { number: 1, bytes: Counter("audit_user_setting_bytes") };
const READS: Class = Class { number: 2, bytes: Counter("audit_read_bytes") };
const DENIALS: Class = Class { number: 4, bytes: Counter("audit_denial_bytes") };
/// The busiest class comes last, because SQLite appends fastest at the end of a table.
const DATA: Class = Class { number: 6, bytes: Counter("audit_data_bytes") };
pub(super) const CLASSES: [Class; 5] = [ADMINISTRATION, USER_SETTINGS, READS, DENIALS, DATA];

impl Class {
    /// `record` must have the key's own id, and not one that a user has chosen.
    pub(super) fn of(tables: &Connection, topic: Topic, record: &Record) -> rusqlite::Result<Self> {
        Ok(match topic {
            _ if record.denied => DENIALS,
            Topic::Reads => READS,
            Topic::Data => DATA,
            _ if level_of_tables(tables)? < levels::AUDIT_RULES => ADMINISTRATION,
            Topic::OtherData => DATA,
            Topic::Administration => ADMINISTRATION,
            Topic::Settings if is_by_administrator(tables, record)? => ADMINISTRATION,
            Topic::Settings => USER_SETTINGS,
        })
    }

    /// The bytes by which the class exceeds its share of `bytes_max`. The share is a quarter, except that
    /// [`USER_SETTINGS`] take up to half of the quarter of [`DENIALS`].
    pub(super) fn excess(self, tables: &Connection, bytes_max: u64) -> rusqlite::Result<u64> {
        let share = match self {
            USER_SETTINGS => bytes_max / 8,
            DENIALS => bytes_max / 4 - USER_SETTINGS.bytes.get(tables)?.min(bytes_max / 8),
            _ => bytes_max / 4,
        };
        Ok(self.bytes.get(tables)?.saturating_sub(share))
    }
}

/// An administrator's key counts only if it manages all buckets. A narrower one may be in other hands.
fn is_by_administrator(tables: &Connection, record: &Record) -> rusqlite::Result<bool> {
    if !user::by_name(tables, &record.user)?.is_some_and(|user| user.admin) {
        return Ok(false);
    }
    let Some(id) = AccessKeyId::parse(&record.access_key_id) else { return Ok(true) };
    Ok(access_key::by_id(tables, id)?.is_some_and(|key| key.path == "/" && key.rights.contains(Rights::MANAGE)))
}

/// The actions without a command of their own that any caller can repeat. `Event::of_queued` must class them as reads.
const QUEUED_READS: [&str; 3] = ["login", "download", "share.open"];
/// The actions of operators without a command of their own. Their records may use the whole disk reserve.
const QUEUED_ORDERS: [&str; 7] =
    ["node.order", "cluster.repair", "kv.recover", "ca.download", "backup.read", "backup.create", "backup.confirm"];

/// Whether this build may queue `record`. An action in neither list would silently count as an order.
pub(crate) fn may_be_queued(record: &Record) -> bool {
    let action = record.action.as_str();
    record.denied || QUEUED_READS.contains(&action) || QUEUED_ORDERS.contains(&action)
}

/// Whether a record without a command of its own is that of an operator's request, such as a node order or a backup.
pub(crate) fn is_order(record: &Record) -> bool {
    !record.denied && !QUEUED_READS.contains(&record.action.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::audit::event::Event;

    #[test]
    fn only_denials_listed_reads_and_listed_orders_may_be_queued() {
        let record = |action: &str| Record { action: action.to_owned(), ..Record::default() };
        for read in QUEUED_READS.map(record) {
            assert!(may_be_queued(&read) && !is_order(&read), "{read:?}");
            assert!(matches!(Event::of_queued(read).topic, Topic::Reads));
        }
        for order in QUEUED_ORDERS.map(record) {
            assert!(may_be_queued(&order) && is_order(&order), "{order:?}");
            assert!(matches!(Event::of_queued(order).topic, Topic::Settings));
        }
        assert!(!may_be_queued(&record("list")));
        assert!(may_be_queued(&Record { denied: true, ..record("list") }));
    }
}
