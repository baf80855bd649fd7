//! [`Filesystem`], and the owners among which its state is divided.
//!
//! Invariant: every call may be dropped at any await. A call changes the state only after its last request has
//! succeeded. Work that must finish, such as a publication, runs in a task of its own.

use std::ops::Deref;
use std::sync::Arc;

use crate::context::Context;
use crate::delegation::Delegator;
use crate::error::Result;
use crate::files::OpenFiles;
use crate::kernel::KernelCache;
use crate::locks::Locks;
use crate::names::NameCache;
use crate::publish::Publisher;
use crate::recovery::Recovery;
use crate::registration::Registration;
use crate::report::Space;
use crate::servers::Servers;
use crate::state::node::NodeId;
use crate::state::reliance::SessionId;
use crate::unix_users::UnixUsers;

/// A mounted directory. Its methods correspond to the requests of FUSE, and must run inside a tokio runtime.
#[derive(Clone)]
pub struct Filesystem {
    owners: Arc<Owners>,
    /// The session of the program that calls.
    pub(crate) session: SessionId,
}

/// Each uses only those before it.
pub struct Owners {
    pub(crate) context: Arc<Context>,
    pub(crate) servers: Arc<Servers>,
    pub(crate) recovery: Arc<Recovery>,
    pub(crate) registration: Arc<Registration>,
    pub(crate) locks: Arc<Locks>,
    pub(crate) publisher: Arc<Publisher>,
    pub(crate) delegator: Arc<Delegator>,
    pub(crate) names: Arc<NameCache>,
    pub(crate) files: Arc<OpenFiles>,
    pub(crate) unix_users: UnixUsers,
}

impl Deref for Filesystem {
    type Target = Owners;

    fn deref(&self) -> &Owners {
        &self.owners
    }
}

impl Filesystem {
    pub(crate) fn new(context: Arc<Context>, servers: Arc<Servers>, registration: Arc<Registration>) -> Self {
        let recovery = Arc::new(Recovery::new(&context, &servers));
        let locks = Arc::new(Locks::new(&context, &servers, &registration));
        let publisher = Arc::new(Publisher::new(&context, &servers, &recovery, &locks));
        let delegator = Arc::new(Delegator::new(&context, &servers, &locks, &publisher));
        let names = Arc::new(NameCache::new(&context, &servers, &delegator));
        let files = Arc::new(OpenFiles::new(&context, &servers, &locks, &publisher));
        let unix_users = UnixUsers::new(&context, &servers, &registration);
        let owners =
            Owners { context, servers, recovery, registration, locks, publisher, delegator, names, files, unix_users };
        Self { owners: Arc::new(owners), session: SessionId::default() }
    }

    /// The same mount, for the calls of a program in `session`. Its changes rely on the locks of that session.
    #[must_use]
    pub fn in_session(self, session: SessionId) -> Self {
        Self { session, ..self }
    }

    /// The id under which the supernodes know this mount.
    pub fn id(&self) -> u64 {
        self.servers.id
    }

    /// Makes the mount notify `kernel` of outdated names and content. Only the first call has an effect.
    pub fn set_kernel(&self, kernel: Arc<dyn KernelCache>) {
        self.context.set_kernel(kernel);
    }

    /// Waits for `work` until the servers have accepted no data for the outage timeout.
    pub fn while_progressing<T>(&self, work: impl Future<Output = Result<T>>) -> impl Future<Output = Result<T>> {
        self.servers.wait_patiently(work, || self.context.counts.lock().uploaded_bytes)
    }

    /// The answer to `statfs` for the mounted directory.
    pub async fn space(&self) -> Result<Space> {
        self.space_at(NodeId::ROOT).await
    }

    /// The answer to `statfs` for any node. The quotas above it count.
    pub async fn space_at(&self, id: NodeId) -> Result<Space> {
        self.publisher.space(id).await
    }

    /// `fsync` of a directory: waits until all names and all closed files are published. Fails if a file was refused
    /// after it had been closed, and no such call has reported that.
    pub async fn sync_directory(&self) -> Result<()> {
        self.publisher.sync().await
    }
}
