//! The retries of one call: which member to ask next, and how long to wait first. Pure except for the jitter.

use std::time::Duration;

use common::error::Kind;
use common::random::Random;
use common::retry::{Backoff, Schedule};
use common::time::Instant;

use crate::error::{ErrorCode, RpcError};

/// The waits between attempts. Only the call's deadline limits the number of attempts.
const WAITS: Schedule =
    Schedule { first: Duration::from_millis(20), longest: Duration::from_secs(1), tries_max: u32::MAX };

/// The timeout of the first attempt. It doubles after every timeout, up to [`super::Patience::call_timeout`], so that
/// a slow but working group is eventually reached.
pub(super) const FIRST_TRY_MAX: Duration = Duration::from_millis(1_500);

/// How many consecutive redirects are followed. If members keep redirecting to each other, none knows the leader. The
/// call then waits and asks the other members.
const REDIRECTS_AT_ONCE_MAX: u32 = 3;

/// How long to ignore redirects to a member that timed out. An election takes up to 2 s.
const BACKED_OFF_FOR: Duration = Duration::from_secs(2);

/// How long a call continues after a member has last named a leader, even beyond its deadline. A group needs some
/// seconds to notice that its leader is unreachable, and only then holds the election.
const ELECTION_GRACE: Duration = Duration::from_secs(3);

/// Why a call failed.
#[derive(Debug)]
pub enum CallError {
    /// A server refused the call, or no attempt succeeded in time. Holds the last answer.
    Answered(Box<RpcError>),
    /// No server answered.
    Unreachable {
        /// The addresses that were tried.
        tried: Vec<String>,
        /// The last failure.
        last: Box<RpcError>,
    },
}

impl From<CallError> for RpcError {
    fn from(error: CallError) -> RpcError {
        match error {
            CallError::Answered(last) | CallError::Unreachable { last, .. } => *last,
        }
    }
}

/// One member's statement that another member leads.
struct Redirect {
    witness: String,
    leader: String,
    at: Instant,
    /// Whether the witness has since answered that it knows no leader.
    is_withdrawn: bool,
}

pub(super) struct RetryState {
    backoff: Backoff,
    /// The members asked in the current round. A round ends when all members have been asked.
    asked: Vec<String>,
    /// All addresses that were tried, for the error message.
    tried: Vec<String>,
    /// If set, this address is asked next, regardless of the order of preference.
    next: Option<String>,
    /// Redirects followed since the last wait.
    redirects: u32,
    last_redirect: Option<Redirect>,
    silences: u32,
    /// Members that timed out, each with a deadline. Redirects to a member are ignored until its deadline, because the
    /// group may be electing a new leader.
    backed_off: Vec<(String, Instant)>,
    /// The last answer of a member.
    answer: Option<RpcError>,
    /// The first error caused by an untrusted certificate.
    untrusted: Option<RpcError>,
}

impl RetryState {
    pub(super) fn new() -> Self {
        Self {
            backoff: WAITS.start(),
            asked: Vec::new(),
            tried: Vec::new(),
            next: None,
            redirects: 0,
            last_redirect: None,
            silences: 0,
            backed_off: Vec::new(),
            answer: None,
            untrusted: None,
        }
    }

    /// Picks the next address from `members`, which are in order of preference; `None` if there is none.
    pub(super) fn pick(&mut self, members: &[String]) -> Option<String> {
        let address = self.next.take().or_else(|| {
            let fresh = members.iter().find(|address| !self.asked.contains(address));
            let again = || {
                self.asked.clear();
                members.first()
            };
            fresh.or_else(again).cloned()
        })?;
        self.record_asked(&address);
        Some(address)
    }

    pub(super) fn record_asked(&mut self, address: &str) {
        for seen in [&mut self.asked, &mut self.tried] {
            if !seen.iter().any(|seen| seen == address) {
                seen.push(address.to_owned());
            }
        }
    }

    /// Whether `address` was asked in the current round.
    pub(super) fn has_asked(&self, address: &str) -> bool {
        self.asked.iter().any(|asked| asked == address)
    }

    /// Records the leader that the member at `address` names in `error`, or that it names none.
    pub(super) fn record_leader_hint(&mut self, address: &str, error: &RpcError, now: Instant) {
        if let Some(leader) = error.leader.clone().filter(|leader| leader != address) {
            self.last_redirect = Some(Redirect { witness: address.to_owned(), leader, at: now, is_withdrawn: false });
        } else if let Some(last) = &mut self.last_redirect {
            last.is_withdrawn |= last.witness == address;
        }
    }

    /// The member that names `address` as the leader, and therefore probably reaches it.
    pub(super) fn witness_of(&self, address: &str) -> Option<&str> {
        let last = self.last_redirect.as_ref()?;
        (last.leader == address && !last.is_withdrawn).then_some(last.witness.as_str())
    }

    /// Extends `limit`, which counts from `since`, by at most [`ELECTION_GRACE`].
    pub(super) fn extend_for_election(&self, limit: Duration, since: Instant) -> Duration {
        let Some(last) = &self.last_redirect else { return limit };
        limit.max(last.at.since(since).min(limit) + ELECTION_GRACE.min(limit / 2))
    }

    /// The timeout of the next attempt. `left` is the time remaining until the call's deadline.
    pub(super) fn time_limit(&self, longest: Duration, left: Duration) -> Duration {
        FIRST_TRY_MAX.saturating_mul(1 << self.silences.min(10)).min(longest.min(left).max(FIRST_TRY_MAX))
    }

    /// Records that `address` did not answer in time.
    pub(super) fn record_timeout(&mut self, address: &str, now: Instant) {
        self.silences += 1;
        self.backed_off.retain(|(who, _)| who != address);
        self.backed_off.push((address.to_owned(), now + BACKED_OFF_FOR));
    }

    /// Whether `error` redirects to a member that has timed out during this call.
    pub(super) fn redirects_to_silent_leader(&self, error: &RpcError) -> bool {
        self.backed_off.iter().any(|(who, _)| error.leader.as_ref() == Some(who))
    }

    /// Returns the leader that `error` redirects to. Returns `None` if `error` is not a redirect, if the member at
    /// `address` named itself, or if the leader timed out recently.
    pub(super) fn redirect_target<'a>(&self, address: &str, error: &'a RpcError, now: Instant) -> Option<&'a str> {
        let leader = error.leader.as_deref().filter(|_| error.kind == Kind::NotLeader)?;
        let backed_off = self.backed_off.iter().any(|(who, until)| who == leader && *until > now);
        (leader != address && !backed_off).then_some(leader)
    }

    /// The wait before the next attempt, after `address` failed with `error` or redirected to `leader`; `None` if there
    /// must be no further attempt.
    pub(super) fn schedule_retry(
        &mut self,
        address: &str,
        error: &RpcError,
        leader: Option<&str>,
        members: &[String],
        random: &Random,
    ) -> Option<Duration> {
        if error.code != ErrorCode::Transport && error.code != ErrorCode::Untrusted {
            self.answer = Some(error.clone());
        }
        let at_once = match error.kind {
            Kind::NotLeader => leader.is_some() && self.redirects < REDIRECTS_AT_ONCE_MAX,
            // Another member can be asked at once. Only a full round without an answer requires a wait.
            Kind::Retry => error.retry_after.is_zero() && members.iter().any(|other| !self.asked.contains(other)),
            Kind::Busy => false,
            // An untrusted process now listens at the address. The call fails only once all members have been asked and
            // none has answered.
            Kind::Denied if error.code == ErrorCode::Untrusted => {
                self.untrusted.get_or_insert_with(|| error.clone());
                let is_round_over = members.iter().all(|other| self.asked.contains(other));
                if is_round_over && self.answer.is_none() {
                    return None;
                }
                !is_round_over
            }
            Kind::Stale
            | Kind::NotFound
            | Kind::Denied
            | Kind::Corrupt
            | Kind::Full
            | Kind::Conflict
            | Kind::Invalid
            | Kind::Fatal => return None,
        };
        if at_once {
            self.redirects += u32::from(leader.is_some());
            self.next = leader.map(str::to_owned);
            return Some(Duration::ZERO);
        }
        self.redirects = 0;
        // A busy member is still the right one to ask.
        self.next = (error.kind == Kind::Busy).then(|| address.to_owned());
        self.backoff.next(random, error.retry_after)
    }

    pub(super) fn into_error(self, last: RpcError) -> CallError {
        match (self.answer, self.untrusted) {
            (Some(answer), _) if last.code == ErrorCode::Untrusted => CallError::Answered(Box::new(answer)),
            // The only member that answered belongs to another group of supernodes. Report that rather than the silence
            // of the other members.
            (Some(answer), _) if answer.code == ErrorCode::NamesGroup && last.code == ErrorCode::Transport => {
                CallError::Answered(Box::new(answer))
            }
            // If no other member answered, report the untrusted process.
            (None, Some(untrusted)) => CallError::Answered(Box::new(untrusted)),
            (None, None) if last.kind.is_passing() => {
                CallError::Unreachable { tried: self.tried, last: Box::new(last) }
            }
            _ => CallError::Answered(Box::new(last)),
        }
    }
}
