//! The names log: sessions, the path, the trash and the outbox. Each method models one committed entry, unless it acts
//! on a session that is only in the leader's memory.

use common::lifecycle::{Session, SessionEvent, Version, VersionEvent};

use crate::rules::Broken;
use crate::state::{Key, NamesLog, Number, Outcome, PublishReply, SessionRow, SessionStorage};

impl NamesLog {
    /// The row of a session that is in the log and not deleted.
    pub(crate) fn recorded_session(&self, number: Number) -> Option<&SessionRow> {
        let row = self.sessions.get(number);
        row.filter(|row| row.held == SessionStorage::InLog && !row.forgotten)
    }

    fn recorded_session_mut(&mut self, number: Number) -> Option<&mut SessionRow> {
        let row = self.sessions.get_mut(number);
        row.filter(|row| row.held == SessionStorage::InLog && !row.forgotten)
    }

    /// `OpenUpload(key)`: the same key returns the same session. Returns `None` for a key whose dedupe window is
    /// over.
    pub(crate) fn open(&mut self, key: Key, held: SessionStorage, broken: Option<Broken>) -> Option<Number> {
        let leads_to = |row: &SessionRow| row.key == key && row.held != SessionStorage::Lost;
        let found = self.sessions.iter().position(leads_to);
        if let Some(number) = found
            && (broken != Some(Broken::KeyNotRemembered) || self.sessions.len() > 1)
        {
            let is_known = self.recorded_session(number).is_some() || self.is_in_memory(number);
            return is_known.then_some(number);
        }
        Some(self.begin(key, held))
    }

    /// Like `open`, but the leader reads outdated rows and begins a second session for the key.
    pub(crate) fn open_lagging(&mut self, key: Key) -> Option<Number> {
        let of_key = |row: &&SessionRow| row.key == key;
        let mut rows = self.sessions.iter().filter(of_key);
        let lags = rows.clone().any(|row| row.held == SessionStorage::InLog && !row.forgotten)
            && rows.all(|row| row.held != SessionStorage::InMemory);
        lags.then(|| self.begin(key, SessionStorage::InMemory))
    }

    fn begin(&mut self, key: Key, held: SessionStorage) -> Number {
        self.sessions.push(SessionRow {
            held,
            key,
            session: Session::Open,
            version: None,
            outcome_owed: true,
            release_owed: false,
            forgotten: false,
        });
        self.sessions.len() - 1
    }

    pub(crate) fn is_in_memory(&self, number: Number) -> bool {
        let row = self.sessions.get(number);
        row.is_some_and(|row| row.held == SessionStorage::InMemory)
    }

    /// Creates the row of a session that was only in the leader's memory. This models a command that carries the
    /// session's `Opening`. If the log already has another session with the same key, marks the session as lost
    /// instead.
    pub(crate) fn record(&mut self, number: Number, broken: Option<Broken>) {
        let Some(row) = self.sessions.get(number).filter(|row| row.held == SessionStorage::InMemory) else {
            return;
        };
        let in_log = |other: &SessionRow| other.key == row.key && other.held == SessionStorage::InLog;
        if self.sessions.iter().any(in_log) && broken != Some(Broken::KeyNotLookedAtAgain) {
            self.mark_lost(number);
        } else {
            self.sessions[number].held = SessionStorage::InLog;
        }
    }

    /// The leader crashes. Sessions that were only in its memory are lost, and the next leader's first command records
    /// the loss.
    pub(crate) fn change_leader(&mut self) {
        for number in 0..self.sessions.len() {
            if self.is_in_memory(number) {
                self.mark_lost(number);
            }
        }
        self.crashes += 1;
    }

    fn mark_lost(&mut self, number: Number) {
        let row = &mut self.sessions[number];
        row.held = SessionStorage::Lost;
        row.session = Session::Aborted;
        row.outcome_owed = false;
    }

    /// Applies a late `Publish` from an earlier leader. The command carries the `Opening` of a session that has since
    /// been recorded as lost.
    pub(crate) fn publish_late(&mut self, number: Number, broken: Option<Broken>) -> PublishReply {
        if broken == Some(Broken::LostNotRecorded) {
            let row = &mut self.sessions[number];
            row.held = SessionStorage::InLog;
            row.session = Session::Open;
            return self.publish(number, true, broken);
        }
        PublishReply::Ended(Outcome::Refused)
    }

    /// `AbortUpload`: changes only an open session. Returns the state of the session.
    pub(crate) fn abort(&mut self, number: Number, broken: Option<Broken>) -> Option<Session> {
        self.record(number, broken);
        let row = self.recorded_session_mut(number)?;
        if let Ok(aborted) = row.session.next(SessionEvent::Abort) {
            row.session = aborted;
        }
        Some(row.session)
    }

    /// `Publish`: decided once; every repetition returns the same outcome. `conditions_hold` stands for if-match,
    /// existence, permission and quota at this entry. Publishing makes the path point at the version, and moves the
    /// previous one to the trash.
    pub(crate) fn publish(&mut self, number: Number, conditions_hold: bool, broken: Option<Broken>) -> PublishReply {
        self.record(number, broken);
        if self.sessions[number].held == SessionStorage::Lost {
            return PublishReply::Ended(Outcome::Refused);
        }
        let Some(row) = self.recorded_session_mut(number) else {
            return PublishReply::Forgotten;
        };
        let event = if conditions_hold { SessionEvent::Publish } else { SessionEvent::Refuse };
        if let Ok(ended) = row.session.next(event) {
            row.session = ended;
            if ended == Session::Published {
                row.version = Version::Sealed.next(VersionEvent::Publish).ok();
                self.trash();
                self.path = Some(number);
            }
        }
        match self.sessions[number].session {
            Session::Published => PublishReply::Ended(Outcome::Published),
            Session::Refused | Session::Aborted => PublishReply::Ended(Outcome::Refused),
            Session::Open => unreachable!("publish ends an open session"),
        }
    }

    /// Moves the version at the path to the trash.
    pub(crate) fn trash(&mut self) {
        if let Some(number) = self.path.take() {
            self.transition_version(number, VersionEvent::Trash);
        }
    }

    /// Restores a version from the trash, if the path is free.
    pub(crate) fn restore(&mut self, number: Number) {
        if self.path.is_none() && self.transition_version(number, VersionEvent::Restore) {
            self.path = Some(number);
            self.restores += 1;
        }
    }

    /// Releases a version whose time in the trash is over, and adds an outbox row, both in one entry.
    pub(crate) fn expire(&mut self, number: Number, broken: Option<Broken>) -> bool {
        let released = self.transition_version(number, VersionEvent::Release);
        if released && broken != Some(Broken::ReleaseSentOnce) {
            self.sessions[number].release_owed = true;
        }
        released
    }

    /// The cluster has recorded the outcome of this session in its own log.
    pub(crate) fn acknowledge_outcome(&mut self, number: Number) {
        if let Some(row) = self.recorded_session_mut(number)
            && row.session != Session::Open
        {
            row.outcome_owed = false;
        }
    }

    /// The cluster has recorded the release in its own log.
    pub(crate) fn acknowledge_release(&mut self, number: Number) {
        self.sessions[number].release_owed = false;
    }

    /// Whether a session may be deleted: its dedupe window is over, and the cluster has acknowledged its outcome.
    pub(crate) fn may_forget(&self, number: Number, broken: Option<Broken>) -> bool {
        let too_early = matches!(broken, Some(Broken::ForgetsTooEarly | Broken::AbsentIsRefused));
        let row = self.recorded_session(number).filter(|row| row.session != Session::Open);
        row.is_some_and(|row| too_early || !row.outcome_owed)
    }

    /// Deletes a session with its key. Its version, if there is one, stays.
    pub(crate) fn forget(&mut self, number: Number) {
        let row = &mut self.sessions[number];
        row.forgotten = true;
        row.outcome_owed = false;
    }

    fn transition_version(&mut self, number: Number, event: VersionEvent) -> bool {
        let row = &mut self.sessions[number];
        let moved = row.version.and_then(|version| version.next(event).ok());
        if moved.is_some() {
            row.version = moved;
        }
        moved.is_some()
    }
}
