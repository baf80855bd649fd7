//! Reloads a process's certificates while it runs: on request (SIGHUP), and when the files change.
//!
//! Invariant: if the identity on disk is unusable, the process keeps its current identity. After a reload, new
//! connections use the new identity. Existing connections continue until they reach their maximum age, which is at most
//! an hour.

use std::path::Path;
use std::time::Duration;

use tokio::sync::watch;

use crate::time::Clock;
use crate::tls::Identity;

/// How often to check the files when no reload is requested.
const PERIOD: Duration = Duration::from_secs(5);
/// The files of an identity.
const FILES: [&str; 3] = ["ca.pem", "node.pem", "node.key"];

/// A cloneable handle that requests a reload of the process's certificates, and of a node's disks.
#[derive(Clone, Debug, Default)]
pub struct Reload(watch::Sender<u64>);

impl Reload {
    /// Returns a receiver that is notified of each reload request.
    pub fn requests(&self) -> watch::Receiver<u64> {
        self.0.subscribe()
    }

    /// Requests a reload.
    pub fn request(&self) {
        self.0.send_modify(|count| *count += 1);
    }
}

/// Passes the identity in `directory` to `replace` whenever its files change or `reload` is requested. After a failure,
/// calls `failed` and retries at the next check. If the files already differ from `in_use`, for example because
/// they changed while the process was starting, the first check replaces the identity. Runs until it is dropped.
pub async fn follow_identity<F>(
    directory: &Path,
    in_use: &Identity,
    reload: &Reload,
    clock: &Clock,
    replace: impl Fn(Identity) -> F,
    failed: impl Fn(),
) where
    F: Future<Output = Result<(), Box<dyn std::error::Error + Send + Sync>>>,
{
    let mut requests = reload.requests();
    let mut seen = hash_identity_files(directory)
        .filter(|_| Identity::load(directory).is_ok_and(|on_disk| on_disk.is_same_as(in_use)));
    let mut logged = None;
    loop {
        let is_asked = tokio::select! {
            // Never an error: the sender lives as long as `reload`.
            _ = requests.changed() => true,
            () = clock.sleep(PERIOD) => false,
        };
        let now = hash_identity_files(directory);
        if !is_asked && now == seen {
            continue;
        }
        let replaced = match Identity::load(directory) {
            Ok(identity) => replace(identity).await,
            Err(error) => Err(error.into()),
        };
        match replaced {
            Ok(()) => {
                (seen, logged) = (now, None);
                tracing::info!(directory = %directory.display(), "identity reloaded; new connections use it");
            }
            // The files may be only partly replaced so far, so the next check tries again.
            Err(error) => {
                failed();
                let error = Some(crate::error::chain(&*error));
                if error != logged {
                    let directory = directory.display();
                    tracing::error!(%directory, error, "cannot use the identity on disk: keeping the current one");
                    logged = error;
                }
            }
        }
    }
}

/// Digests of the files; `None` if one of them cannot be read.
fn hash_identity_files(directory: &Path) -> Option<Vec<blake3::Hash>> {
    let digest = |name: &&str| Some(blake3::hash(&std::fs::read(directory.join(name)).ok()?));
    FILES.iter().map(digest).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;
    use crate::task;
    use crate::time::ManualTime;
    use crate::tls::{ALPN_CONTROL, Authority, Reloadable, Role};

    #[tokio::test]
    async fn an_identity_is_replaced_on_request_and_when_it_changes_but_never_by_a_broken_one() {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        let own = directory.path().join("own");
        authority.issue(&Role::Supernode, &[], &own).unwrap();
        let first = Identity::load(&own).unwrap();
        let (in_use, tls) = (first.clone(), Reloadable::new(first.server_config(ALPN_CONTROL).unwrap()));
        let (reload, time, failures) = (Reload::default(), ManualTime::default(), Arc::new(AtomicU64::new(0)));
        let following = task::spawn({
            let (own, reload, clock, tls) = (own.clone(), reload.clone(), time.clock(), tls.clone());
            let failures = Arc::clone(&failures);
            async move {
                let replace = |identity: Identity| {
                    let tls = tls.clone();
                    async move {
                        tls.replace(identity.server_config(ALPN_CONTROL)?);
                        Ok(())
                    }
                };
                let failed = || {
                    failures.fetch_add(1, Ordering::Relaxed);
                };
                follow_identity(&own, &in_use, &reload, &clock, replace, failed).await;
            }
        });
        let replaced = async |before: &Arc<rustls::ServerConfig>| {
            for _ in 0..10_000 {
                tokio::task::yield_now().await;
                if !Arc::ptr_eq(before, &tls.current()) {
                    return true;
                }
            }
            false
        };
        let before = tls.current();
        while reload.0.receiver_count() == 0 {
            tokio::task::yield_now().await;
        }
        reload.request();
        assert!(replaced(&before).await, "a request");
        let before = tls.current();
        authority.issue(&Role::Supernode, &[], &own).unwrap();
        time.advance(PERIOD);
        assert!(replaced(&before).await, "new files");
        let before = tls.current();
        assert_eq!(failures.load(Ordering::Relaxed), 0);
        let whole = std::fs::read(own.join("node.pem")).unwrap();
        let breakages: [&dyn Fn(); 2] =
            [&|| std::fs::write(own.join("node.pem"), &whole[..whole.len() / 3]).unwrap(), &|| {
                std::fs::remove_file(own.join("node.pem")).unwrap()
            }];
        for (count, break_it) in (1..).zip(breakages) {
            break_it();
            time.advance(PERIOD);
            while failures.load(Ordering::Relaxed) < count {
                tokio::task::yield_now().await;
            }
            assert!(Arc::ptr_eq(&before, &tls.current()), "a broken file must not replace the identity");
        }
        std::fs::write(own.join("node.pem"), whole).unwrap();
        reload.request();
        assert!(replaced(&before).await, "whole again");
        following.abort();
    }

    #[tokio::test]
    async fn a_certificate_that_was_renewed_during_the_start_is_loaded() {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        let own = directory.path().join("own");
        authority.issue(&Role::Supernode, &[], &own).unwrap();
        let in_use = Identity::load(&own).unwrap();
        authority.issue(&Role::Supernode, &["other.example".to_owned()], &own).unwrap();
        let (reload, time, loaded) = (Reload::default(), ManualTime::default(), parking_lot::Mutex::new(None));
        let replace = |identity: Identity| {
            *loaded.lock() = Some(identity);
            std::future::ready(Ok(()))
        };
        let clock = time.clock();
        let mut following = std::pin::pin!(follow_identity(&own, &in_use, &reload, &clock, replace, || {}));
        for _ in 0..2 {
            tokio::select! {
                biased;
                () = &mut following => unreachable!(),
                () = tokio::task::yield_now() => time.advance(PERIOD),
            }
        }
        let loaded = loaded.lock().clone().expect("the renewed certificate was not loaded");
        assert!(loaded.public_key() == in_use.public_key() && !loaded.has_certificate_of(&in_use));
    }
}
