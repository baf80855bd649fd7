//! Makes a new data-plane key the current one, and deletes all but the newest `kept_max` keys.

use common::ids::KeyId;
use proto::cluster_log::v1 as log;
use raft_server::row::{self, TableRow};

use super::ApplyContext;
use crate::cluster::store::counter;
use crate::cluster::store::key::KeyRow;

pub(super) fn apply(at: ApplyContext<'_>, command: &log::RotateKeys) -> rusqlite::Result<()> {
    let Ok(secret) = command.secret.as_ref().try_into() else {
        return Ok(());
    };
    let id = KeyId::new(counter::KEY.next(at.tables)?);
    KeyRow { id, secret, made: at.now }.insert(at.tables)?;
    let older = "DELETE FROM keys WHERE key_id <= (SELECT key_id FROM keys ORDER BY key_id DESC LIMIT 1 OFFSET ?1)";
    row::execute(at.tables, older, [command.kept_max.max(1)])
}
