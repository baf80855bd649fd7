//! Whether the group has enough voters for `durability: full`.
//!
//! Invariant (P1): under `full`, nothing is planned or sealed while the loss of one voter could lose metadata. A new
//! group grows by one voter at a time. Until it has three, requests fail with a retryable error.

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};

use crate::cluster::Cluster;
use crate::config::Durability;

/// The minimum number of voters with which a group keeps its metadata and its quorum after losing one voter.
const VOTERS_MIN: usize = 3;

impl Cluster {
    /// Fails while the group has too few voters for the configured durability.
    /// Errors: `Retry` until enough voters have joined.
    pub(crate) fn check_formed(&self) -> Result<(), RpcError> {
        let voters = self.group.voters();
        if self.config.durability == Durability::Reduced || voters >= VOTERS_MIN {
            return Ok(());
        }
        let message = format!("the cluster needs {VOTERS_MIN} voters, but has only {voters} so far");
        Err(RpcError::new(Kind::Retry, ErrorCode::NotEnoughNodes, message)
            .hint("start three chunkservers, or set `durability: reduced` to allow fewer"))
    }

    /// Whether reduced durability is configured, or the group has too few voters for full durability.
    pub(crate) fn has_reduced_durability(&self) -> bool {
        self.config.durability == Durability::Reduced || self.group.voters() < VOTERS_MIN
    }
}
