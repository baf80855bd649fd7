//! Calls to one particular server, rather than to any member of its group.

use std::time::Duration;

use common::tls::Role;
use proto::control::Rpc;

use super::{CallSpec, RemoteGroup, Router};

const PING_TIMEOUT: Duration = Duration::from_secs(2);

impl Router {
    /// The control address of each supernode. Excludes configured addresses, which may be aliases or outdated.
    pub(crate) fn supernode_addresses(&self) -> Vec<String> {
        self.entry.supernodes.lock().clone()
    }

    /// Whether the server at `address` answers on a direct connection.
    pub(crate) async fn reaches(&self, role: &Role, address: &str) -> bool {
        self.groups.find_unreachable(role, &[address.to_owned()], PING_TIMEOUT).await.is_empty()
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
