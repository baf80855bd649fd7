//! Charges a call to its user, its client and its buckets.
//!
//! The row of an RPC names the field that has the subject of a request. Only that text or number is read here, so
//! counting needs no query. `load/rows.rs` finds the names.

use std::net::SocketAddr;

use proto::MOUNT_ID_HEADER;
use proto::load::{Amounts, LoadKey, bucket_tag};
use proto::mounts::v1 as mounts;
use proto::mounts::v1::change::Action;
use proto::names::v1 as names;
use proto::objects::v1 as objects;
use server::control::Peer;
use server::slots::Holder;
use tonic::metadata::MetadataMap;

/// The most subjects that the load of one batch is divided among. Further items count for the last of them.
const SUBJECTS_MAX: usize = 4;

/// The key of a call before its token is verified. A call that is refused as busy keeps it, so it has the connection's
/// user, unless a server or a gateway shares the connection among users.
pub(super) fn initial_key(peer: Option<&Peer>, address: Option<SocketAddr>, metadata: &MetadataMap) -> LoadKey {
    let own = peer.filter(|peer| peer.public_key().is_none());
    let key = match own.map(Peer::holder) {
        Some(Holder::Principal(user)) => LoadKey::of_user(user),
        _ => LoadKey::default(),
    };
    let mount_id = metadata.get(MOUNT_ID_HEADER).and_then(|id| id.to_str().ok()?.parse().ok()).unwrap_or(0);
    LoadKey { mount_id, ..key.with_address(address.map(|address| address.ip())) }
}

/// The bucket or the directory of a request or an item, as in [`LoadKey`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subject {
    bucket: u64,
    directory: u64,
}

impl Subject {
    fn or(self, other: &impl HasSubject) -> Self {
        if self == Self::default() { other.subject() } else { self }
    }
}

/// The subjects of one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Subjects([Share; SUBJECTS_MAX]);

#[derive(Clone, Copy, Debug, Default)]
struct Share {
    subject: Subject,
    items: u64,
}

impl Subjects {
    /// A request that is about no bucket.
    pub(crate) fn none() -> Self {
        let mut shares = [Share::default(); SUBJECTS_MAX];
        let [first, ..] = &mut shares;
        first.items = 1;
        Self(shares)
    }

    /// Takes the subject from `field`, unless an earlier field has named one.
    pub(crate) fn or(mut self, field: &impl HasSubject) -> Self {
        let [first, ..] = &mut self.0;
        first.subject = first.subject.or(field);
        self
    }

    /// Makes the request a batch, each of whose items counts as a request.
    pub(crate) fn per(self, items: &[impl HasSubject]) -> Self {
        if items.is_empty() {
            return self;
        }
        let mut shares = [Share::default(); SUBJECTS_MAX];
        for subject in items.iter().map(HasSubject::subject) {
            let [earlier @ .., last] = &mut shares;
            let share = earlier.iter_mut().find(|share| share.items == 0 || share.subject == subject).unwrap_or(last);
            if share.items == 0 {
                share.subject = subject;
            }
            share.items += 1;
        }
        Self(shares)
    }

    /// Divides the bytes of a call among its subjects, by their numbers of items. A bucket that the handler has put
    /// into `key` takes precedence.
    pub(super) fn divide(self, key: LoadKey, call: Amounts) -> impl Iterator<Item = (LoadKey, Amounts)> {
        let mut left = Amounts { requests: self.0.iter().map(|share| share.items).sum(), ..call };
        self.0.into_iter().filter(|share| share.items > 0).map(move |Share { subject, items }| {
            let part = Amounts {
                requests: items,
                read_bytes: left.read_bytes * items / left.requests,
                written_bytes: left.written_bytes * items / left.requests,
            };
            left = left.without(part);
            let Subject { bucket, directory } = subject;
            (if key.bucket == 0 { LoadKey { bucket, directory, ..key } } else { key }, part)
        })
    }
}

/// A field of a request, or an item of a batch.
pub(crate) trait HasSubject {
    fn subject(&self) -> Subject;
}

/// A path, or the name of a bucket.
impl HasSubject for String {
    fn subject(&self) -> Subject {
        Subject { bucket: bucket_tag(self), directory: 0 }
    }
}

/// The inode number of a directory.
impl HasSubject for u64 {
    fn subject(&self) -> Subject {
        Subject { bucket: 0, directory: *self }
    }
}

impl<T: HasSubject> HasSubject for Option<T> {
    fn subject(&self) -> Subject {
        self.as_ref().map(T::subject).unwrap_or_default()
    }
}

/// Gives each message the subject of the first of its fields that has one.
macro_rules! subject_in {
    ($($message:ty: $($field:ident)|+;)+) => {
        $(impl HasSubject for $message {
            fn subject(&self) -> Subject {
                Subject::default()$(.or(&self.$field))+
            }
        })+
    };
}

subject_in! {
    names::OpenUploadRequest: path;
    names::FilePut: path;
    names::StatRequest: path;
    names::ResolveRequest: path;
    names::DeleteRequest: path;
    names::Deletion: request;
    objects::GetObjectRequest: path | bucket;
    objects::Change: bucket;
    mounts::Place: directory;
    mounts::Target: place;
    mounts::Change: action;
}

impl HasSubject for Action {
    fn subject(&self) -> Subject {
        match self {
            Self::Put(put) => put.target.subject(),
            Self::Patch(patch) => patch.target.subject(),
            Self::SetTarget(set) => set.target.subject(),
            Self::MakeDirectory(make) => make.place.subject(),
            Self::Remove(remove) => remove.place.subject(),
            Self::SetAttributes(set) => set.place.subject(),
            Self::SetLock(set) => set.place.subject(),
            Self::Rename(rename) => rename.from.subject(),
            Self::Link(link) => link.from.subject(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: Amounts = Amounts { requests: 1, read_bytes: 1000, written_bytes: 7 };

    fn divide(subjects: Subjects, key: LoadKey) -> Vec<(LoadKey, Amounts)> {
        subjects.divide(key, CALL).collect()
    }

    fn of_bucket(name: &str) -> LoadKey {
        LoadKey::default().with_bucket(name)
    }

    #[test]
    fn request_has_its_first_subject_unless_the_handler_names_a_bucket() {
        let subjects = Subjects::none().or(&String::new()).or(&9_u64).or(&"/lab/x".to_owned());
        assert_eq!(divide(subjects, LoadKey::default()), [(LoadKey { directory: 9, ..LoadKey::default() }, CALL)]);
        assert_eq!(divide(subjects, of_bucket("ada")), [(of_bucket("ada"), CALL)]);
        assert_eq!(divide(Subjects::none().per(&[0_u64; 0]), LoadKey::default()), [(LoadKey::default(), CALL)]);
    }

    #[test]
    fn batch_is_divided_among_its_buckets_without_loss() {
        let paths = ["/a/1", "/b/1", "/a/2", "/c/1", "/d/1", "/e/1"].map(str::to_owned);
        let parts = divide(Subjects::none().per(&paths), LoadKey::default());
        assert_eq!(Vec::from_iter(parts.iter().map(|(key, _)| *key)), ["a", "b", "c", "d"].map(of_bucket));
        assert_eq!(Vec::from_iter(parts.iter().map(|(_, part)| part.requests)), [2, 1, 1, 2]);
        assert_eq!(parts.iter().map(|(_, part)| part.bytes()).sum::<u64>(), CALL.bytes());
    }
}
