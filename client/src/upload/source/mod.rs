//! How the source of an upload becomes chunks.
//!
//! [`input`] opens the source: a file or bytes in memory ([`repeatable`]) can be read any number of times, a stream
//! ([`stream`]) only once, in order. [`queue`] supplies the chunks to send. [`chunk`] reads one of them frame by frame,
//! as often as it must be sent, and computes its digests, which [`content`] combines into the digest of the file.
//! [`stamp`] detects changes of a local file.

pub(super) mod chunk;
pub(super) mod content;
pub(super) mod input;
pub(super) mod queue;
pub(super) mod repeatable;
pub(super) mod stamp;
pub(super) mod stream;
