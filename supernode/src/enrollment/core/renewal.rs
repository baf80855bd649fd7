//! Decides the content of a certificate, and when it is issued again.

use std::time::Duration;

use common::time::WallTime;
use common::tls::{CertificateContent, Role};

/// The certificate that would be issued at `now`. Its validity starts in the past, so a slow clock does not reject it.
///
/// That of a supernode does not expire: it holds the CA's key anyway, and nothing can be renewed until the supernodes
/// have elected a leader.
pub(crate) fn content(role: Role, hosts: &[String], lifetime: Duration, now: WallTime) -> CertificateContent {
    let lasting = CertificateContent::new(role, hosts);
    if lasting.role == Role::Supernode {
        return lasting;
    }
    let valid_from = lasting.valid_from;
    CertificateContent { valid_from, ..lasting.valid_for(lifetime, now) }
}

/// Whether `current` has the role and hosts of `fresh`, and between a third and all of its lifetime.
pub(crate) fn is_good(mut current: CertificateContent, fresh: &CertificateContent, now: WallTime) -> bool {
    let left = |content: &CertificateContent| content.valid_until.as_millis().saturating_sub(now.as_millis());
    current.hosts.sort();
    current.role == fresh.role
        && current.hosts == fresh.hosts
        && current.valid_from <= now
        && (left(fresh) / 3..=left(fresh)).contains(&left(&current))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_renewed_in_its_last_third_and_if_it_lasts_too_long() {
        let day = |number: u64| WallTime::from_millis((20_000 + number) * 86_400_000);
        let is_good_on = |role: Role, today: u64, lifetime_days: u64| {
            let issued = content(role.clone(), &[], Duration::from_secs(90 * 86_400), day(0));
            is_good(issued, &content(role, &[], Duration::from_secs(lifetime_days * 86_400), day(today)), day(today))
        };
        assert_eq!([0, 60, 61, 500].map(|today| is_good_on(Role::Gateway, today, 90)), [true, true, false, false]);
        assert!(!is_good_on(Role::Gateway, 1, 30));
        assert!(is_good_on(Role::Supernode, 500, 30));
    }
}
