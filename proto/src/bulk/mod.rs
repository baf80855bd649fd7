//! The bulk data plane: framed TCP over TLS. It does not use gRPC, which costs 1.4 to 2 times the CPU per byte.
//!
//! [`grant`] defines what a node may be asked to do, and [`receipt`] proves what a node has stored. [`frame`] and
//! [`message`] define the bytes on the wire (specified in `docs/internals/formats.md`), and [`transport`] reads and
//! writes them. The client side is [`dial`] (connect), [`put`], [`get`], [`pipeline`] (many small puts on one
//! connection) and [`pool`]. The server side is in the chunkserver.

pub mod grant;
pub mod receipt;

pub mod blocks;
pub mod frame;
pub mod message;

pub mod activity;
pub mod error;
pub mod handshake;
pub mod transport;

pub mod dial;
pub mod get;
pub mod pipeline;
pub mod pool;
pub mod put;
pub mod ranking;

generated!(, "bulk");
