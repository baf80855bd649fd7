//! Grants: short-lived permits for one operation on one chunk at one node, authenticated with the cluster's
//! data-plane key (HMAC-SHA-256). The leader issues write grants, and any member issues read grants. Clients treat all
//! grants as opaque.
//!
//! Invariant (P7, P9): a node accepts only a grant that was issued for that node and has not expired by cluster time.
//! If the grant permits a destructive operation, the grant's epoch (period of leadership) must not be below the highest
//! epoch that the node has persisted. Write and read grants stay valid after a change of leader until they expire, so
//! that transfers in flight continue. A read grant also ends if cluster time may have gone back since its epoch.
//!
//! Nodes accept the current data-plane key and the earlier keys that they still have. An unknown key id is a retryable
//! error.
//!
//! # Format
//!
//! A grant has 142 bytes, plus those of its load key. Sizes are in bytes, and integers are big endian. Operations 2 and
//! 4 are accepted only from the peer node named in the grant.
//!
//! | Size | Field |
//! |---|---|
//! | 1 | version: 3, or 4 with a load key |
//! | 1 | operation: 1 write as primary, 2 write as delegate, 3 read, 4 copy between nodes |
//! | 8 | key id |
//! | 8 | node that serves the request |
//! | 8 | peer node: the delegate, the primary or the copying node; 0 for none |
//! | 16 | attempt id |
//! | 8 | upload number |
//! | 8 | version id |
//! | 4 | chunk index |
//! | 8 | maximum length to write, or length of the chunk |
//! | 8 | epoch |
//! | 8 | expiry in milliseconds of cluster time, exclusive |
//! | 8, 8, 8 | user, user generation, login number |
//! | any | only in version 4: a `LoadKey` of `load.proto` |
//! | 32 | HMAC-SHA-256 with the data-plane key over `dbfs-grant-3:` and the fields above |

use crate::error::ErrorCode;
use aws_lc_rs::hmac;
use bytes::{Buf, BufMut};
use common::error::Kind;
use common::ids::{AttemptId, ClusterUploadSeq, Epoch, KeyId, NodeId, UserId, VersionId};
use common::time::ClusterTime;
use prost::Message;

use crate::load::LoadKey;
use crate::ticket::Principal;

/// A key of one cluster's data plane.
#[derive(Clone)]
pub struct DataPlaneKey {
    id: KeyId,
    key: hmac::Key,
}

impl DataPlaneKey {
    /// The key `id` with a secret of 32 bytes.
    pub fn new(id: KeyId, secret: &[u8]) -> Self {
        Self { id, key: hmac::Key::new(hmac::HMAC_SHA256, secret) }
    }

    /// The key's id.
    pub const fn id(&self) -> KeyId {
        self.id
    }

    /// HMAC-SHA-256 of `context` and `message`.
    pub(super) fn mac(&self, context: &[u8], message: &[u8]) -> [u8; 32] {
        let mut signing = hmac::Context::with_key(&self.key);
        signing.update(context);
        signing.update(message);
        let mut out = [0; 32];
        out.copy_from_slice(signing.sign().as_ref());
        out
    }

    /// Verifies `mac` in constant time.
    pub(super) fn verify(&self, context: &[u8], message: &[u8], mac: &[u8]) -> bool {
        let joined = [context, message].concat();
        hmac::verify(&self.key, &joined, mac).is_ok()
    }
}

impl std::fmt::Debug for DataPlaneKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "DataPlaneKey({})", self.id)
    }
}

/// The keys a node accepts: the current one first, then previous ones.
#[derive(Clone, Debug, Default)]
pub struct DataPlaneKeys(Vec<DataPlaneKey>);

impl DataPlaneKeys {
    /// The accepted keys, with the current one first.
    pub fn new(keys: Vec<DataPlaneKey>) -> Self {
        Self(keys)
    }

    /// The key that authenticates new grants and receipts.
    pub fn current(&self) -> Option<&DataPlaneKey> {
        self.0.first()
    }

    /// The key with this `id`, current or previous.
    pub fn find(&self, id: KeyId) -> Option<&DataPlaneKey> {
        self.0.iter().find(|key| key.id == id)
    }
}

/// The operation that a grant permits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    /// Receive the attempt, store it, and forward it to the delegate if there is one.
    WritePrimary {
        /// The node that keeps the second copy; `None` if only one copy was requested.
        delegate: Option<NodeId>,
    },
    /// Receive the attempt from its primary and store it.
    WriteDelegate {
        /// The node that sends the attempt.
        primary: NodeId,
    },
    /// Read the attempt.
    Read,
    /// Send the attempt to another node of the cluster, or fetch it from one, for repair.
    Copy {
        /// The other node.
        peer: NodeId,
    },
}

/// A permit for one operation on one attempt (one write of a chunk) at one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Grant {
    /// The permitted operation.
    pub operation: Operation,
    /// The node that may perform it.
    pub node: NodeId,
    /// The attempt that the operation applies to.
    pub attempt: AttemptId,
    /// The upload's number in its cluster; stored in the record's header.
    pub upload: ClusterUploadSeq,
    /// The version that the chunk belongs to; stored in the record's header.
    pub version: VersionId,
    /// The chunk's index in the version; stored in the record's header.
    pub index: u32,
    /// The maximum number of bytes to write, or the number of bytes available to read.
    pub length_max: u64,
    /// The epoch in which the grant was issued.
    pub epoch: Epoch,
    /// Expiry time, by cluster time.
    pub expires: ClusterTime,
    /// The login that requested the operation. The grant is revoked when that login ends. Nodes also use the principal
    /// to share their buffer space fairly between users.
    pub principal: Principal,
    /// The account of a client's load, from its ticket. Nodes of release 0.4.0 refuse a grant that has one.
    pub load_key: Option<LoadKey>,
}

/// A grant was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Malformed, forged, or issued for another node or operation.
    #[error("the grant is not valid here")]
    Invalid,
    /// Its expiry time has passed.
    #[error("the grant has expired")]
    Expired,
    /// The login for which it was issued has ended.
    #[error("the login for which the grant was issued has ended")]
    Revoked,
    /// Authenticated with a key that this node does not know at the moment.
    #[error("the grant was made with a key that this server does not currently know")]
    UnknownKey,
}

impl Error {
    /// What the caller can do. If the grant has expired, request a new one. If the key is unknown, retry: the key
    /// arrives with the node's next heartbeat.
    pub const fn kind(self) -> Kind {
        match self {
            Error::Invalid | Error::Revoked => Kind::Denied,
            Error::Expired => Kind::Stale,
            Error::UnknownKey => Kind::Retry,
        }
    }

    /// The stable error code of this refusal in a [`super::message::Failure`].
    pub const fn code(self) -> ErrorCode {
        match self {
            Error::Invalid => ErrorCode::GrantInvalid,
            Error::Expired => ErrorCode::GrantExpired,
            Error::Revoked => ErrorCode::GrantRevoked,
            Error::UnknownKey => ErrorCode::GrantKeyUnknown,
        }
    }
}

const FORMAT_VERSION: u8 = 3;
const FORMAT_VERSION_WITH_LOAD_KEY: u8 = 4;
const CONTEXT: &[u8] = b"dbfs-grant-3:";
const BODY_BYTES: usize = 1 + 1 + 8 + 8 + 8 + 16 + 8 + 8 + 4 + 8 + 8 + 8 + 8 + 8 + 8;
const MAC_BYTES: usize = 32;

/// The length of an encoded grant without a load key, in bytes.
pub const GRANT_BYTES: usize = BODY_BYTES + MAC_BYTES;

impl Grant {
    /// The account of the grant's load. Without a load key, only the user is known.
    pub fn charged_key(&self) -> LoadKey {
        self.load_key.unwrap_or_else(|| LoadKey::of_user(self.principal.user))
    }

    /// Encodes the grant: fixed-width big-endian fields, the load key, then the MAC.
    pub fn seal(&self, key: &DataPlaneKey) -> Vec<u8> {
        let (operation, peer) = match self.operation {
            Operation::WritePrimary { delegate } => (1, delegate.map_or(0, NodeId::get)),
            Operation::WriteDelegate { primary } => (2, primary.get()),
            Operation::Read => (3, 0),
            Operation::Copy { peer } => (4, peer.get()),
        };
        let mut out = Vec::with_capacity(GRANT_BYTES + self.load_key.map_or(0, |key| key.encoded_len()));
        out.put_u8(if self.load_key.is_some() { FORMAT_VERSION_WITH_LOAD_KEY } else { FORMAT_VERSION });
        out.put_u8(operation);
        out.put_u64(key.id.get());
        out.put_u64(self.node.get());
        out.put_u64(peer);
        out.put_slice(&self.attempt.to_bytes());
        out.put_u64(self.upload.get());
        out.put_u64(self.version.get());
        out.put_u32(self.index);
        out.put_u64(self.length_max);
        out.put_u64(self.epoch.get());
        out.put_u64(self.expires.as_millis());
        out.put_u64(self.principal.user.get());
        out.put_u64(self.principal.generation);
        out.put_u64(self.principal.login);
        if let Some(load_key) = &self.load_key {
            load_key.encode(&mut out).expect("a vector grows as needed");
        }
        let mac = key.mac(CONTEXT, &out);
        out.put_slice(&mac);
        out
    }

    /// Decodes and verifies a grant that was presented to the node `me` at cluster time `now`.
    ///
    /// # Errors
    /// The grant is forged, not for `me`, expired, or authenticated with an unknown key.
    pub fn open(sealed: &[u8], keys: &DataPlaneKeys, me: NodeId, now: ClusterTime) -> Result<Grant, Error> {
        match Self::open_anywhere(sealed, keys, now) {
            Ok(grant) if grant.node != me => Err(Error::Invalid),
            opened => opened,
        }
    }

    /// Like [`Grant::open`], but accepts a grant for any node.
    ///
    /// # Errors
    /// The grant is forged, expired, or authenticated with an unknown key.
    pub fn open_anywhere(sealed: &[u8], keys: &DataPlaneKeys, now: ClusterTime) -> Result<Grant, Error> {
        let (whole, mac) = sealed.split_last_chunk::<MAC_BYTES>().ok_or(Error::Invalid)?;
        let (mut body, load_key) = whole.split_at_checked(BODY_BYTES).ok_or(Error::Invalid)?;
        let version = body.get_u8();
        let operation = body.get_u8();
        let key_id = KeyId::new(body.get_u64());
        let load_key = match version {
            FORMAT_VERSION if load_key.is_empty() => None,
            FORMAT_VERSION_WITH_LOAD_KEY => Some(load_key),
            _ => return Err(Error::Invalid),
        };
        let key = keys.find(key_id).ok_or(Error::UnknownKey)?;
        if !key.verify(CONTEXT, whole, mac) {
            return Err(Error::Invalid);
        }
        let node = NodeId::new(body.get_u64());
        let peer = body.get_u64();
        let mut attempt = [0; 16];
        body.copy_to_slice(&mut attempt);
        let operation = match operation {
            1 => Operation::WritePrimary { delegate: (peer != 0).then(|| NodeId::new(peer)) },
            2 => Operation::WriteDelegate { primary: NodeId::new(peer) },
            3 => Operation::Read,
            4 => Operation::Copy { peer: NodeId::new(peer) },
            _ => return Err(Error::Invalid),
        };
        let grant = Grant {
            operation,
            node,
            attempt: AttemptId::from_bytes(attempt),
            upload: ClusterUploadSeq::new(body.get_u64()),
            version: VersionId::new(body.get_u64()),
            index: body.get_u32(),
            length_max: body.get_u64(),
            epoch: Epoch::new(body.get_u64()),
            expires: ClusterTime::from_millis(body.get_u64()),
            principal: Principal {
                user: UserId::new(body.get_u64()),
                generation: body.get_u64(),
                login: body.get_u64(),
            },
            load_key: load_key.map(LoadKey::decode).transpose().map_err(|_| Error::Invalid)?,
        };
        if now >= grant.expires { Err(Error::Expired) } else { Ok(grant) }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn keys() -> DataPlaneKeys {
        DataPlaneKeys::new(vec![DataPlaneKey::new(KeyId::new(4), &[5; 32])])
    }

    pub(crate) fn grant(operation: Operation) -> Grant {
        Grant {
            operation,
            node: NodeId::new(2),
            attempt: AttemptId::new(Epoch::new(3), 9),
            upload: ClusterUploadSeq::new(11),
            version: VersionId::new(12),
            index: 13,
            length_max: 14,
            epoch: Epoch::new(3),
            expires: ClusterTime::from_millis(100),
            principal: Principal { user: UserId::new(21), generation: 22, login: 23 },
            load_key: None,
        }
    }

    pub(crate) fn grant_with_load_key() -> Grant {
        let load_key = LoadKey { user_id: 21, mount_id: 24, ..LoadKey::default() }.with_bucket("lab");
        Grant { load_key: Some(load_key), ..grant(Operation::Read) }
    }

    #[test]
    fn load_key_round_trips_and_cannot_be_changed_or_removed() {
        let keys = keys();
        let open = |bytes: &[u8]| Grant::open(bytes, &keys, NodeId::new(2), ClusterTime::default());
        let sealed = grant_with_load_key().seal(keys.current().unwrap());
        assert_eq!(open(&sealed), Ok(grant_with_load_key()));
        for at in 0..sealed.len() {
            let mut forged = sealed.clone();
            forged[at] ^= 1;
            assert!(open(&forged).is_err(), "byte {at}");
        }
        let stripped = [&[FORMAT_VERSION][..], &sealed[1..BODY_BYTES], &sealed[sealed.len() - MAC_BYTES..]].concat();
        assert_eq!(open(&stripped), Err(Error::Invalid));
    }

    #[test]
    fn every_operation_round_trips() {
        let keys = keys();
        for operation in [
            Operation::WritePrimary { delegate: None },
            Operation::WritePrimary { delegate: Some(NodeId::new(8)) },
            Operation::WriteDelegate { primary: NodeId::new(8) },
            Operation::Read,
            Operation::Copy { peer: NodeId::new(8) },
        ] {
            let sealed = grant(operation).seal(keys.current().unwrap());
            assert_eq!(sealed.len(), GRANT_BYTES);
            let opened = Grant::open(&sealed, &keys, NodeId::new(2), ClusterTime::from_millis(99));
            assert_eq!(opened, Ok(grant(operation)));
        }
    }

    #[test]
    fn forged_expired_or_misdirected_grant_is_refused() {
        let keys = keys();
        let sealed = grant(Operation::Read).seal(keys.current().unwrap());
        let open =
            |bytes: &[u8], node, now| Grant::open(bytes, &keys, NodeId::new(node), ClusterTime::from_millis(now));
        assert_eq!(open(&sealed, 3, 0), Err(Error::Invalid));
        assert_eq!(open(&sealed, 2, 100), Err(Error::Expired));
        assert_eq!(open(&sealed[..sealed.len() - 1], 2, 0), Err(Error::Invalid));
        assert_eq!(open(&[], 2, 0), Err(Error::Invalid));
        for at in 0..sealed.len() {
            let mut forged = sealed.clone();
            forged[at] ^= 1;
            assert!(open(&forged, 2, 0).is_err(), "byte {at}");
        }
        let other = DataPlaneKeys::default();
        let unknown = Grant::open(&sealed, &other, NodeId::new(2), ClusterTime::default());
        assert_eq!(unknown, Err(Error::UnknownKey));
    }
}
