//! WebDAV locks, which the supernodes keep as registrations (`PathLock` in `mounts.proto`).
//!
//! A token is no secret: it is the registration's id, and works only for the lock's user.

use axum::http::StatusCode;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::mounts::v1::{MountDescription, PathLock, RegisterRequest, Step};

use crate::auth::Caller;
use crate::problem::Problem;

#[derive(Clone)]
pub(super) struct Lock {
    pub(super) id: u64,
    pub(super) user: String,
    pub(super) path: RemotePath,
    pub(super) terms: PathLock,
}

impl Lock {
    pub(super) fn token(&self) -> String {
        format!("opaquelocktoken:00000000-0000-8000-{:04x}-{:012x}", self.id >> 48, self.id & ((1 << 48) - 1))
    }

    pub(super) fn covers(&self, path: &RemotePath) -> bool {
        self.path == *path || (self.terms.deep && self.path.contains(path))
    }

    /// Takes, renews or releases the lock.
    pub(super) async fn register(&self, caller: &Caller, step: Step) -> Result<(), Problem> {
        let mount = MountDescription {
            path: self.path.to_string(),
            host: caller.exchange.address.to_string(),
            directory: super::url::PREFIX.to_owned(),
            lock: Some(self.terms.clone()),
            ..MountDescription::default()
        };
        let request =
            RegisterRequest { mount_id: self.id, step: step.into(), mount: Some(mount), ..Default::default() };
        match caller.mounts().register(request).await.map_err(Problem::from) {
            Err(problem) if problem.code == ErrorCode::LeaseLost => {
                Err(Problem { status: StatusCode::PRECONDITION_FAILED, ..problem })
            }
            outcome => outcome.map(drop),
        }
    }

    pub(super) fn refusal(&self) -> Problem {
        Problem::new(StatusCode::LOCKED, ErrorCode::Leased, format!("{} is locked by {}", self.path, self.user))
            .hint("send the lock's token in the If header, or wait until the lock expires")
    }
}

/// The locks that cover `path`, and with `below` those below it.
pub(super) async fn find(caller: &Caller, path: &RemotePath, below: bool) -> Result<Vec<Lock>, Problem> {
    let mut locks = Vec::new();
    for status in caller.mounts().path_locks(path, below).await? {
        let MountDescription { path, lock, .. } = status.mount.unwrap_or_default();
        let terms = lock.unwrap_or_default();
        locks.push(Lock { id: status.mount_id, user: status.user, path: path.parse()?, terms });
    }
    Ok(locks)
}
