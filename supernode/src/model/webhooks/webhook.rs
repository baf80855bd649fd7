//! The rows of the webhooks. Before the first one is added, the tables do not exist, and the queries find nothing.

use common::error::Kind;
use proto::error::ErrorCode;
use proto::webhooks::v1::Target;
use raft_server::recovery::TIMELINE;
use raft_server::row::{self, Encoded, TableRow};
use rusqlite::Connection;

use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::schema;

raft_server::row! {
    #[derive(Clone, PartialEq)]
    pub(crate) struct Webhook in webhooks {
        pub(crate) name: String,
        pub(crate) timeline: u64,
        /// Contains the secrets.
        pub(crate) target: Encoded<Target>,
    }
}

impl Webhook {
    /// A rebuilt group may be a trial copy, whose events must not reach the receivers of the original.
    pub(crate) fn is_paused(&self, tables: &Connection) -> rusqlite::Result<bool> {
        Ok(TIMELINE.get(tables)? > self.timeline)
    }

    pub(crate) fn save(&self, tables: &Connection) -> rusqlite::Result<()> {
        self.delete(tables)?;
        self.insert(tables)
    }

    pub(crate) fn delete(&self, tables: &Connection) -> rusqlite::Result<()> {
        row::execute(tables, "DELETE FROM webhooks WHERE name = ?1", [&self.name])
    }
}

pub(crate) fn tables_exist(tables: &Connection) -> rusqlite::Result<bool> {
    schema::has_table(tables, "webhooks")
}

pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<Webhook>> {
    if tables_exist(tables)? { row::all(tables, "SELECT * FROM webhooks ORDER BY name", []) } else { Ok(Vec::new()) }
}

/// Ignores letter case.
pub(crate) fn by_name(tables: &Connection, name: &str) -> rusqlite::Result<Option<Webhook>> {
    if tables_exist(tables)? { row::first(tables, "SELECT * FROM webhooks WHERE name = ?1", [name]) } else { Ok(None) }
}

pub(crate) fn require_by_name(tables: &Connection, name: &str) -> Result<Webhook, ApplyError> {
    let missing = || Refusal::new(Kind::NotFound, ErrorCode::WebhookNotFound, format!("there is no webhook '{name}'"));
    Ok(by_name(tables, name)?.ok_or_else(missing)?)
}
