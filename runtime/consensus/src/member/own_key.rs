//! The key that identifies this member to its group.
//!
//! The group commits a public key for every member, and accepts a member's messages only from a process that has that
//! key. A member therefore stores the key and its certificate in its data directory. If the configured identity (the
//! "identity on disk") gets a new key, the member keeps calling others with the committed key until the group has
//! committed the new one too ([`OwnKey::adopt`]). The member switches to the new key at the next start, or at the next
//! reload of the identity.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::error::chain;
use common::ids::{Digest, NodeId};
use common::time::Clock;
use common::tls::Identity;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::error::Error;
use crate::member::data_dir::{LOST_IDENTITY_HINT, damage_refusal, refusal};
use crate::state::{MemberRow, remove_if_exists};
use crate::status::MemberRecord;

const FILE: &str = "key.pem";
/// How long the group may take to commit a new key.
const ADOPT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct OwnKey {
    /// The identity for outgoing calls.
    in_use: Mutex<Arc<Identity>>,
    /// The key that this process used at startup. Connections made with it may still be open.
    first: Digest,
    path: PathBuf,
    /// Whether the key file needs no update at startup. This is true if the file already held the current key and
    /// certificate, or if it held a different key, which the member keeps using for now.
    is_kept: bool,
    /// The key in the file, which the next start will use. This key must stay committed until the file holds another
    /// key.
    kept: Mutex<Digest>,
    /// An additional key that the group should commit.
    next: watch::Sender<Option<Digest>>,
}

impl OwnKey {
    /// Reads the member's committed key from `directory`. `current` is the identity on disk. A new member uses the key
    /// of `current`.
    pub(crate) fn open(directory: &Path, current: &Arc<Identity>) -> Result<Self, Error> {
        let path = directory.join(FILE);
        let unusable = |error| damage_refusal(directory, chain(&error), LOST_IDENTITY_HINT);
        let saved = match path.exists() {
            true => Some(current.load_saved(&path).map_err(unusable)?),
            false => None,
        };
        let is_another = |saved: &Identity| saved.public_key() != current.public_key();
        let is_kept = saved.as_ref().is_some_and(|saved| is_another(saved) || saved.has_certificate_of(current));
        // If the key is unchanged, prefer the identity on disk, because its certificate may have been renewed.
        let identity = saved.filter(is_another).map_or_else(|| Arc::clone(current), Arc::new);
        let first = identity.public_key();
        let (in_use, kept) = (Mutex::new(identity), Mutex::new(first));
        Ok(Self { in_use, first, path, is_kept, kept, next: watch::Sender::new(None) })
    }

    pub(crate) fn identity(&self) -> Arc<Identity> {
        Arc::clone(&self.in_use.lock())
    }

    /// Saves the key of a new member, or the renewed certificate of an existing member. A renewed certificate must be
    /// saved because the old certificate becomes useless once its CA is replaced.
    pub(crate) fn save_if_needed(&self) -> Result<(), Error> {
        if self.is_kept {
            return Ok(());
        }
        save(&self.identity(), &self.path)
    }

    pub(crate) fn with_public_keys(&self, record: &MemberRecord) -> MemberRecord {
        let (kept, next) = (*self.kept.lock(), *self.next.borrow());
        let mut public_keys = vec![self.first];
        for key in [self.identity().public_key(), kept].into_iter().chain(next) {
            if !public_keys.contains(&key) {
                public_keys.push(key);
            }
        }
        MemberRecord { public_keys, ..record.clone() }
    }

    /// Returns a receiver that is notified when the result of [`OwnKey::with_public_keys`] changes.
    pub(crate) fn changes(&self) -> watch::Receiver<Option<Digest>> {
        self.next.subscribe()
    }

    /// Waits until the group has committed the key of `identity` for this member (`node`), and saves the identity for
    /// the next start. Returns the identity to use for outgoing calls from now on. The result is `identity` if the
    /// other members have had time to learn its key. Otherwise the result is the current identity with the trusted CAs
    /// of `identity`.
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
            self.next.send_replace(Some(key));
            let is_committed = |rows: &Arc<[MemberRow]>| {
                rows.iter().any(|row| row.node == node.get() && row.record.public_keys.contains(&key))
            };
            if !matches!(clock.timeout(ADOPT_TIMEOUT, members.wait_for(is_committed)).await, Some(Ok(_))) {
                return Err(Error::retry("this node's new key is not committed yet"));
            }
        }
        save(identity, &self.path)?;
        *self.kept.lock() = key;
        let next = Arc::new(if is_known { identity.clone() } else { in_use.with_trust_of(identity) });
        *self.in_use.lock() = Arc::clone(&next);
        Ok(next)
    }
}

/// The key saved in `directory`, if it is readable. `current` is the identity on disk.
pub(crate) fn saved_key(directory: &Path, current: &Identity) -> Option<Digest> {
    current.load_saved(&directory.join(FILE)).ok().map(|saved| saved.public_key())
}

/// Removes the key in `directory`, so that the next start uses the configured identity.
pub(crate) fn remove_saved_key(directory: &Path) -> io::Result<()> {
    remove_if_exists(&directory.join(FILE))
}

fn save(identity: &Identity, path: &Path) -> Result<(), Error> {
    identity.save(path).map_err(|error| refusal(path, format!("the member's key cannot be saved: {}", chain(&error))))
}
