//! Exchanges a client's access key for a ticket, and renews the ticket for as long as the connection lasts.

use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::ids::Epoch;
use common::time::Instant;
use proto::AUTHORIZATION_HEADER;
use proto::access::v1::LoginWithKeyRequest;
use proto::control::{CallSpec, MemberChannel, Patience, Rpc};
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::{OpenStoreReply, OpenStoreRequest};
use tonic::metadata::AsciiMetadataValue;

use crate::node::Node;

/// Long enough for an election among the supernodes.
const PATIENCE: Patience = Patience::of(Duration::from_secs(4));
/// The wait after a renewal that could not reach the supernodes.
const RENEW_AGAIN: Duration = Duration::from_secs(5);

pub(super) struct Login {
    key: LoginWithKeyRequest,
    /// The name of the store. If it is empty, the supernodes open the store to which the access key is limited.
    store: String,
    token: AsciiMetadataValue,
    ticket: Bytes,
    renew_at: Instant,
    /// The epoch of the supernodes when the ticket was last used.
    names_epoch: Option<Epoch>,
}

impl Login {
    /// `user` is `KEY_ID` or `KEY_ID@STORE`.
    pub(super) async fn new(node: &Node, user: &str, secret: &str) -> Result<Self, RpcError> {
        let (id, store) = user.split_once('@').unwrap_or((user, ""));
        let key = LoginWithKeyRequest { access_key_id: id.to_owned(), secret_access_key: secret.to_owned() };
        let token = fetch_token(node, &key).await?;
        let mut login = Self {
            key,
            store: store.to_owned(),
            token,
            ticket: Bytes::new(),
            renew_at: Instant::default(),
            names_epoch: node.cluster.names_epoch(),
        };
        login.renew(node).await.map(|()| login)
    }

    /// Returns a ticket, and renews it first if that is due. While the supernodes are unreachable, returns the last
    /// ticket that they issued.
    pub(super) async fn ticket(&mut self, node: &Node) -> Result<Bytes, RpcError> {
        // Any node may refuse a ticket of an earlier epoch, and a Redis client cannot ask for a new one.
        let names_epoch = node.cluster.names_epoch();
        if names_epoch != self.names_epoch {
            self.names_epoch = names_epoch;
            self.renew_at = Instant::default();
        }
        if node.seams.clock.now() >= self.renew_at {
            match self.renew(node).await {
                Err(error) if error.kind.is_passing() && node.authorize(&self.ticket).is_ok() => {
                    self.renew_at = node.seams.clock.now() + RENEW_AGAIN;
                }
                outcome => outcome?,
            }
        }
        Ok(self.ticket.clone())
    }

    async fn renew(&mut self, node: &Node) -> Result<(), RpcError> {
        let opened = match self.open_store(node).await {
            // The token has expired, or a password change has ended all logins of the user.
            Err(error) if error.kind == Kind::Denied => {
                self.token = fetch_token(node, &self.key).await?;
                self.open_store(node).await?
            }
            opened => opened?,
        };
        if opened.cluster != node.cluster.name() {
            let message = format!("the store is in cluster {}, not in {}", opened.cluster, node.cluster.name());
            let error = RpcError::new(Kind::Invalid, ErrorCode::WrongCluster, message);
            return Err(error.hint("`dbfs kv info` shows its addresses"));
        }
        self.ticket = opened.ticket;
        self.renew_at = node.seams.clock.now() + Duration::from_millis(opened.expires_in_millis / 2);
        Ok(())
    }

    async fn open_store(&self, node: &Node) -> Result<OpenStoreReply, RpcError> {
        let send = |member: MemberChannel| {
            let mut request = member.request(OpenStoreRequest { name: self.store.clone() }.encode_request());
            request.metadata_mut().insert(AUTHORIZATION_HEADER, self.token.clone());
            member.send(OpenStoreRequest::PATH, request)
        };
        let call = CallSpec::any("open store", node.cluster.supernodes());
        node.peers.ask_with::<OpenStoreRequest>(call, PATIENCE, &send).await.map_err(name_supernodes)
    }
}

/// A Redis client would take a bare connection error for a fault of the store.
fn name_supernodes(mut error: RpcError) -> RpcError {
    if error.kind.is_passing() {
        error.message = format!("the supernodes cannot check the access key: {}", error.message);
    }
    error
}

/// Returns the value of the authorization header.
async fn fetch_token(node: &Node, key: &LoginWithKeyRequest) -> Result<AsciiMetadataValue, RpcError> {
    let call = CallSpec::any("login", node.cluster.supernodes());
    let token = node.peers.ask(call, PATIENCE, key).await.map_err(name_supernodes)?.token;
    let header = format!("Bearer {token}").parse();
    header.map_err(|_| RpcError::new(Kind::Fatal, ErrorCode::Protocol, "the supernode sent a malformed token"))
}
