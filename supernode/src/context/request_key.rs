//! The idempotency key of a call, and the replies that travel with its command.

use std::sync::{Arc, OnceLock};

use common::ids::IdempotencyKey;
use prost::bytes::Bytes;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::ticket::Principal;

use crate::core::fingerprint;
use crate::core::key_id::scope_idempotency_key;
use crate::core::refusal::Refusal;

/// The idempotency key that the caller sent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct RequestKey {
    pub(super) key: IdempotencyKey,
    /// When the caller created it, in the names group's replicated time.
    pub(super) born_millis: u64,
    /// Set if the RPC's whole reply is stored (`retries.rs`).
    pub(super) request_digest: Option<[u8; 32]>,
}

impl RequestKey {
    /// Builds the key for one item of a request.
    pub(crate) fn new(key: &[u8], born_millis: u64) -> Result<Self, Refusal> {
        let key = IdempotencyKey::try_from(key).map_err(|error| Refusal::invalid(ErrorCode::Key, error))?;
        Ok(Self { key, born_millis, request_digest: None })
    }

    /// Builds the deduplication record for `command` of `principal`.
    pub(crate) fn dedupe(self, principal: Principal, command: &Command) -> log::Dedupe {
        let command_digest = fingerprint::of_request(command);
        assert!(
            !command_digest.is_empty() || self.request_digest.is_some(),
            "the row needs `retry replayed` or `retry identified`"
        );
        log::Dedupe { command_digest, ..self.dedupe_request(principal) }
    }

    /// Like [`RequestKey::dedupe`], before the command is known.
    pub(crate) fn dedupe_request(self, principal: Principal) -> log::Dedupe {
        log::Dedupe {
            user_id: principal.user.get(),
            key: scope_idempotency_key(principal.login, self.key).bytes().to_vec().into(),
            key_born_millis: self.born_millis,
            request_digest: self.request_digest.map(Bytes::from_owner).unwrap_or_default(),
            ..log::Dedupe::default()
        }
    }
}

/// The encoded reply of an RPC on its way to and from the log.
#[derive(Clone, Debug, Default)]
pub(super) struct Replies {
    /// The part that the handler knows before it proposes its command.
    pub(super) known: Option<Bytes>,
    /// Receives the `rpc_reply` of the state machine. Present if the call's key has a request digest.
    pub(super) stored: Option<Arc<OnceLock<Option<Bytes>>>>,
}

impl Replies {
    pub(super) fn add_known(&self, dedupe: log::Dedupe) -> log::Dedupe {
        log::Dedupe { rpc_reply: self.known.clone(), ..dedupe }
    }

    pub(super) fn record(&self, reply: &log::Reply) {
        if let Some(stored) = &self.stored {
            stored.get_or_init(|| reply.rpc_reply.clone());
        }
    }
}
