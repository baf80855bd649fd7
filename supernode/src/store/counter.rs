//! The counters of the names group. Most assign numbers that never repeat.

use service::counter::Counter;

pub(crate) const USER: Counter = Counter("user");
pub(crate) const BUCKET: Counter = Counter("bucket");
pub(crate) const DIRECTORY: Counter = Counter("directory");
/// Uploads and their versions.
pub(crate) const UPLOAD: Counter = Counter("upload");
/// Assigns nothing. Every upload up to this number has or had a row, is recorded as lost, or was never opened.
pub(crate) const UPLOADS_CLOSED: Counter = Counter("uploads_closed");
/// Assigns nothing. A time in milliseconds: keys created before it are refused.
pub(crate) const KEYS_REFUSED_BEFORE: Counter = Counter("keys_refused_before");
/// Rows of the trash.
pub(crate) const TRASH: Counter = Counter("trash");
/// Assigns nothing. Bytes of content in the table `contents`.
pub(crate) const INLINE_BYTES: Counter = Counter("inline_bytes");
/// Assigns nothing. Every inline file up to this version has begun its move to a cluster.
pub(crate) const MOVED_UP_TO: Counter = Counter("moved_up_to");
/// Cluster numbers in the tables.
pub(crate) const CLUSTER: Counter = Counter("cluster");
pub(crate) const SIGNING_KEY: Counter = Counter("signing_key");
/// Sequence numbers of revoked logins. Chunkservers receive the revocations in this order.
pub(crate) const REVOCATION: Counter = Counter("revocation");
