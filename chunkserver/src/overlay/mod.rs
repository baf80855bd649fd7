//! The overlay: serves the files of other clusters to the clients whose home is this cluster.
//!
//! A client asks any node for a *route*, which lists the nodes to read each chunk from (`api.rs`). The node searches
//! the cluster graph for the chunks (`search.rs`), and names the nodes that cache them (`cached.rs`). Those nodes
//! search again on a miss, and stream each chunk from its nearest copy into the cache and to the client (`read.rs`).
//! A cluster outside the place of the file's bucket relays the chunks without caching them.
//!
//! Invariant (P9): every step needs the reader's ticket for the version, in this cluster and in the others.

pub(crate) mod api;
mod cached;
mod file;
mod graph;
pub(crate) mod node;
pub(crate) mod read;
mod search;
