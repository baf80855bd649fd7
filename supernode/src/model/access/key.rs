//! The keys that sign tickets: the current and the previous one, as secret seeds.

use common::ids::KeyId;
use common::time::ClusterTime;
use raft_server::row::{self, Column, TableRow};
use rusqlite::types::ToSqlOutput;
use rusqlite::{Connection, Row};
use zeroize::Zeroizing;

/// Number of keys kept. The previous key is kept so that its tickets stay valid until they expire.
const KEYS_KEPT: u32 = 2;

pub(crate) const SEED_BYTES: usize = 32;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Seed in signing_keys {
        pub(crate) id: KeyId = key_id,
        pub(crate) secret: Secret = seed,
        /// Creation time, in cluster time.
        pub(crate) made: ClusterTime = made_millis,
    }
}

/// The bytes of a seed: erased from memory when dropped, and never printed.
#[derive(Clone)]
pub(crate) struct Secret(pub(crate) Zeroizing<[u8; SEED_BYTES]>);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

impl Column for Secret {
    fn read(row: &Row<'_>, at: usize) -> rusqlite::Result<Self> {
        row.get(at).map(Zeroizing::new).map(Self)
    }

    fn parameter(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(ToSqlOutput::from(self.0.as_slice()))
    }
}

/// The keys, the current one first.
pub(crate) fn all(connection: &Connection) -> rusqlite::Result<Vec<Seed>> {
    row::all(connection, "SELECT * FROM signing_keys ORDER BY key_id DESC", [])
}

/// Makes `seed` the current key, keeps the previous key, and deletes all older keys.
pub(crate) fn rotate(connection: &Connection, seed: &Seed) -> rusqlite::Result<()> {
    seed.insert(connection)?;
    row::execute(
        connection,
        "DELETE FROM signing_keys WHERE key_id NOT IN
         (SELECT key_id FROM signing_keys ORDER BY key_id DESC LIMIT ?1)",
        [KEYS_KEPT],
    )
}
