//! Rows of upload sessions.
//!
//! Invariant: a session makes only the state transitions that `common::lifecycle::Session` allows. The command that
//! ends a session also frees any remaining quota reservation, and lowers the user's count of open sessions ([`end`]).

use common::ids::{ClusterGeneration, ClusterId, IdempotencyKey, UploadId, UserId, VersionId};
use common::lifecycle::{Session as State, SessionEvent};
use common::time::ClusterTime;
use consensus::level_of_tables;
use proto::names_log::v1 as log;
use proto::objects::v1::Write;
use proto::ticket::Principal;
use raft_server::row::{self, Encoded, TableRow, amount, sql, unreadable};
use rusqlite::Connection;

use crate::core::next_step::ClusterPolicy;
use crate::core::publication::Condition;
use crate::core::refusal::Refusal;
use crate::model::access::user::{self, Opener, UsageDelta};
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::held;
use crate::model::upgrade::old_levels;

/// Longest stored message of a refusal, in bytes.
const REFUSED_MESSAGE_BYTES_MAX: usize = 512;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct UploadSession in uploads {
        /// Also the id of the version that the upload creates.
        pub(crate) id: UploadId = upload_id,
        /// Open, published, refused or aborted.
        pub(crate) state: State,
        pub(crate) user: UserId = user_id,
        /// The last login that opened or resumed the session.
        pub(crate) login: u64 = login_id,
        pub(crate) key: IdempotencyKey = idempotency_key,
        /// The idempotency key's creation time as reported by the client, in cluster time.
        pub(crate) key_born: ClusterTime = key_born_millis,
        /// Digest of the request that the client sent with this idempotency key.
        pub(crate) command_digest: Vec<u8>,
        /// The cluster that receives the data; [`ClusterNumber::NONE`] for an inline file.
        pub(crate) cluster: ClusterNumber,
        /// The generation of the cluster when the session was opened.
        pub(crate) generation: ClusterGeneration,
        /// Path at which the version will be published. For a mount, it is final only once the version is published.
        pub(crate) path: String,
        /// Owner of the bucket: the reservation counts against their quota.
        pub(crate) charged_to: UserId,
        pub(crate) reserved_bytes: u64,
        /// This field and the next two form the [`Condition`] that is checked at publication.
        pub(crate) if_absent: bool,
        pub(crate) if_version: Option<VersionId>,
        pub(crate) if_present: bool,
        /// Copied to the version at publication.
        pub(crate) metadata: Encoded<log::MetadataList>,
        pub(crate) opened: ClusterTime = opened_millis,
        /// When a client last asked for the session while it was open.
        pub(crate) touched: ClusterTime = touched_millis,
        /// When the session ended, in cluster time. Meaningless while the session is open.
        pub(crate) ended: ClusterTime = ended_millis,
        /// Whether the cluster's log has recorded the outcome.
        pub(crate) recorded: bool,
        /// Why it was refused.
        pub(crate) refused_code: String,
        pub(crate) refused_message: String,
    }
}

/// The values to put in an upload's ticket. The `Default` value means that no ticket is issued.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct UploadTerms {
    /// The size limit in bytes; `None` for no limit.
    pub(crate) size_max: Option<u64>,
    /// Like `size_max`, for the quotas of the directories above the file.
    pub(crate) directory_size_max: Option<u64>,
    /// The replication factor of its chunks.
    pub(crate) copies: u32,
    /// The owner of the bucket.
    pub(crate) charged_to: Option<UserId>,
    /// Whether the upload depends on a grant or an access key.
    pub(crate) delegated: bool,
    pub(crate) policy: ClusterPolicy,
}

impl UploadSession {
    /// Whether this upload moves or copies an existing file to a cluster instead of creating a version.
    pub(crate) fn is_move(&self) -> bool {
        self.user == Principal::NOBODY.user
    }

    /// The bytes that the session has reserved in the quota of `owner`. The bucket may have been transferred to another
    /// owner since the session was opened.
    pub(crate) fn bytes_reserved_for(&self, owner: UserId) -> u64 {
        if self.charged_to == owner { self.reserved_bytes } else { 0 }
    }

    pub(crate) const fn opener(&self) -> Opener {
        Opener { user: self.user, login: self.login }
    }

    pub(crate) const fn condition(&self) -> Condition {
        Condition { if_absent: self.if_absent, if_version: self.if_version, if_present: self.if_present }
    }

    /// Converts the session to a command's reply, adding the upload's size limit, replication factor and cluster id, if
    /// any.
    pub(crate) fn reply(&self, cluster: Option<ClusterId>, terms: UploadTerms, made: bool) -> log::UploadState {
        log::UploadState {
            upload_id: self.id.get(),
            state: u32::from(self.state.code()),
            user_id: self.user.get(),
            cluster_id: cluster.map(|id| id.bytes().to_vec().into()).unwrap_or_default(),
            generation: self.generation.get(),
            path: self.path.clone(),
            size_max: terms.size_max,
            directory_size_max: terms.directory_size_max,
            copies: terms.copies,
            charged_to: terms.charged_to.map(UserId::get),
            delegated: terms.delegated,
            clusters: terms.policy.clusters,
            sync: terms.policy.sync,
            refused_code: self.refused_code.clone(),
            refused_message: self.refused_message.clone(),
            made,
        }
    }

    /// 1 if the session ended without a version, otherwise 0.
    const fn failure_count(&self) -> i64 {
        match self.state {
            State::Refused | State::Aborted => 1,
            State::Open | State::Published => 0,
        }
    }
}

pub(crate) fn by_id(connection: &Connection, id: UploadId) -> rusqlite::Result<Option<UploadSession>> {
    row::first(connection, "SELECT * FROM uploads WHERE upload_id = ?1", [sql(id)])
}

/// The session that `user` opened with `key`.
pub(crate) fn by_key(
    connection: &Connection,
    user: UserId,
    key: IdempotencyKey,
) -> rusqlite::Result<Option<UploadSession>> {
    let query = "SELECT * FROM uploads WHERE user_id = ?1 AND idempotency_key = ?2";
    row::first(connection, query, (sql(user), sql(key)))
}

/// Inserts the row of an open session, reserves its bytes, and counts it among the user's open sessions.
pub(crate) fn insert(connection: &Connection, session: &UploadSession) -> rusqlite::Result<()> {
    session.insert(connection)?;
    let reserved = amount(session.reserved_bytes)?;
    user::adjust_usage(connection, session.charged_to, UsageDelta { reserved, ..UsageDelta::default() })?;
    user::adjust_usage(connection, session.user, UsageDelta { uploads_open: 1, ..UsageDelta::default() })
}

/// Inserts the row of an ended session that had no row while it was open. The session has no reservation and was not
/// counted as open.
pub(crate) fn insert_ended(
    connection: &Connection,
    session: &UploadSession,
    end: &End,
    now: ClusterTime,
) -> rusqlite::Result<()> {
    let ended = end.apply_to(connection, session, now)?;
    ended.insert(connection)?;
    user::adjust_usage(
        connection,
        session.user,
        UsageDelta { uploads_failed: ended.failure_count(), ..UsageDelta::default() },
    )
}

/// The bytes that the open sessions of other users have reserved in the buckets of `owner`.
pub(crate) fn reserved_by_others(connection: &Connection, owner: UserId) -> rusqlite::Result<u64> {
    let query = "SELECT coalesce(sum(reserved_bytes), 0) FROM uploads
                 WHERE state = 1 AND reserved_bytes > 0 AND touched_millis >= 0 AND charged_to = ?1 AND user_id != ?1";
    row::one(connection, query, [sql(owner)])
}

/// Charges the bytes of [`reserved_by_others`] to `heir`. The sessions of `removed` itself can never be published.
pub(crate) fn move_reservations(connection: &Connection, removed: UserId, heir: UserId) -> rusqlite::Result<()> {
    let reserved = amount(reserved_by_others(connection, removed)?)?;
    user::adjust_usage(connection, heir, UsageDelta { reserved, ..UsageDelta::default() })?;
    let statement = "UPDATE uploads SET charged_to = ?2
        WHERE state = 1 AND reserved_bytes > 0 AND touched_millis >= 0 AND charged_to = ?1 AND user_id != ?1";
    row::execute(connection, statement, [sql(removed), sql(heir)])
}

/// Records that a client still needs the session, and stores the client's login id.
pub(crate) fn touch(connection: &Connection, id: UploadId, login: u64, now: ClusterTime) -> rusqlite::Result<()> {
    let statement = "UPDATE uploads SET touched_millis = ?2, login_id = ?3 WHERE upload_id = ?1 AND state = 1";
    row::execute(connection, statement, (sql(id), sql(now), sql(login)))
}

pub(crate) fn set_metadata(connection: &Connection, id: UploadId, new: log::MetadataList) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE uploads SET metadata = ?2 WHERE upload_id = ?1", (sql(id), sql(Encoded(new))))
}

/// How a session ends.
#[derive(Clone, Debug)]
pub(crate) enum End {
    /// The path points at the uploaded version. `recorded` is true if no cluster needs to record the outcome.
    Published { recorded: bool },
    /// Publication was refused.
    Refused(Refusal),
    /// It is aborted. `recorded` is true if the cluster's log has already recorded the abort.
    Aborted { recorded: bool },
}

impl End {
    /// Returns `session` in its ended state.
    fn apply_to(
        &self,
        tables: &Connection,
        session: &UploadSession,
        now: ClusterTime,
    ) -> rusqlite::Result<UploadSession> {
        let (event, recorded, code, message) = match self {
            End::Published { recorded } => (SessionEvent::Publish, *recorded, "", ""),
            End::Refused(refusal) => (SessionEvent::Refuse, false, refusal.code(), refusal.message()),
            End::Aborted { recorded } => (SessionEvent::Abort, *recorded, "", ""),
        };
        // The version holds the metadata, but the origin that its cluster records also needs the key and the part.
        let needs_origin =
            matches!(self, End::Published { recorded: false }) && level_of_tables(tables)? >= old_levels::SAFEGUARDS;
        let by_key = session.metadata.0.write.as_ref().filter(|it| it.by_path.is_none() && it.mount.is_none());
        let write = by_key.filter(|_| needs_origin).map(|write| Write {
            key: write.key.clone(),
            multipart_id: write.multipart_id,
            part_number: write.part_number,
            for_append: write.for_append,
            ..Write::default()
        });
        let kept = message.floor_char_boundary(REFUSED_MESSAGE_BYTES_MAX);
        Ok(UploadSession {
            state: session.state.next(event).map_err(unreadable)?,
            recorded,
            refused_code: code.to_owned(),
            ended: now,
            metadata: Encoded(log::MetadataList { write, ..Default::default() }),
            refused_message: message.get(..kept).unwrap_or_default().to_owned(),
            ..session.clone()
        })
    }
}

/// Ends an open session: sets its state, frees its reservation, and lowers the user's count of open sessions.
///
/// Fails if SQLite fails or the session has already ended. Callers check the state first, so an ended session indicates
/// damaged tables.
pub(crate) fn end(
    connection: &Connection,
    session: &UploadSession,
    end: &End,
    now: ClusterTime,
) -> rusqlite::Result<()> {
    let ended = end.apply_to(connection, session, now)?;
    held::discard(connection, session.id)?;
    row::execute(
        connection,
        "UPDATE uploads SET state = ?2, recorded = ?3, refused_code = ?4, refused_message = ?5, ended_millis = ?6,
         path = ?7, metadata = ?8 WHERE upload_id = ?1",
        (
            sql(ended.id),
            sql(ended.state),
            ended.recorded,
            &ended.refused_code,
            &ended.refused_message,
            sql(ended.ended),
            &ended.path,
            sql(ended.metadata.clone()),
        ),
    )?;
    let reserved = -amount(session.reserved_bytes)?;
    user::adjust_usage(connection, session.charged_to, UsageDelta { reserved, ..UsageDelta::default() })?;
    let counts = UsageDelta { uploads_open: -1, uploads_failed: ended.failure_count(), ..UsageDelta::default() };
    user::adjust_usage(connection, session.user, counts)
}

/// Marks the outcome of the session as recorded by the cluster's log.
pub(crate) fn set_recorded(connection: &Connection, id: UploadId) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE uploads SET recorded = 1 WHERE upload_id = ?1 AND state != 1", [sql(id)])
}

/// Returns up to `limit` open sessions with no client request after the time `since`, longest idle first.
pub(crate) fn idle(connection: &Connection, since: ClusterTime, limit: u32) -> rusqlite::Result<Vec<UploadSession>> {
    row::all(
        connection,
        "SELECT * FROM uploads WHERE state = 1 AND touched_millis < ?1
         ORDER BY touched_millis, upload_id LIMIT ?2",
        (sql(since), limit),
    )
}

/// Like [`idle`], but returns only sessions that still reserve bytes.
pub(crate) fn idle_reserving(
    connection: &Connection,
    since: ClusterTime,
    limit: u32,
) -> rusqlite::Result<Vec<UploadSession>> {
    row::all(
        connection,
        "SELECT * FROM uploads WHERE state = 1 AND reserved_bytes > 0 AND touched_millis < ?1
         ORDER BY touched_millis, upload_id LIMIT ?2",
        (sql(since), limit),
    )
}

/// Frees the quota reservation of an open session. The upload can then be published only if the quota still has room.
pub(crate) fn free_reservation(connection: &Connection, session: &UploadSession) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE uploads SET reserved_bytes = 0 WHERE upload_id = ?1", [sql(session.id)])?;
    let reserved = -amount(session.reserved_bytes)?;
    user::adjust_usage(connection, session.charged_to, UsageDelta { reserved, ..UsageDelta::default() })
}

/// Returns up to `limit` aborted sessions of `cluster` whose abort the cluster's log has not recorded.
pub(crate) fn aborted_unrecorded(
    connection: &Connection,
    cluster: ClusterNumber,
    limit: u32,
) -> rusqlite::Result<Vec<UploadId>> {
    row::all(
        connection,
        "SELECT upload_id FROM uploads WHERE state != 1 AND recorded = 0 AND cluster = ?1 AND state = 4
         ORDER BY upload_id LIMIT ?2",
        (sql(cluster), limit),
    )
}

/// Returns up to `limit` ended sessions of `cluster` whose outcome the cluster's log has not recorded.
pub(crate) fn ended_unrecorded(
    connection: &Connection,
    cluster: ClusterNumber,
    limit: u32,
) -> rusqlite::Result<Vec<UploadId>> {
    row::all(
        connection,
        "SELECT upload_id FROM uploads WHERE state != 1 AND recorded = 0 AND cluster = ?1
         ORDER BY state, upload_id LIMIT ?2",
        (sql(cluster), limit),
    )
}

/// Returns up to `limit` sessions that ended before `before` and whose outcome their cluster has recorded, oldest
/// first.
pub(crate) fn recorded_before(
    connection: &Connection,
    before: ClusterTime,
    limit: u32,
) -> rusqlite::Result<Vec<UploadSession>> {
    row::all(
        connection,
        "SELECT * FROM uploads WHERE state != 1 AND recorded = 1 AND ended_millis < ?1
         ORDER BY ended_millis, upload_id LIMIT ?2",
        (sql(before), limit),
    )
}

/// Deletes the row of a session that has ended.
pub(crate) fn remove(connection: &Connection, session: &UploadSession) -> rusqlite::Result<()> {
    row::execute(connection, "DELETE FROM uploads WHERE upload_id = ?1", [sql(session.id)])?;
    user::adjust_usage(
        connection,
        session.user,
        UsageDelta { uploads_failed: -session.failure_count(), ..UsageDelta::default() },
    )
}

/// The number of open sessions, counted up to `limit`.
pub(crate) fn open_count(connection: &Connection, limit: u64) -> rusqlite::Result<u64> {
    let query = "SELECT count(*) FROM (SELECT 1 FROM uploads WHERE state = 1 LIMIT ?1)";
    row::one(connection, query, [sql(limit)])
}

/// Whether a retry of `session` is refused if its caller may no longer write.
pub(crate) fn retry_needs_rights(connection: &Connection, session: &UploadSession) -> rusqlite::Result<bool> {
    Ok(session.state == State::Open && level_of_tables(connection)? >= old_levels::SHARING)
}
