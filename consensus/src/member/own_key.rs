//! The key by which the group knows this member.
//!
//! The group has committed a public key for every member, and takes the messages of a member only from a process that
//! has that key. So a member keeps the key, with its certificate, in its data directory. If the identity on disk gets
//! another key, the member calls others with the committed one until the group has committed the new one too
//! ([`OwnKey::adopt`]), and with the new one from the next start on, or once the identity is read another time.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::ids::{Digest, NodeId};
use common::time::Clock;
use common::tls::Identity;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::error::Error;
use crate::state::{MemberRow, remove_if_there};
use crate::status::MemberRecord;

const FILE: &str = "key.pem";
/// How long the group may take to commit a new key.
const ADOPT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct OwnKey {
    /// With which this process calls others.
    in_use: Mutex<Arc<Identity>>,
    /// The key with which it began to call others. Connections from that time may still be open.
    first: Digest,
    path: PathBuf,
    /// Whether the file had this identity, or another key, when this process started.
    is_kept: bool,
    /// The key in the file, with which the next start begins. The group must not forget it before the file has another.
    kept: Mutex<Digest>,
    /// A further key that the group has to commit.
    next: watch::Sender<Option<Digest>>,
}

impl OwnKey {
    /// Reads the committed key of the member in `directory`. `current` is the identity on disk; a new member has its key.
    pub(crate) fn open(directory: &Path, current: &Arc<Identity>) -> Result<Self, Error> {
        let path = directory.join(FILE);
        let unusable = |error| Error::Directory { path: directory.to_owned(), reason: common::error::chain(&error) };
        let saved = match path.exists() {
            true => Some(current.load_saved(&path).map_err(unusable)?),
            false => None,
        };
        let is_another = |saved: &Identity| saved.public_key() != current.public_key();
        let is_kept = saved.as_ref().is_some_and(|saved| is_another(saved) || saved.has_certificate_of(current));
        // The certificate may be renewed for the same key.
        let identity = saved.filter(is_another).map_or_else(|| Arc::clone(current), Arc::new);
        let first = identity.public_key();
        let (in_use, kept) = (Mutex::new(identity), Mutex::new(first));
        Ok(Self { in_use, first, path, is_kept, kept, next: watch::Sender::new(None) })
    }

    /// With which this process calls others.
    pub(crate) fn identity(&self) -> Arc<Identity> {
        Arc::clone(&self.in_use.lock())
    }

    /// Keeps the key of a new member, or the renewed certificate of an old one: the earlier one is of no use once its CA
    /// is replaced.
    pub(crate) fn keep(&self) -> Result<(), Error> {
        if self.is_kept {
            return Ok(());
        }
        save(&self.identity(), &self.path)
    }

    pub(crate) fn sign(&self, record: &MemberRecord) -> MemberRecord {
        let (kept, next) = (*self.kept.lock(), *self.next.borrow());
        let mut public_keys = vec![self.first];
        for key in [self.identity().public_key(), kept].into_iter().chain(next) {
            if !public_keys.contains(&key) {
                public_keys.push(key);
            }
        }
        MemberRecord { public_keys, ..record.clone() }
    }

    /// Notified when [`OwnKey::sign`] returns something else.
    pub(crate) fn changes(&self) -> watch::Receiver<Option<Digest>> {
        self.next.subscribe()
    }

    /// Waits until the group has committed the key of `identity` for this member, which is `node`, and keeps it for the
    /// next start. Returns the identity with which this process calls others from now on: this one if others have had time
    /// to learn its key, and otherwise the one in use, with the trust of this one.
    pub(crate) async fn adopt(
        &self,
        identity: &Identity,
        node: NodeId,
        mut members: watch::Receiver<Arc<[MemberRow]>>,
        clock: &Clock,
    ) -> Result<Arc<Identity>, Error> {
        let (key, in_use) = (identity.public_key(), self.identity());
        let is_known = key == in_use.public_key() || key == *self.kept.lock();
        if !is_known {
            self.await_commit(key, node, &mut members, clock).await?;
        }
        save(identity, &self.path)?;
        *self.kept.lock() = key;
        let next = Arc::new(if is_known { identity.clone() } else { in_use.with_trust_of(identity) });
        *self.in_use.lock() = Arc::clone(&next);
        Ok(next)
    }

    async fn await_commit(
        &self,
        key: Digest,
        node: NodeId,
        members: &mut watch::Receiver<Arc<[MemberRow]>>,
        clock: &Clock,
    ) -> Result<(), Error> {
        self.next.send_replace(Some(key));
        let is_committed = |rows: &Arc<[MemberRow]>| {
            rows.iter().any(|row| row.node == node.get() && row.record.public_keys.contains(&key))
        };
        match clock.timeout(ADOPT_TIMEOUT, members.wait_for(is_committed)).await {
            Some(Ok(_)) => Ok(()),
            Some(Err(_)) | None => Err(Error::retry("it has not committed the new key of this node yet")),
        }
    }
}

/// The key in `directory`, if one can be read there. `current` is the identity on disk.
pub(crate) fn saved(directory: &Path, current: &Identity) -> Option<Digest> {
    current.load_saved(&directory.join(FILE)).ok().map(|saved| saved.public_key())
}

/// Removes the key in `directory`, so that the next start takes the identity on disk.
pub(crate) fn forget(directory: &Path) -> io::Result<()> {
    remove_if_there(&directory.join(FILE))
}

fn save(identity: &Identity, path: &Path) -> Result<(), Error> {
    identity.save(path).map_err(|error| Error::Directory {
        path: path.to_owned(),
        reason: format!("the member's key cannot be kept: {}", common::error::chain(&error)),
    })
}
