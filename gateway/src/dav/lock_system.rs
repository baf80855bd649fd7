//! The locks that `dav-server` sees during one request.

use std::fmt;
use std::time::Duration;

use dav_server::davpath::DavPath;
use dav_server::ls::{DavLock, DavLockSystem, LsFuture};
use futures::FutureExt;
use futures::future::ready;
use proto::mounts::v1::{PathLock, Step};
use xmltree::{Element, Namespace};

use super::backend::Backend;
use super::locks::Lock;
use super::{url, xml};
use crate::problem::Problem;

const LIFETIME_DEFAULT_SECONDS: u64 = 600;
/// The limit of the supernodes.
const LIFETIME_SECONDS_MAX: u64 = 3600;

impl fmt::Debug for Backend {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.target.path.fmt(formatter)
    }
}

impl Backend {
    /// The first wish of the Timeout header, within the limits.
    fn lifetime_millis(&self) -> u64 {
        let wishes = self.0.target.header("timeout").ok().flatten().unwrap_or_default().to_ascii_lowercase();
        let seconds = match wishes.split(',').next().unwrap_or_default().trim() {
            "infinite" => Some(LIFETIME_SECONDS_MAX),
            wish => wish.strip_prefix("second-").and_then(|number| number.parse().ok()),
        };
        seconds.unwrap_or(LIFETIME_DEFAULT_SECONDS).clamp(1, LIFETIME_SECONDS_MAX) * 1000
    }

    async fn register(&self, lock: &Lock, step: Step) -> Result<(), ()> {
        lock.register(&self.0.target.caller, step).await.map_err(|problem| self.fail(problem))
    }

    fn find_lock(&self, token: &str) -> Option<Lock> {
        self.0.known.locks.iter().find(|lock| lock.token() == token).cloned()
    }
}

/// `asked` is a path that the lock covers.
fn describe(lock: &Lock, asked: &DavPath) -> DavLock {
    let is_above = asked.as_bytes().len() > lock.path.as_str().len();
    let root = DavPath::new(&format!("{}/", url::format(&lock.path))).ok().filter(|_| is_above);
    DavLock {
        token: lock.token(),
        path: Box::new(root.unwrap_or_else(|| asked.clone())),
        principal: None,
        owner: xml::parse(lock.terms.owner.as_bytes()).ok().map(Box::new),
        timeout_at: None,
        timeout: Some(Duration::from_millis(lock.terms.lifetime_millis)),
        shared: lock.terms.shared,
        deep: lock.terms.deep,
    }
}

/// The library gives the element the prefix `D` without declaring it.
fn format_owner(owner: &Element) -> Result<String, Problem> {
    let mut owner = owner.clone();
    owner.namespaces.get_or_insert_with(Namespace::empty).force_put("D", "DAV:");
    xml::format(&owner)
}

impl DavLockSystem for Backend {
    fn lock(
        &self,
        path: &DavPath,
        _: Option<&str>,
        owner: Option<&Element>,
        _: Option<Duration>,
        shared: bool,
        deep: bool,
    ) -> LsFuture<'_, Result<DavLock, DavLock>> {
        let (target, owner) = (&self.0.target, owner.and_then(|it| format_owner(it).ok()).unwrap_or_default());
        let lock = Lock {
            id: (target.caller.exchange.gateway.seams.random.number() >> 1).max(1),
            user: target.caller.user.name.clone(),
            path: target.path.clone(),
            terms: PathLock { shared, deep, owner, lifetime_millis: self.lifetime_millis() },
        };
        let described = describe(&lock, path);
        Box::pin(async move {
            if self.register(&lock, Step::Begin).await.is_err() {
                return Err(described);
            }
            self.0.state.lock().taken = Some(lock);
            Ok(described)
        })
    }

    fn unlock(&self, _: &DavPath, token: &str) -> LsFuture<'_, Result<(), ()>> {
        let lock = self.find_lock(token);
        Box::pin(async move { self.register(&lock.ok_or(())?, Step::End).await })
    }

    fn refresh(&self, path: &DavPath, token: &str, _: Option<Duration>) -> LsFuture<'_, Result<DavLock, ()>> {
        let (lock, path) = (self.find_lock(token), path.clone());
        Box::pin(async move {
            let mut lock = lock.ok_or(())?;
            lock.terms.lifetime_millis = self.lifetime_millis();
            self.register(&lock, Step::Renew).await.map(|()| describe(&lock, &path))
        })
    }

    /// `Target::check_locks` has run before the library.
    fn check(&self, _: &DavPath, _: Option<&str>, _: bool, _: bool, _: &[String]) -> LsFuture<'_, Result<(), DavLock>> {
        ready(Ok(())).boxed()
    }

    fn discover(&self, path: &DavPath) -> LsFuture<'_, Vec<DavLock>> {
        let locks = &self.0.known.locks;
        let asked = locks.first().and_then(|_| url::parse(&path.with_prefix().as_url_string()).ok().flatten());
        let covering = locks.iter().filter(|lock| asked.as_ref().is_some_and(|asked| lock.covers(asked)));
        ready(covering.map(|lock| describe(lock, path)).collect()).boxed()
    }

    /// DELETE and MOVE never reach the library.
    fn delete(&self, _: &DavPath) -> LsFuture<'_, Result<(), ()>> {
        ready(Err(())).boxed()
    }
}
