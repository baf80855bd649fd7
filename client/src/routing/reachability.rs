//! Calls to one particular server, rather than to any member of its group.

use std::time::Duration;

use common::tls::Role;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use proto::control::Rpc;
use proto::names::v1::{HelloReply, HelloRequest};

use super::{CallSpec, RemoteGroup, Router};

const PING_TIMEOUT: Duration = Duration::from_secs(2);
const GREETING_TIMEOUT: Duration = Duration::from_secs(1);

impl Router {
    /// The control address of each supernode. Excludes configured addresses, which may be aliases or outdated.
    pub(crate) fn supernode_addresses(&self) -> Vec<String> {
        self.entry.supernodes.lock().clone()
    }

    /// Whether the server at `address` answers on a direct connection.
    pub(crate) async fn reaches(&self, role: &Role, address: &str) -> bool {
        self.groups.find_unreachable(role, &[address.to_owned()], PING_TIMEOUT).await.is_empty()
    }

    /// Replaces the `reply` of a supernode that sees no leader by that of one that does, if there is one. Cluster time
    /// stands still on a supernode that is cut off, so the leader would refuse idempotency keys made from it.
    pub(super) fn current_greeting<'a>(
        &'a self,
        request: &'a HelloRequest,
        reply: HelloReply,
    ) -> BoxFuture<'a, HelloReply> {
        let has_leader = |reply: &HelloReply| reply.supernodes.iter().any(|member| member.leader);
        Box::pin(async move {
            if has_leader(&reply) {
                return reply;
            }
            let mut answers = FuturesUnordered::new();
            for member in &reply.supernodes {
                answers.push(self.ask_server(Role::Supernode, &member.control, GREETING_TIMEOUT, request.clone()));
            }
            while let Some(answer) = answers.next().await {
                if let Some(current) = answer.filter(has_leader) {
                    return current;
                }
            }
            reply.clone()
        })
    }

    /// Makes one attempt at `address`, and follows a redirect. `None` if that fails, or takes longer than `timeout`.
    pub(crate) async fn ask_server<Q: Rpc>(
        &self,
        role: Role,
        address: &str,
        timeout: Duration,
        request: Q,
    ) -> Option<Q::Reply> {
        let server = RemoteGroup::new(address, role, vec![address.to_owned()]);
        let spec = CallSpec { give_up_after: Some(Duration::ZERO), ..CallSpec::member("ask one server", &server) };
        self.settings.seams.clock.timeout(timeout, self.ask(spec.within(timeout), request)).await?.ok()
    }
}
