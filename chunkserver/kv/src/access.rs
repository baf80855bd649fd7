//! Turns a ticket into the right to use a store (P9).

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::UserId;
use proto::error::{ErrorCode, RpcError};
use proto::kv::shard_of;
use proto::load::LoadKey;
use proto::rights::Rights;
use proto::ticket::Purpose;

use crate::node::{Node, ShardView, Store};

const LOGGED_KEY_BYTES: usize = 128;

/// The content of a valid ticket.
#[derive(Clone)]
pub(crate) struct Access {
    pub(crate) store: Arc<Store>,
    pub(crate) rights: Rights,
    pub(crate) user: UserId,
    pub(crate) load_key: LoadKey,
    /// When the ticket was issued. This field and `expires_millis` use the cluster time of the supernodes.
    pub(crate) issued_millis: u64,
    pub(crate) expires_millis: u64,
}

impl Node {
    /// Errors: the ticket is invalid, or its store is not running.
    pub(crate) fn authorize(&self, ticket: &[u8]) -> Result<Access, RpcError> {
        let body = self.cluster.verify(ticket)?;
        let Some(Purpose::Store(allowed)) = &body.purpose else {
            return Err(RpcError::new(Kind::Denied, ErrorCode::TicketPurpose, "the ticket is not for a store"));
        };
        let store = self.store(allowed.store_id)?;
        store.check_not_dropped(body.issued_millis)?;
        Ok(Access {
            store,
            rights: Rights::from_known_bits(allowed.rights),
            user: body.principal().user,
            load_key: body.charged_key(),
            issued_millis: body.issued_millis,
            expires_millis: body.expires_millis,
        })
    }

    pub(crate) fn store(&self, id: u64) -> Result<Arc<Store>, RpcError> {
        match self.stores.read().get(&id) {
            Some(store) if store.shards.is_empty() => Err(store.dropped_error()),
            Some(store) => Ok(Arc::clone(store)),
            None => Err(RpcError::new(Kind::Retry, ErrorCode::KvNotReady, "this node does not know the store yet")),
        }
    }
}

impl Access {
    /// Writes the line of `kv.log_requests`.
    pub(crate) fn log_request(&self, request: &str, key: Option<&[u8]>, outcome: &str, took: Duration) {
        let key = key.map(|key| key.get(..LOGGED_KEY_BYTES).unwrap_or(key).escape_ascii().to_string());
        let (store, user, micros) = (&self.store.definition.name, self.user.get(), took.as_micros());
        tracing::info!(store, user, request, key, outcome, micros, "key-value request");
    }

    pub(crate) fn require(&self, needs: Rights) -> Result<(), RpcError> {
        let missing = needs.without(self.rights);
        if missing.is_empty() {
            return Ok(());
        }
        let message = format!("this operation on store '{}' needs these rights: {missing}", self.store.definition.name);
        Err(RpcError::new(Kind::Denied, ErrorCode::Denied, message))
    }
}

impl Store {
    /// A ticket from after the drop shows that the store was restored, which this node learns within seconds.
    fn check_not_dropped(&self, issued_millis: u64) -> Result<(), RpcError> {
        match self.definition.dropped_millis {
            None => Ok(()),
            Some(dropped_millis) if issued_millis <= dropped_millis => Err(self.dropped_error()),
            Some(_) => Err(RpcError::new(Kind::Retry, ErrorCode::KvNotReady, "the store is being restored")),
        }
    }

    fn dropped_error(&self) -> RpcError {
        let message = format!("store '{}' was dropped", self.definition.name);
        RpcError::new(Kind::NotFound, ErrorCode::KvStoreNotFound, message)
    }

    pub(crate) fn check_shard<'a>(&self, shard: u32, mut keys: impl Iterator<Item = &'a [u8]>) -> Result<(), RpcError> {
        if self.definition.shards == 1 || keys.all(|key| shard_of(key, self.definition.shards) == shard) {
            return Ok(());
        }
        Err(RpcError::new(Kind::Invalid, ErrorCode::KvCrossSlot, format!("a key does not belong to shard {shard}")))
    }

    pub(crate) fn shard(&self, index: u32) -> Result<&ShardView, RpcError> {
        self.shards.get(index as usize).ok_or_else(|| {
            let message = format!("store '{}' has no shard {index}", self.definition.name);
            RpcError::new(Kind::Invalid, ErrorCode::Invalid, message)
        })
    }
}
