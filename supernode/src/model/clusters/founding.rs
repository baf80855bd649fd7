//! The clusters that an invitation has named, and that have not registered yet.

use rusqlite::Connection;

use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

const TABLES: AddedAt = AddedAt(levels::SITES);

raft_server::row! {
    pub(crate) struct Founding in foundings {
        pub(crate) name: String,
        pub(crate) site: String,
        /// The name of the only machine that may found the cluster. Empty until a machine with nodes has joined.
        pub(crate) founder: String,
    }
}

pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<Founding>> {
    TABLES.all(tables, "SELECT * FROM foundings ORDER BY name", [])
}

pub(crate) fn by_name(tables: &Connection, name: &str) -> rusqlite::Result<Option<Founding>> {
    TABLES.first(tables, "SELECT * FROM foundings WHERE name = ?1", [name])
}

pub(crate) fn save(tables: &Connection, founding: &Founding) -> rusqlite::Result<()> {
    let statement = "INSERT OR REPLACE INTO foundings (name, site, founder) VALUES (?1, ?2, ?3)";
    TABLES.execute(tables, statement, [&founding.name, &founding.site, &founding.founder])
}

pub(crate) fn delete(tables: &Connection, name: &str) -> rusqlite::Result<()> {
    TABLES.execute(tables, "DELETE FROM foundings WHERE name = ?1", [name])
}
