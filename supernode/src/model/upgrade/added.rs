//! Queries on tables that a feature level has added. Below that level, these tables behave as if they were empty.

use consensus::{FeatureLevel, level_of_tables};
use raft_server::row::{self, FromRow};
use rusqlite::{Connection, Params};

/// The tables of a level. The methods are those of [`raft_server::row`].
#[derive(Clone, Copy)]
pub(in crate::model) struct AddedAt(pub(in crate::model) FeatureLevel);

impl AddedAt {
    pub(in crate::model) fn exist(self, tables: &Connection) -> rusqlite::Result<bool> {
        Ok(level_of_tables(tables)? >= self.0)
    }

    pub(in crate::model) fn first<R: FromRow>(
        self,
        tables: &Connection,
        query: &str,
        parameters: impl Params,
    ) -> rusqlite::Result<Option<R>> {
        if self.exist(tables)? { row::first(tables, query, parameters) } else { Ok(None) }
    }

    /// For a count, a sum or `EXISTS`, whose result is the default without the tables.
    pub(in crate::model) fn one<R: FromRow + Default>(
        self,
        tables: &Connection,
        query: &str,
        parameters: impl Params,
    ) -> rusqlite::Result<R> {
        if self.exist(tables)? { row::one(tables, query, parameters) } else { Ok(R::default()) }
    }

    pub(in crate::model) fn all<R: FromRow>(
        self,
        tables: &Connection,
        query: &str,
        parameters: impl Params,
    ) -> rusqlite::Result<Vec<R>> {
        if self.exist(tables)? { row::all(tables, query, parameters) } else { Ok(Vec::new()) }
    }

    /// Does nothing without the tables, so use it to insert only rows that may be absent.
    pub(in crate::model) fn execute(
        self,
        tables: &Connection,
        statement: &str,
        parameters: impl Params,
    ) -> rusqlite::Result<()> {
        if self.exist(tables)? { row::execute(tables, statement, parameters) } else { Ok(()) }
    }
}
