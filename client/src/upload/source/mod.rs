//! How the source of an upload becomes chunks.
//!
//! [`input`] opens the source. A file or bytes in memory ([`repeatable`]) can be read any number of times. A stream
//! ([`stream`]) can be read only once, in order, and [`frame_reader`] keeps its beginning. [`queue`] supplies the
//! chunks to send. [`chunk`] reads one chunk frame by frame each time it is sent, and computes its digests. [`content`]
//! combines those digests into the digest of the file. [`stamp`] detects changes to a local file.

pub(super) mod chunk;
pub(super) mod content;
pub(super) mod frame_reader;
pub(super) mod input;
pub(super) mod queue;
pub(super) mod repeatable;
pub(super) mod stamp;
pub(super) mod stream;
