//! Forces folds, by resolving files like a client that does not support patches.

use common::random::Random;
use common::tls::Role;
use dbfs_tests::{Installation, until};
use proto::names::v1::names_client::NamesClient;
use proto::names::v1::{Entry, ResolveRequest};
use proto::trace::{TRACE_PARENT_HEADER, TraceParent};

use crate::mount::driver::block_on;
use crate::rights::callers::Caller;
use crate::rights::calls::login;

/// Has the rights of the administrator.
#[derive(Clone)]
pub(crate) struct OldReader {
    caller: Caller,
    supernodes: Vec<String>,
}

impl OldReader {
    pub(crate) fn new(installation: &Installation) -> Self {
        let supernodes = installation.processes.iter().filter(|it| it.role == dbfs_tests::Role::Supernode);
        let supernodes: Vec<_> = supernodes.map(|it| it.control.clone()).collect();
        let password = installation.admin_password();
        let mut caller = Caller::client(installation, "admin", &[]);
        let mut candidates = supernodes.iter().cycle();
        let reply = until("a login at the leader", || {
            let address = candidates.next().unwrap();
            block_on(async {
                let mut names = NamesClient::new(caller.channel(address, &Role::Supernode));
                names.login(login("admin", &password)).await
            })
        });
        caller.token = reply.into_inner().token;
        Self { caller, supernodes }
    }

    /// Waits until the current version of `path` has no patches, and returns it.
    pub(crate) fn fold(&self, path: &str) -> Entry {
        let request =
            ResolveRequest { path: path.to_owned(), takes_content: true, part_offset: Some(0), ..Default::default() };
        // The leader recognizes the attempts of one read by their connection and their trace.
        let trace = TraceParent::new(&Random::seeded(1));
        let channels: Vec<_> =
            block_on(async { self.supernodes.iter().map(|it| self.caller.channel(it, &Role::Supernode)).collect() });
        let mut index = 0;
        let reply = until(&format!("the fold of {path}"), || {
            let mut request = self.caller.request(request.clone());
            request.metadata_mut().insert(TRACE_PARENT_HEADER, trace.header());
            let mut names = NamesClient::new(channels[index].clone());
            let outcome = block_on(async { names.resolve(request).await });
            if outcome.as_ref().is_err_and(|status| status.code() != tonic::Code::ResourceExhausted) {
                index = (index + 1) % channels.len();
            }
            outcome.map(tonic::Response::into_inner).map_err(|status| status.to_string())
        });
        assert_eq!(reply.patches, None, "{path}");
        reply.entry.unwrap()
    }
}
