//! Reads a bucket of another S3 server, for `dbfs import`.
//!
//! Invariants: only GET and HEAD requests are sent (`connection.rs`). A listing is ordered, or ends with an error
//! (`order.rs`). A download returns the listed version or fails (`content.rs`). No single listing is known to be
//! complete, so there are independent ones (`second_listing.rs`).

mod access;
mod connection;
mod error;

mod headers;
mod page;
mod xml;

mod order;
mod pages;

mod content;
mod documents;
mod listing;
mod second_listing;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

pub use access::Access;
pub use connection::Source;
pub use content::{Download, Portion};
pub use error::Error;
pub use headers::{Head, Lock};
pub use page::{Details, Listed};
pub use xml::Element;
