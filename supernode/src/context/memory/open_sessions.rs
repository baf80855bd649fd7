//! Upload sessions that exist only in the leader's memory.
//!
//! A client that can repeat its whole upload gets an in-memory session. Opening such a session costs no commit.
//! The upload id comes from a block that an earlier commit reserved. The command that ends the session inserts its
//! database row. For a long-lived session, `uploads/background/persist_sessions.rs` inserts the row earlier. The
//! sessions are lost if the leader fails. The next leader's first command then marks their ids as lost, and the clients
//! reopen their uploads.
//!
//! Invariants: an upload id belongs to one session. Every session without a row is kept here, so that any command about
//! the session can include its `Opening`, the data for its row. No session here outlives its epoch (P7).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use common::ids::{Epoch, IdempotencyKey, UploadId, UserId};
use common::lifecycle::Session;
use common::time::{ClusterTime, Instant};
use parking_lot::Mutex;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::open_uploads::{FreeNumbers, NUMBERS_RESERVED, OpenUploads, ReservedNumbers};

use crate::context::names_group::{NamesGroup, group_error, unexpected_reply};
use crate::model::access::user::Opener;
use crate::model::uploads::session::UploadTerms;

/// Maximum number of in-memory sessions. Further sessions get a row immediately.
const SESSIONS_MAX: usize = 4096;
/// How many idempotency keys are remembered after their sessions were written to the database. Must exceed the number
/// of rows that `read_lagging` can miss.
const KEYS_RECORDED_MAX: usize = 1024;

/// The in-memory sessions of one epoch.
#[derive(Debug, Default)]
pub(crate) struct OpenSessions {
    /// Held while the first command of an epoch is committed.
    beginning: tokio::sync::Mutex<()>,
    known: Mutex<EpochSessions>,
}

#[derive(Debug, Default)]
struct EpochSessions {
    /// The epoch whose first command has been applied.
    begun: Option<Epoch>,
    /// The reserved upload ids. Their lock stays held after an id is taken, until the new session is stored.
    numbers: ReservedNumbers,
    sessions: OpenUploads<Arc<OpenSession>>,
    keys: BTreeMap<(UserId, IdempotencyKey), UploadId>,
    /// Idempotency keys of the sessions that were most recently written to the database, oldest first. A lagging read
    /// may not show their rows yet.
    recorded: VecDeque<(UserId, IdempotencyKey)>,
}

#[derive(Clone, Debug)]
pub(crate) struct OpenSession {
    pub(crate) user: UserId,
    pub(crate) key: IdempotencyKey,
    /// The data from which the session's row will be created.
    pub(crate) opening: log::Opening,
    pub(crate) terms: UploadTerms,
}

impl OpenSession {
    pub(crate) fn id(&self) -> UploadId {
        UploadId::new(self.opening.upload_id)
    }

    pub(crate) fn opener(&self) -> Opener {
        let caller = self.upload().and_then(|upload| upload.caller).unwrap_or_default();
        Opener { user: self.user, login: caller.login_id }
    }

    /// Path at which its version will be published.
    pub(crate) fn path(&self) -> &str {
        self.upload().map_or("", |upload| &upload.path)
    }

    /// The cluster that receives its data.
    pub(crate) fn cluster_id(&self) -> &[u8] {
        self.upload().map_or(&[], |upload| &upload.cluster_id)
    }

    /// The reply that an `OpenUpload` command would have returned for this session.
    pub(crate) fn reply(&self) -> log::UploadState {
        log::UploadState {
            upload_id: self.opening.upload_id,
            state: Session::Open.code().into(),
            user_id: self.user.get(),
            cluster_id: self.cluster_id().to_vec().into(),
            generation: self.opening.generation,
            path: self.path().to_owned(),
            size_max: self.terms.size_max,
            directory_size_max: self.terms.directory_size_max,
            copies: self.terms.copies,
            charged_to: self.terms.charged_to.map(UserId::get),
            delegated: self.terms.delegated,
            clusters: self.terms.policy.clusters,
            sync: self.terms.policy.sync,
            made: true,
            ..log::UploadState::default()
        }
    }

    /// Digest of the request that opened the session.
    pub(crate) fn command_digest(&self) -> &[u8] {
        self.upload().map_or(&[], |upload| &upload.command_digest)
    }

    fn upload(&self) -> Option<&log::OpenUpload> {
        self.opening.upload.as_ref()
    }
}

impl OpenSessions {
    /// Ensures that the first command of epoch `ours` (`CloseUploads`) has been applied. Until then, the state of an
    /// upload id that has no row is unknown.
    /// Errors: the epoch has ended, or the group did not accept the command.
    pub(crate) async fn begin_epoch(&self, names: &NamesGroup, ours: Epoch) -> Result<(), RpcError> {
        if self.known.lock().begun == Some(ours) {
            return Ok(());
        }
        let _beginning = self.beginning.lock().await;
        if self.known.lock().begun != Some(ours) {
            let close = Command::CloseUploads(log::CloseUploads {});
            while let Reply::Worked(log::Worked { more: true, .. }) = names.propose_in(ours, close.clone()).await? {}
            // After this read, lagging reads show bucket settings that are at least as recent as the start of the
            // epoch.
            names.read_local(|_| Ok(())).await?;
            *self.known.lock() = EpochSessions { begun: Some(ours), ..EpochSessions::default() };
        }
        Ok(())
    }

    /// Opens `session` under a new upload id. If a concurrent request with the same idempotency key has already opened
    /// a session, returns that session instead. Errors: the epoch has ended, or no ids can be reserved.
    pub(crate) async fn open(
        &self,
        names: &NamesGroup,
        ours: Epoch,
        mut session: OpenSession,
        now: Instant,
    ) -> Result<Arc<OpenSession>, RpcError> {
        let stale = || group_error(consensus::Error::Stale { asked: ours });
        let numbers = self.numbers(ours).ok_or_else(stale)?;
        let (number, _taking) =
            numbers.take(|free| reserve(names.clone(), ours, self.closed_up_to(ours, free))).await?;
        session.opening.upload_id = number;
        let mut known = self.known.lock();
        known.for_epoch(ours).ok_or_else(stale)?;
        let place = (session.user, session.key);
        if let Some(id) = known.keys.get(&place)
            && let Some(found) = known.sessions.get(*id)
        {
            return Ok(Arc::clone(found));
        }
        known.keys.insert(place, session.id());
        Ok(Arc::clone(known.sessions.begin(session.id(), Arc::new(session), now)))
    }

    fn numbers(&self, ours: Epoch) -> Option<ReservedNumbers> {
        Some(self.known.lock().for_epoch(ours)?.numbers.clone())
    }

    pub(crate) fn find(&self, ours: Epoch, id: UploadId) -> Option<Arc<OpenSession>> {
        self.known.lock().for_epoch(ours)?.sessions.get(id).cloned()
    }

    /// Binds an open session to the login of `caller`, who has requested it again. Its row will record that login.
    pub(crate) fn bind(&self, ours: Epoch, id: UploadId, caller: log::Caller) {
        let mut known = self.known.lock();
        if known.begun == Some(ours)
            && let Some(session) = known.sessions.get_mut(id)
            && let Some(upload) = &mut Arc::make_mut(session).opening.upload
        {
            upload.caller = Some(caller);
        }
    }

    pub(crate) fn by_key(&self, ours: Epoch, user: UserId, key: IdempotencyKey) -> Option<Arc<OpenSession>> {
        let known = self.known.lock();
        let known = known.for_epoch(ours)?;
        known.sessions.get(*known.keys.get(&(user, key))?).cloned()
    }

    /// Returns how many in-memory sessions `user` has. Returns `None` if no session can be opened in memory with `key`:
    /// there are too many sessions, the key's session just got its row, or epoch `ours` has ended.
    pub(crate) fn user_count_if_room(&self, ours: Epoch, user: UserId, key: IdempotencyKey) -> Option<u64> {
        let known = self.known.lock();
        let known = known.for_epoch(ours)?;
        if known.recorded.contains(&(user, key)) {
            return None;
        }
        let (first, last) = (IdempotencyKey::new([0; 16]), IdempotencyKey::new([0xff; 16]));
        let of_user = known.keys.range((user, first)..=(user, last)).count() as u64;
        (known.sessions.count() < SESSIONS_MAX).then_some(of_user)
    }

    /// Creation time of the oldest idempotency key in use here.
    pub(crate) fn oldest_key(&self, ours: Epoch) -> Option<ClusterTime> {
        let known = self.known.lock();
        let sessions = known.for_epoch(ours)?.sessions.unrecorded();
        let births = sessions.filter_map(|(_, session)| session.upload().map(|upload| upload.key_born_millis));
        births.min().map(ClusterTime::from_millis)
    }

    pub(crate) fn count(&self, ours: Epoch) -> u64 {
        let known = self.known.lock();
        known.for_epoch(ours).map_or(0, |known| known.sessions.count() as u64)
    }

    /// Drops sessions that the log has recorded.
    pub(crate) fn mark_recorded(&self, ours: Epoch, ids: impl IntoIterator<Item = UploadId>) {
        let mut known = self.known.lock();
        if known.begun != Some(ours) {
            return;
        }
        for id in ids {
            if let Some(session) = known.sessions.remove(id) {
                let place = (session.user, session.key);
                known.keys.remove(&place);
                known.recorded.push_back(place);
            }
        }
        let excess = known.recorded.len().saturating_sub(KEYS_RECORDED_MAX);
        known.recorded.drain(..excess);
    }

    /// Returns up to `limit` sessions whose age at `now` is at least `long`, oldest first.
    pub(crate) fn long_lived(&self, ours: Epoch, now: Instant, long: Duration, limit: usize) -> Vec<Arc<OpenSession>> {
        let known = self.known.lock();
        let lasting = known.for_epoch(ours).into_iter().flat_map(|known| known.sessions.long_lived(now, long));
        lasting.take(limit).map(|(_, session)| Arc::clone(session)).collect()
    }

    /// Returns an upload id up to which every session either has a row or was never opened. Returns 0 if no such id is
    /// currently known. The id `last` must have been reserved before the call. Discards the reserved ids that are still
    /// unassigned, because they would lower the result.
    pub(crate) async fn close(&self, ours: Epoch, last: u64) -> u64 {
        let Some(numbers) = self.numbers(ours) else { return 0 };
        let mut numbers = numbers.lock().await;
        if numbers.reserving {
            return 0;
        }
        numbers.free.clear();
        self.id_before_lowest_open(ours, &numbers).map_or(last, |closed| closed.min(last))
    }

    /// Returns a lower bound on the result of [`OpenSessions::close`], without reading the tables or discarding
    /// reserved ids.
    fn closed_up_to(&self, ours: Epoch, numbers: &FreeNumbers) -> u64 {
        if numbers.reserving { 0 } else { self.id_before_lowest_open(ours, numbers).unwrap_or(0) }
    }

    /// Finds the lowest upload id that belongs to an in-memory session or may still be assigned, and returns that id
    /// minus 1. Returns 0 if the epoch has ended.
    fn id_before_lowest_open(&self, ours: Epoch, numbers: &FreeNumbers) -> Option<u64> {
        let known = self.known.lock();
        let Some(known) = known.for_epoch(ours) else { return Some(0) };
        let open = known.sessions.unrecorded().next().map(|(id, _)| id.get());
        open.into_iter().chain(numbers.free.iter().copied()).min().map(|lowest| lowest.saturating_sub(1))
    }
}

impl EpochSessions {
    fn for_epoch(&self, ours: Epoch) -> Option<&Self> {
        (self.begun == Some(ours)).then_some(self)
    }
}

async fn reserve(names: NamesGroup, ours: Epoch, closed_up_to: u64) -> Result<std::ops::RangeInclusive<u64>, RpcError> {
    let command = log::ReserveUploads { count: NUMBERS_RESERVED.into(), closed_up_to };
    match names.propose_in(ours, Command::ReserveUploads(command)).await? {
        Reply::Reserved(reserved) => Ok(reserved.first..=reserved.last),
        _ => Err(unexpected_reply()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: Epoch = Epoch::new(3);
    const USER: UserId = UserId::new(2);
    const KEY: IdempotencyKey = IdempotencyKey::new([7; 16]);

    /// Returns the sessions of a started epoch in which session 7 is open.
    async fn sessions() -> OpenSessions {
        let sessions = OpenSessions::default();
        sessions.known.lock().begun = Some(OURS);
        sessions.numbers(OURS).unwrap().lock().await.free.extend(8..=10);
        let session = OpenSession {
            user: USER,
            key: KEY,
            opening: log::Opening { upload_id: 7, upload: Some(log::OpenUpload::default()), generation: 1 },
            terms: UploadTerms { size_max: None, copies: 2, ..UploadTerms::default() },
        };
        let mut known = sessions.known.lock();
        known.keys.insert((USER, KEY), session.id());
        known.sessions.begin(session.id(), Arc::new(session), Instant::default());
        drop(known);
        sessions
    }

    #[tokio::test]
    async fn upload_id_that_may_still_get_a_row_is_not_closed() {
        let sessions = sessions().await;
        let reserved = sessions.numbers(OURS).unwrap();
        assert_eq!(sessions.closed_up_to(OURS, &*reserved.lock().await), 6);
        assert_eq!(sessions.close(OURS, 10).await, 6);
        assert!(reserved.lock().await.free.is_empty());
        sessions.mark_recorded(OURS, [UploadId::new(7)]);
        assert_eq!(sessions.close(OURS, 10).await, 10);
        // While a block of ids is being reserved, `close` returns 0: the block may hold unassigned ids below `last`.
        reserved.lock().await.reserving = true;
        assert_eq!(sessions.close(OURS, 10).await, 0);
        let mut numbers = reserved.lock().await;
        numbers.free.extend(11..=12);
        assert_eq!(sessions.closed_up_to(OURS, &numbers), 0);
    }

    #[tokio::test]
    async fn upload_ids_that_can_still_be_assigned_are_not_closed() {
        let sessions = sessions().await;
        let reserved = sessions.numbers(OURS).unwrap();
        sessions.mark_recorded(OURS, [UploadId::new(7)]);
        let numbers = reserved.lock().await;
        assert_eq!(sessions.closed_up_to(OURS, &numbers), 7);
    }

    #[tokio::test]
    async fn open_sessions_are_invisible_in_another_epoch() {
        let sessions = sessions().await;
        let later = Epoch::new(4);
        assert!(sessions.find(OURS, UploadId::new(7)).is_some());
        assert!(sessions.find(later, UploadId::new(7)).is_none());
        assert!(sessions.by_key(later, USER, KEY).is_none());
        assert_eq!(sessions.user_count_if_room(later, USER, KEY), None);
        assert_eq!((sessions.count(OURS), sessions.count(later)), (1, 0));
        sessions.mark_recorded(later, [UploadId::new(7)]);
        assert_eq!(sessions.count(OURS), 1);
        assert_eq!(sessions.close(later, 10).await, 0);
    }

    #[tokio::test]
    async fn a_session_belongs_to_the_login_that_asked_for_it_last() {
        let sessions = sessions().await;
        let caller = log::Caller { user_id: USER.get(), token_generation: 1, login_id: 5 };
        sessions.bind(Epoch::new(4), UploadId::new(7), caller);
        assert_eq!(sessions.by_key(OURS, USER, KEY).unwrap().opener().login, 0);
        sessions.bind(OURS, UploadId::new(7), caller);
        assert_eq!(sessions.by_key(OURS, USER, KEY).unwrap().opener(), Opener { user: USER, login: 5 });
    }

    #[tokio::test]
    async fn recently_recorded_key_gets_no_in_memory_session() {
        let sessions = sessions().await;
        let other = IdempotencyKey::new([8; 16]);
        assert_eq!(sessions.user_count_if_room(OURS, USER, other), Some(1));
        sessions.mark_recorded(OURS, [UploadId::new(7)]);
        assert!(sessions.by_key(OURS, USER, KEY).is_none());
        assert_eq!(sessions.user_count_if_room(OURS, USER, KEY), None);
        assert_eq!(sessions.user_count_if_room(OURS, USER, other), Some(0));
    }
}
