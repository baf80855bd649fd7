//! Decides which idempotency keys are accepted (P4).
//!
//! Invariant: as long as a key is accepted, all records written under it exist. Keys created before a committed cutoff
//! time are refused. The cutoff only rises, and a key's records are deleted only once the key is refused
//! ([`may_forget`]). A leader's `dedupe_window` determines how far that leader raises the cutoff. Nothing else here
//! depends on a leader's configuration. All times are cluster time of the names group.

use std::time::Duration;

use common::error::Kind;
use common::time::ClusterTime;
use proto::error::ErrorCode;

use super::refusal::Refusal;

/// How far in the future a key's creation time may lie: clients extrapolate the cluster time from an earlier reply.
pub(crate) const BIRTH_SLACK: Duration = Duration::from_secs(60);

/// Checks whether an unknown key may start an operation at `now`. The key was created at `born`; keys created before
/// `refused_before` are refused.
/// Errors: `Invalid`: the key is so old that its records may have been deleted, or it was created in the future.
pub(crate) fn admit(born: ClusterTime, now: ClusterTime, refused_before: ClusterTime) -> Result<(), Refusal> {
    if born > now + BIRTH_SLACK {
        return Err(Refusal::invalid(
            ErrorCode::KeyFromFuture,
            "the creation time of the idempotency key is in the future",
        )
        .hint("take the cluster time from a reply of this installation to Hello"));
    }
    if born < refused_before {
        return Err(Refusal::new(
            Kind::Invalid,
            ErrorCode::KeyExpired,
            "the idempotency key is older than the dedupe window: whether it was used is no longer known",
        )
        .hint("check whether the request was applied before you send it with a new key"));
    }
    Ok(())
}

/// Whether a record may be deleted. Its operation ended at `ended`, and its key was created at `born`. Both times must
/// be before the cutoff. The check of `ended` keeps the record for a full dedupe window after the operation, for
/// callers that look it up without the key.
pub(crate) fn may_forget(born: ClusterTime, ended: ClusterTime, refused_before: ClusterTime) -> bool {
    born.max(ended) < refused_before
}

/// The cutoff that a leader with this dedupe `window` proposes. The cutoff is never later than `open`, the creation
/// time of the oldest key in use.
pub(crate) fn proposed_cutoff(now: ClusterTime, window: Duration, open: Option<ClusterTime>) -> ClusterTime {
    let window = u64::try_from(window.as_millis()).unwrap_or(u64::MAX);
    let wanted = ClusterTime::from_millis(now.as_millis().saturating_sub(window));
    open.map_or(wanted, |born| wanted.min(born))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> ClusterTime {
        ClusterTime::from_millis(seconds * 1000)
    }

    #[test]
    fn key_is_admitted_only_within_its_time_window() {
        let code = |born, now, from| admit(at(born), at(now), at(from)).map_err(|refusal| refusal.code().to_owned());
        assert_eq!(code(10, 10, 0), Ok(()));
        assert_eq!(code(10, 9_999, 10), Ok(()));
        assert_eq!(code(10, 11, 11), Err("E_KEY_EXPIRED".to_owned()));
        assert_eq!(code(70, 10, 0), Ok(()));
        assert_eq!(code(71, 10, 0), Err("E_KEY_FROM_FUTURE".to_owned()));
    }

    #[test]
    fn nothing_is_forgotten_while_its_key_is_accepted() {
        for born in 0..20 {
            for from in 0..20 {
                let forgotten = may_forget(at(born), at(5), at(from));
                let refused = admit(at(born), at(20), at(from)).is_err();
                assert!(!forgotten || refused, "born at {born}, refused before {from}");
            }
        }
        assert!(!may_forget(at(1), at(9), at(9)), "it ended too recently");
    }

    #[test]
    fn key_expiry_does_not_advance_past_a_key_in_use() {
        let window = Duration::from_secs(100);
        assert_eq!(proposed_cutoff(at(50), window, None), at(0));
        assert_eq!(proposed_cutoff(at(500), window, None), at(400));
        assert_eq!(proposed_cutoff(at(500), window, Some(at(450))), at(400));
        assert_eq!(proposed_cutoff(at(500), window, Some(at(300))), at(300));
    }
}
