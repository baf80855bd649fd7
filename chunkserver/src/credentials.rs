//! TLS configurations built from the identity on disk, and rebuilt when the identity is replaced.

use common::tls::{self, ALPN_BULK, ALPN_CONTROL, Identity, Reloadable};
use rustls::ClientConfig;

/// Server TLS configurations for both planes, and the client configuration for the data plane. The Raft group owns the
/// client configuration for the control plane ([`consensus::Group::client_tls`]).
#[derive(Clone)]
pub(crate) struct Credentials {
    pub(crate) control_server: Reloadable,
    pub(crate) data_server: Reloadable,
    pub(crate) data_client: Reloadable<ClientConfig>,
}

impl Credentials {
    /// The configurations for `identity`.
    /// Errors: its key does not belong to its certificate.
    pub(crate) fn from_identity(identity: &Identity) -> Result<Self, tls::Error> {
        Ok(Self {
            control_server: Reloadable::new(identity.server_config(ALPN_CONTROL)?),
            data_server: Reloadable::new(identity.server_config(ALPN_BULK)?),
            data_client: Reloadable::new(identity.client_config(ALPN_BULK)?),
        })
    }

    /// Uses `identity` for new incoming connections and `calling` for outgoing ones. `calling` must have a key that the
    /// other nodes already know.
    /// Errors: one of the identities cannot be used. In that case nothing has changed.
    pub(crate) fn replace(&self, identity: &Identity, calling: &Identity) -> Result<(), tls::Error> {
        let (control, data) = (identity.server_config(ALPN_CONTROL)?, identity.server_config(ALPN_BULK)?);
        self.data_client.replace(calling.client_config(ALPN_BULK)?);
        self.control_server.replace(control);
        self.data_server.replace(data);
        Ok(())
    }
}
