//! Serves several gRPC services on one server, dispatching by the first segment of the path. `messages.rs` bounds the
//! memory of their requests and replies.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::server::NamedService;

use super::messages::{self, Route};
use super::relay::Relay;
use super::revoked_keys::RevokedKeys;

/// A generated `...Server`.
pub trait GrpcService:
    Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send + 'static>
    + NamedService
    + Clone
    + Send
    + Sync
    + 'static
{
}

impl<S> GrpcService for S where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send + 'static>
        + NamedService
        + Clone
        + Send
        + Sync
        + 'static
{
}

/// The services of one server, by name. Cloning is cheap.
#[derive(Clone, Default)]
pub struct Routes {
    services: Arc<BTreeMap<&'static str, Arc<Route>>>,
    pub(super) relay: Option<Arc<Relay>>,
    pub(super) revoked_keys: RevokedKeys,
}

impl Routes {
    /// Creates an empty set of services, so every call fails with `UNIMPLEMENTED`.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds `service`, for clients. It replaces an earlier service of the same name.
    #[must_use]
    pub fn with<S: GrpcService>(self, service: S) -> Self {
        self.add(service, false)
    }

    /// Like [`Routes::with`], for callers with a certificate of the installation. Requests from gateways and from
    /// callers without a certificate are refused unread.
    #[must_use]
    pub fn with_internal<S: GrpcService>(self, service: S) -> Self {
        self.add(service, true)
    }

    /// Accepts tunnels to and from the other members of the server's group.
    #[must_use]
    pub fn with_relay(self, relay: Relay) -> Self {
        Self { relay: Some(Arc::new(relay)), ..self }
    }

    /// Makes the certificates for `revoked_keys` prove no role.
    #[must_use]
    pub fn with_revoked_keys(self, revoked_keys: RevokedKeys) -> Self {
        Self { revoked_keys, ..self }
    }

    fn add<S: GrpcService>(self, service: S, for_members: bool) -> Self {
        // Generated services are always ready: their `poll_ready` is `Ok(())`.
        self.with_route(S::NAME, Route::new(for_members, move |request| service.clone().call(request)))
    }

    pub(super) fn with_route(mut self, name: &'static str, route: Route) -> Self {
        Arc::make_mut(&mut self.services).insert(name, Arc::new(route));
        self
    }
}

impl Service<Request<Body>> for Routes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let name = request.uri().path().split('/').nth(1).unwrap_or_default();
        match self.services.get(name) {
            Some(route) => {
                let route = Arc::clone(route);
                Box::pin(async move { Ok(messages::answer(route, request).await) })
            }
            None => {
                let status = tonic::Status::unimplemented(format!("no service '{name}' here"));
                Box::pin(async move { Ok(status.into_http()) })
            }
        }
    }
}
