//! Makes the client's first contact with the installation, at a supernode or a chunkserver.
//!
//! A client first assumes that its configured addresses belong to supernodes, and sends `Hello` to them. If a server
//! presents a chunkserver's certificate instead, the client asks that node for the addresses of the supernodes. A
//! client that is configured with only supernodes therefore makes no additional call.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use common::error::Kind;
use common::tls::Role;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::control::Answer;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as names;
use proto::overlay::v1 as wire;

use super::home::Home;
use super::{Attempt, CallSpec, Cluster, RemoteGroup, Router};
use crate::error::Error;

impl Router {
    /// Sends `Hello` to a supernode, and finds the home cluster if a configured address belongs to a chunkserver. After
    /// one success, further calls do nothing.
    pub(crate) fn ensure_discovered(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            if self.entry.is_complete.load(Ordering::Relaxed) {
                return Ok(());
            }
            let found = Mutex::new(None);
            let stop_at_chunkserver = |attempt: Attempt| -> Answer<'_, Bytes> {
                let (found, address) = (&found, attempt.address().to_owned());
                Box::pin(async move {
                    let reply = attempt.send().await;
                    match reply.is_err().then(|| self.groups.other_role_at(&address, &Role::Supernode)) {
                        Some(Some(role @ Role::Chunkserver(_))) => {
                            *found.lock() = Some((address, role));
                            Err(RpcError::new(Kind::Invalid, ErrorCode::Untrusted, "the address is a chunkserver's")
                                .into())
                        }
                        _ => reply,
                    }
                })
            };
            let greeted = self.hello_with(Some(&stop_at_chunkserver)).await;
            match found.into_inner() {
                None => greeted?,
                Some((address, role)) => {
                    Box::pin(self.discover(address, role)).await?;
                    Box::pin(self.hello()).await?
                }
            };
            self.entry.is_complete.store(true, Ordering::Relaxed);
            Ok(())
        })
    }

    /// Asks a chunkserver for its cluster and the supernodes. Tries `address`, then the other configured addresses.
    async fn discover(&self, address: String, role: Role) -> Result<(), Error> {
        let mut entries = vec![address];
        let group = RemoteGroup::new("chunkservers", role, [&entries[..], &self.settings.supernodes].concat());
        let spec = CallSpec::member("discover", &group);
        let reply = self.ask(spec, wire::DiscoverRequest {}).await?;
        let location = reply.cluster.ok_or_else(|| Error::protocol("a chunkserver without a cluster"))?;
        entries.extend(location.members.iter().map(|member| member.control.clone()));
        self.supernodes().correct_seeds(&entries, &reply.supernodes);
        *self.entry.home.lock() = Some(Home { location, host: reply.host, zone: reply.zone });
        Ok(())
    }

    /// Updates the members of the home cluster, if `location` describes it.
    pub(super) fn update_home_members(&self, location: &names::ClusterLocation) {
        if let Some(home) = self.entry.home.lock().as_mut().filter(|it| it.location.cluster_id == location.cluster_id) {
            home.location.clone_from(location);
        }
    }

    /// Calls `read` with the client's [`Home`]. Returns `None` if the client first connected to a supernode.
    pub(crate) fn with_home<T>(&self, read: impl FnOnce(&Home) -> T) -> Option<T> {
        self.entry.home.lock().as_ref().map(read)
    }

    /// The id of the home cluster; empty if there is none.
    pub(crate) fn home_id(&self) -> Bytes {
        self.with_home(|home| home.location.cluster_id.clone()).unwrap_or_default()
    }

    pub(crate) fn home_cluster(&self) -> Result<Option<Arc<Cluster>>, Error> {
        self.with_home(|home| home.location.clone()).map(|location| self.cluster(&location)).transpose()
    }
}
