//! Erasure coding: how a chunk is cut into fragments, and how it is read from any `data` of them.
//!
//! A fragment is an ordinary record of the chunk store. It describes itself, so that salvage and a restored cluster
//! need no tables: its id names the chunk, the code and its number ([`Fragment`]), its digest is the chunk's digest,
//! and its path hint holds the chunk's length ([`Label`]).
//!
//! Read [`Layout`] first, then [`StripeReader`].

generated!(pub, "erasure");

mod code;
mod decoder;
mod label;
mod layout;
mod reader;
mod tolerance;

#[cfg(test)]
mod tests;

pub use code::{Code, DATA_MAX, Fragment, InvalidCode, PARITY_MAX, chunk_of};
pub use label::Label;
pub use layout::{CELL_BYTES_MAX, Layout, Row};
pub use reader::StripeReader;
