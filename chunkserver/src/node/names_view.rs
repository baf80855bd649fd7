//! [`NamesView`]: this node's view of the names group. The node uses it to validate tickets and grants locally.
//!
//! Invariant (P9): no ticket or grant is accepted if its login ended more than [`RULES_LIFETIME`] ago. A node that has
//! not heard from the names group for that long treats all keys as unknown, and refuses everything until it gets an
//! answer again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{Digest, Epoch, KeyId};
use common::time::{Clock, ClusterTime, Instant};
use parking_lot::RwLock;
use proto::registry::v1::{Revocation, TicketRules};
use proto::ticket::{self, Body, Principal, TicketVerifier, VerifyingKey};
use server::control::RevokedKeys;

use super::continuity::Continuity;

/// Size of the cache of verified tickets: enough for the uploads in progress.
const TICKETS_REMEMBERED: usize = 4096;
/// How long the node relies on an answer of the names group. This is shorter than the 10 s within which a revocation
/// must take effect, and longer than an election of the names group.
const RULES_LIFETIME: Duration = Duration::from_secs(8);

/// A cloneable view of the names group. `control::ticket_rules` updates it.
#[derive(Clone)]
pub struct NamesView {
    clock: Clock,
    /// Guards the time, the keys and the ended logins together, so that they reflect the same answer.
    view: Arc<RwLock<View>>,
    checker: Arc<TicketVerifier>,
    /// The keys of servers, which the control port checks.
    pub(crate) revoked_keys: RevokedKeys,
}

#[derive(Default)]
struct View {
    /// The id of the names group that answered; empty if it is unknown.
    group: Vec<u8>,
    timeline: u64,
    /// The highest settled time in any answer.
    settled: ClusterTime,
    time: ClusterTime,
    as_of: Instant,
    continuity: Continuity,
    /// Until when the node may rely on the view.
    good_until: Instant,
    keys: Vec<VerifyingKey>,
    ended: EndedLogins,
    requires_encryption: Option<bool>,
    cache_reset: Option<u64>,
}

impl NamesView {
    /// A view that knows no key yet: every ticket is answered with `Retry`.
    pub fn new(clock: Clock) -> Self {
        let checker = Arc::new(TicketVerifier::new(TICKETS_REMEMBERED));
        Self { clock, view: Arc::default(), checker, revoked_keys: RevokedKeys::default() }
    }

    /// Applies the answer to a request that was sent at `asked`. The names group's time is never set below the settled
    /// time in an earlier answer.
    pub fn learn(&self, asked: Instant, rules: TicketRules) {
        let time = ClusterTime::from_millis(rules.names_time_millis);
        let keys = rules.keys.iter().map(|key| VerifyingKey::new(KeyId::new(key.key_id), key.key.to_vec()));
        let mut view = self.view.write();
        if rules.names_group_id != view.group {
            let earlier = std::mem::replace(&mut view.group, rules.names_group_id.to_vec());
            if !earlier.is_empty() {
                // The previous answer came from a different names group. This can happen to a new node that does not
                // have its cluster's log yet. Discard the previous group's time and revocation sequence numbers, which
                // mean nothing to the current group. Discard the current answer too, because its request was based on
                // the discarded state.
                *view = View { group: rules.names_group_id.to_vec(), ..View::default() };
                return;
            }
        }
        if rules.names_timeline != view.timeline {
            // A rebuild of the names group invalidates the known time and revocations. Discard them, as above.
            if rules.names_timeline > view.timeline {
                *view = View { group: view.group.clone(), timeline: rules.names_timeline, ..View::default() };
            }
            return;
        }
        view.settled = time.max(view.settled);
        let reported = time + Duration::from_millis(rules.unsettled_millis);
        let now = self.clock.now();
        view.time = view.settled.max(reported);
        view.as_of = now;
        if let Some(epoch) = rules.names_epoch {
            view.continuity.record(Epoch::new(epoch), reported, now);
        }
        view.keys = keys.collect();
        view.requires_encryption = Some(rules.requires_encryption);
        view.cache_reset = Some(rules.cache_reset);
        view.ended.add(&rules.revocations, time);
        if let Some(revoked) = &rules.revoked_keys {
            self.revoked_keys.replace(revoked.digests.iter().filter_map(|key| Digest::try_from(&**key).ok()).collect());
        }
        if !rules.more {
            view.good_until = view.good_until.max(asked + RULES_LIFETIME);
        }
    }

    /// The latest timeline on which a supernode has answered.
    pub(crate) fn timeline(&self) -> u64 {
        self.view.read().timeline
    }

    /// The latest epoch in which a supernode has answered.
    pub(crate) fn epoch(&self) -> Option<Epoch> {
        self.view.read().continuity.latest_epoch()
    }

    /// Whether only nodes with a master key may store data. `None` until a supernode has answered.
    pub(crate) fn requires_encryption(&self) -> Option<bool> {
        self.view.read().requires_encryption
    }

    /// The revision at which this cluster last left the place of a bucket. `None` until a supernode has answered.
    pub(crate) fn cache_reset(&self) -> Option<u64> {
        self.view.read().cache_reset
    }

    /// Whether a supernode has answered within [`RULES_LIFETIME`].
    pub(crate) fn is_current(&self) -> bool {
        self.clock.now() < self.view.read().good_until
    }

    /// The sequence number of the newest revocation that this node knows.
    pub fn revocations_known(&self) -> u64 {
        self.view.read().ended.newest
    }

    /// Verifies a ticket against the time that the names group last reported, advanced by this node's monotonic clock.
    /// While the names group has no leader, that time runs ahead, so that tickets expire early rather than late (P7).
    /// Errors: the ticket is forged, expired, signed with a key that is not known here (yet), or its login has ended.
    pub fn verify(&self, ticket: &[u8]) -> Result<Body, ticket::Error> {
        let view = self.view.read();
        let now = self.clock.now();
        let keys = if now < view.good_until { view.keys.as_slice() } else { &[] };
        let body = self.checker.verify(keys, view.time + now.since(view.as_of), ticket)?;
        // A trial restore has the same signing keys as its original (P7).
        if body.names_timeline > view.timeline {
            return Err(ticket::Error::UnknownKey);
        }
        if body.names_epoch.is_some_and(|epoch| !view.continuity.covers(Epoch::new(epoch))) {
            return Err(ticket::Error::Expired);
        }
        match view.ended.contains(&body.principal()) {
            true => Err(ticket::Error::Revoked),
            false => Ok(body),
        }
    }

    /// Whether the login `principal` has ended, or `None` if this node's view is too old to tell.
    pub fn has_ended(&self, principal: &Principal) -> Option<bool> {
        let view = self.view.read();
        (self.clock.now() < view.good_until).then(|| view.ended.contains(principal))
    }
}

/// The logins that have ended. Each is kept until all tickets and grants issued to it have expired.
#[derive(Default)]
struct EndedLogins {
    /// Keyed by user and login. An entry without a login revokes all of the user's logins whose generation is lower
    /// than the entry's.
    revocations: HashMap<(u64, Option<u64>), Revocation>,
    newest: u64,
}

impl EndedLogins {
    fn contains(&self, principal: &Principal) -> bool {
        let user = principal.user.get();
        let all = self.revocations.get(&(user, None));
        all.is_some_and(|all| principal.generation < all.generation)
            || self.revocations.contains_key(&(user, Some(principal.login)))
    }

    fn add(&mut self, news: &[Revocation], now: ClusterTime) {
        let Some(last) = news.last() else {
            return;
        };
        self.newest = last.sequence;
        self.revocations.extend(news.iter().map(|one| ((one.user_id, one.login_id), *one)));
        self.revocations.retain(|_, one| one.expires_millis >= now.as_millis());
    }
}

#[cfg(test)]
mod tests {
    use common::ids::UserId;
    use common::time::ManualTime;
    use proto::registry::v1 as wire;
    use proto::ticket::SigningKey;

    use super::*;

    fn key() -> SigningKey {
        SigningKey::from_seed(KeyId::new(1), &[4; 32]).unwrap()
    }

    fn rules(names_time_millis: u64, revocations: &[Revocation]) -> TicketRules {
        let key = key().verifying_key();
        TicketRules {
            names_time_millis,
            keys: vec![wire::VerifyingKey { key_id: key.id().get(), key: key.public().to_vec().into() }],
            revocations: revocations.to_vec(),
            ..TicketRules::default()
        }
    }

    fn ticket(principal: Principal) -> Vec<u8> {
        key().sign(&Body {
            expires_millis: 5_000,
            user_id: principal.user.get(),
            token_generation: principal.generation,
            login_id: principal.login,
            ..Body::default()
        })
    }

    fn principal(user: u64, generation: u64, login: u64) -> Principal {
        Principal { user: UserId::new(user), generation, login }
    }

    #[test]
    fn tickets_are_checked_at_the_names_layers_time() {
        let time = ManualTime::default();
        let clock = time.clock();
        let view = NamesView::new(clock.clone());
        let ticket = ticket(principal(7, 1, 1));
        assert_eq!(view.verify(&ticket), Err(ticket::Error::UnknownKey));
        view.learn(clock.now(), rules(4_000, &[]));
        assert!(view.verify(&ticket).is_ok());
        time.advance(Duration::from_millis(1_000));
        assert_eq!(view.verify(&ticket), Err(ticket::Error::Expired));
        view.learn(clock.now(), rules(4_500, &[]));
        assert!(view.verify(&ticket).is_ok(), "the names group says that less time has passed");
        view.learn(clock.now(), rules(1, &[]));
        time.advance(Duration::from_millis(500));
        assert_eq!(view.verify(&ticket), Err(ticket::Error::Expired), "the names group's time must not go backwards");
    }

    #[test]
    fn ticket_of_a_later_timeline_is_refused_until_the_node_follows_it() {
        let clock = ManualTime::default().clock();
        let view = NamesView::new(clock.clone());
        let ticket = key().sign(&Body { expires_millis: 5_000, names_timeline: 9, ..Body::default() });
        view.learn(clock.now(), rules(0, &[]));
        assert_eq!(view.verify(&ticket), Err(ticket::Error::UnknownKey));
        // The first answer only discards the earlier view.
        (0..2).for_each(|_| view.learn(clock.now(), TicketRules { names_timeline: 9, ..rules(0, &[]) }));
        assert!(view.verify(&ticket).is_ok());
    }

    #[test]
    fn unsettled_time_expires_tickets_and_may_be_lost() {
        let clock = ManualTime::default().clock();
        let view = NamesView::new(clock.clone());
        let ticket = ticket(principal(7, 1, 1));
        view.learn(clock.now(), TicketRules { unsettled_millis: 60_000, ..rules(1_000, &[]) });
        assert_eq!(view.verify(&ticket), Err(ticket::Error::Expired));
        view.learn(clock.now(), rules(2_000, &[]));
        assert!(view.verify(&ticket).is_ok(), "restarted supernodes issue tickets at an earlier time");
    }

    fn rules_of_epoch(epoch: u64, names_time_millis: u64) -> TicketRules {
        TicketRules { names_epoch: Some(epoch), ..rules(names_time_millis, &[]) }
    }

    fn ticket_of_epoch(epoch: u64) -> Vec<u8> {
        key().sign(&Body { expires_millis: 45_000, names_epoch: Some(epoch), ..Body::default() })
    }

    #[test]
    fn ticket_outlives_a_failover_but_not_a_loss_of_time() {
        let clock = ManualTime::default().clock();
        let view = NamesView::new(clock.clone());
        view.learn(clock.now(), rules_of_epoch(5, 1_000));
        view.learn(clock.now(), rules_of_epoch(6, 2_000));
        assert!(view.verify(&ticket_of_epoch(5)).is_ok());
        view.learn(clock.now(), TicketRules { unsettled_millis: 60_000, ..rules_of_epoch(6, 2_000) });
        for epoch in [7, 8] {
            view.learn(clock.now(), rules_of_epoch(epoch, 3_000));
            assert_eq!(view.verify(&ticket_of_epoch(6)), Err(ticket::Error::Expired));
            assert!(view.verify(&ticket_of_epoch(7)).is_ok());
        }
    }

    #[test]
    fn restarted_node_refuses_tickets_of_earlier_epochs() {
        let clock = ManualTime::default().clock();
        let view = NamesView::new(clock.clone());
        view.learn(clock.now(), rules_of_epoch(6, 1_000));
        assert_eq!(view.verify(&ticket_of_epoch(5)), Err(ticket::Error::Expired));
        assert!(view.verify(&ticket_of_epoch(6)).is_ok());
        assert!(view.verify(&ticket(principal(7, 1, 1))).is_ok(), "supernodes of 0.4.0 name no epoch");
    }

    #[test]
    fn tickets_are_revoked_with_their_login() {
        let clock = ManualTime::default().clock();
        let view = NamesView::new(clock.clone());
        view.learn(clock.now(), rules(0, &[]));
        let all = [principal(7, 1, 1), principal(7, 2, 2), principal(7, 2, 3), principal(8, 1, 2)];
        let ended = || {
            all.map(|one| {
                let by_ticket = view.verify(&ticket(one)) == Err(ticket::Error::Revoked);
                assert_eq!(view.has_ended(&one), Some(by_ticket));
                by_ticket
            })
        };
        // This call caches the tickets. The revocations below must apply to them nevertheless.
        assert_eq!(ended(), [false; 4]);
        let all_of_user = Revocation { sequence: 4, user_id: 7, login_id: None, generation: 2, expires_millis: 9_000 };
        view.learn(clock.now(), rules(0, &[all_of_user]));
        assert_eq!(ended(), [true, false, false, false]);
        let one = Revocation { sequence: 6, login_id: Some(2), generation: 0, expires_millis: 50, ..all_of_user };
        view.learn(clock.now(), rules(0, &[one]));
        assert_eq!(ended(), [true, true, false, false]);
        assert_eq!(view.revocations_known(), 6);
        // An answer without revocations prunes nothing. The next revocation prunes the expired one.
        view.learn(clock.now(), rules(51, &[]));
        assert_eq!(ended(), [true, true, false, false]);
        view.learn(clock.now(), rules(51, &[Revocation { sequence: 7, user_id: 9, ..all_of_user }]));
        assert_eq!(view.view.read().ended.revocations.len(), 2);
    }

    #[test]
    fn answers_of_another_names_group_are_forgotten() {
        let clock = ManualTime::default().clock();
        let view = NamesView::new(clock.clone());
        let of = |group: u8, rules| TicketRules { names_group_id: vec![group; 16].into(), ..rules };
        let ended = Revocation { sequence: 4, user_id: 7, login_id: None, generation: 2, expires_millis: 99_000 };
        view.learn(clock.now(), of(1, rules(9_000, &[ended])));
        view.learn(clock.now(), of(2, rules(0, &[])));
        assert_eq!((view.is_current(), view.revocations_known()), (false, 0));
        view.learn(clock.now(), of(2, rules(0, &[])));
        assert!(view.verify(&ticket(principal(7, 1, 1))).is_ok());
    }

    #[test]
    fn stale_or_incomplete_view_accepts_nothing() {
        let time = ManualTime::default();
        let clock = time.clock();
        let view = NamesView::new(clock.clone());
        let one = principal(7, 1, 1);
        let (good, unknown) = ((true, Some(false)), (false, None));
        let found = || (view.verify(&ticket(one)).is_ok(), view.has_ended(&one));
        assert_eq!(found(), unknown);
        // The login's state stays unknown while there are more revocations to fetch.
        view.learn(clock.now(), TicketRules { more: true, ..rules(0, &[]) });
        assert_eq!(found(), unknown);
        let asked = clock.now();
        time.advance(Duration::from_secs(1));
        view.learn(asked, rules(0, &[]));
        assert_eq!(found(), good);
        // If a login ends just after the request is sent, the node refuses the login 8 s later, as `docs/security.md`
        // promises.
        time.advance(Duration::from_secs(7));
        assert_eq!(found(), unknown);
        assert_eq!(view.verify(&ticket(one)), Err(ticket::Error::UnknownKey));
        view.learn(clock.now(), rules(0, &[]));
        assert_eq!(found(), good);
    }
}
