//! Rows of paused share links. `write/saves.rs` decides when a link pauses and resumes.
//!
//! Invariant (P9): the access key of a paused link has expired and has no rights. Tokens and listings therefore need
//! not know about pauses, and a link that never resumes is purged like any expired link. It can still be revoked.

use common::ids::{Digest, UserId};
use common::time::ClusterTime;
use proto::rights::Rights;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::core::key_id::AccessKeyId;
use crate::model::access::share::Share;
use crate::model::access::share_target;
use crate::model::schema;

const PAST: ClusterTime = ClusterTime::from_millis(0);

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Pause in share_pauses {
        pub(crate) id: AccessKeyId = key_id,
        /// The user who took the file away. Nobody else can complete the save.
        pub(crate) user: UserId = user_id,
        pub(crate) deadline: ClusterTime = deadline_millis,
        /// The link's own expiry.
        pub(crate) expires: Option<ClusterTime> = expires_millis,
        /// Whether the old file has the name of a backup.
        pub(crate) is_backup: bool,
        /// The content that was ready under a temporary name when the old file was deleted.
        pub(crate) draft: Option<Digest>,
        /// Whether a new file is at the path, so that deleting the old one completes the save.
        pub(crate) is_replaced: bool,
    }
}

impl Pause {
    /// Whether the names suggest a save. Otherwise the audit log reports at once that the link has ended.
    pub(crate) const fn expects_save(&self) -> bool {
        self.is_backup || self.draft.is_some()
    }

    /// Pauses the link, or updates its pause. Needs feature level `SAFEGUARDS`.
    pub(crate) fn store(&self, tables: &Connection) -> rusqlite::Result<()> {
        if !schema::has_table(tables, "share_pauses")? {
            schema::create_share_pauses(tables)?;
        }
        self.reset(tables, Rights::NONE, Some(PAST))?;
        self.insert(tables)
    }

    pub(crate) fn resume(&self, tables: &Connection) -> rusqlite::Result<()> {
        self.reset(tables, Rights::READ, self.expires)
    }

    /// Makes the review delete the link.
    pub(crate) fn abandon(self, tables: &Connection) -> rusqlite::Result<()> {
        Self { deadline: PAST, ..self }.store(tables)
    }

    /// Deletes the row, sets the terms of the access key, and marks the link for the review.
    fn reset(&self, tables: &Connection, rights: Rights, expires: Option<ClusterTime>) -> rusqlite::Result<()> {
        row::execute(tables, "DELETE FROM share_pauses WHERE key_id = ?1", [sql(self.id)])?;
        let statement = "UPDATE access_keys SET rights = ?2, expires_millis = ?3 WHERE key_id = ?1";
        row::execute(tables, statement, (sql(self.id), sql(rights), sql(expires)))?;
        share_target::set_marked(tables, self.id, true)
    }
}

pub(crate) fn of_share(tables: &Connection, share: &Share) -> rusqlite::Result<Option<Pause>> {
    if !share.is_paused() {
        return Ok(None);
    }
    row::one(tables, "SELECT * FROM share_pauses WHERE key_id = ?1", [sql(share.key.id)]).map(Some)
}
