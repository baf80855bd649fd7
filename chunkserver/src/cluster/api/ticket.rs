//! Authorizes requests by their tickets (P9). [`super::dispatch`] verifies each ticket once. The handler then checks
//! that the ticket matches the request.

use common::error::Kind;
use common::ids::{UploadId, VersionId};
use common::units::CHUNK_BYTES_MAX;
use proto::COPIES_MAX;
use proto::error::{ErrorCode, RpcError};
use proto::load::LoadKey;
use proto::ticket::v1::Upload;
use proto::ticket::{self, Body, Principal, Purpose};
use raft_server::cluster_levels;

use crate::cluster::Cluster;

/// Whether files may be split into chunks of this length. The minimum is 1 KiB, one leaf of BLAKE3's hash tree.
pub(crate) fn is_chunk_size(bytes: u64) -> bool {
    bytes.is_power_of_two() && (1024..=CHUNK_BYTES_MAX).contains(&bytes)
}

impl Cluster {
    /// Checks that the verified ticket is for the upload `upload` at this cluster. Returns the ticket's content and
    /// principal.
    /// Errors: the ticket is for something else.
    pub(super) fn upload_ticket(&self, ticket: Body, upload: u64) -> Result<(Upload, Principal), RpcError> {
        let principal = ticket.principal();
        let Some(Purpose::Upload(said)) = ticket.purpose else {
            return Err(wrong_ticket_error("an upload"));
        };
        let fits = is_chunk_size(said.chunk_bytes) && (1..=COPIES_MAX).contains(&said.copies);
        if said.upload_id != upload || said.cluster_id.as_ref() != self.cluster_id().bytes() || !fits {
            return Err(wrong_ticket_error(&format!("upload {upload} at this cluster")));
        }
        Ok((said, principal))
    }

    /// Checks that the verified ticket allows reading `version` at this cluster. Returns the version id under which
    /// this cluster stores the version, and the principal.
    /// Errors: the same as [`Cluster::upload_ticket`].
    pub(super) fn read_ticket(&self, ticket: Body, version: u64) -> Result<(VersionId, Principal), RpcError> {
        let principal = ticket.principal();
        let other_purpose = || wrong_ticket_error(&format!("version {version} at this cluster"));
        match ticket.purpose {
            Some(Purpose::Read(said))
                if said.version == version && said.cluster_id.as_ref() == self.cluster_id().bytes() =>
            {
                Ok((VersionId::new(said.stored_as.unwrap_or(version)), principal))
            }
            Some(Purpose::Read(said)) if said.version == version => {
                let here = said.others.iter().find(|other| other.cluster_id.as_ref() == self.cluster_id().bytes());
                here.map(|here| (VersionId::new(here.stored_as), principal)).ok_or_else(other_purpose)
            }
            // An upload ticket also allows reading the version that the upload makes.
            Some(Purpose::Upload(said))
                if UploadId::new(said.upload_id).version().get() == version
                    && said.cluster_id.as_ref() == self.cluster_id().bytes() =>
            {
                Ok((VersionId::new(version), principal))
            }
            _ => Err(other_purpose()),
        }
    }

    /// The load key for the grants that `ticket` obtains; `None` while a node may run release 0.4.0.
    pub(super) fn load_key_for_grants(&self, ticket: &Body) -> Option<LoadKey> {
        ticket.load_key.filter(|_| self.group.level() >= cluster_levels::LOAD_KEYS)
    }

    /// Verifies that the names group issued the ticket, that it has not expired, and that the login it was issued to
    /// has not been revoked.
    /// Errors: one of these checks fails, or this node does not know the ticket's key.
    pub(crate) fn verify_ticket(&self, ticket: &[u8]) -> Result<Body, RpcError> {
        self.names.verify(ticket).map_err(|error| {
            let (code, hint) = match error {
                ticket::Error::Forged => (ErrorCode::TicketForged, ""),
                ticket::Error::Expired => (ErrorCode::TicketExpired, "ask the supernodes for a fresh ticket"),
                ticket::Error::Revoked => (ErrorCode::TicketRevoked, "log in again"),
                ticket::Error::UnknownKey if !self.names.is_current() => {
                    let message = "this node has no contact with the supernodes, so it cannot check access rights";
                    return RpcError::new(error.kind(), ErrorCode::TicketKey, message)
                        .hint("check that most supernodes run: `dbfs status`");
                }
                ticket::Error::UnknownKey => {
                    (ErrorCode::TicketKey, "try again in a moment: this node is fetching the keys from the supernodes")
                }
            };
            RpcError::new(error.kind(), code, error.to_string()).hint(hint)
        })
    }
}

fn wrong_ticket_error(expected: &str) -> RpcError {
    RpcError::new(Kind::Denied, ErrorCode::TicketPurpose, format!("the ticket is not for {expected}"))
}
