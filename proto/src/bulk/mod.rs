//! The bulk data plane: framed TCP over TLS. It does not use gRPC, which costs 1.4 to 2 times the CPU per byte.
//!
//! [`grant`] defines what a node may be asked to do, and [`receipt`] proves what a node has stored. [`frame`] and
//! [`message`] define the bytes on the wire, and [`transport`] reads and writes them. The client side is [`dial`]
//! (connect), [`put`], [`get`], [`pipeline`] (many small puts on one connection), [`pool`] and [`link`] (whether a
//! node can be reached). The server side is in the chunkserver.
//!
//! # Requests
//!
//! The client numbers requests from 1, starts again at 1 on overflow, and never reuses a number that is still in use.
//! Requests can be pipelined, their frames can interleave, and replies arrive in any order. Unless cancelled, a put
//! ends with one `STORED` or `FAILED`, and a get with one `GET_END` or `FAILED`. `FAILED` can arrive early; later
//! frames of that request are skipped. When a connection closes, the server completes each put whose `PUT_END` has
//! arrived, and discards all other requests. Requests may carry a W3C `traceparent`.
//!
//! - **Put.** The data starts at block 0. Every `DATA` frame except the last carries exactly 1 MiB, because the
//!   receiver reserves memory per frame. A chunk has at least 1 byte. Its maximum length is stated in the grant and
//!   cannot exceed 64 MiB. `PUT_BEGIN` carries hints of the chunk's length and the file's path. A length hint of 0
//!   means unknown. If the length hint is 256 KiB or less, it must be exact, and the chunk is sent in one frame. The
//!   path hint has at most 1,024 bytes, of which 384 are stored.
//! - **Forwarding.** While the primary receives a put, it forwards the put to the delegate, using the delegate's grant.
//!   It replies `STORED` when both replicas are durable.
//! - **Get.** The range has at least 1 byte and lies within the chunk. The reply contains the whole blocks that cover
//!   the range, 1 to 16 per frame. The grant is rechecked before every frame.
//!
//! A side that receives payload sends `PROGRESS` about once per second. A primary also sends `PROGRESS` while its
//! delegate is receiving, and any node sends it while a request is queued. `PROGRESS` is never sent in response to
//! `PROGRESS`.
//!
//! # Limits
//!
//! `docs/reference/limits.md` gives the values. A connection's user is taken from its first valid grant.
//!
//! | Condition | Response |
//! |---|---|
//! | No byte moves for `progress_timeout` | `GOODBYE` `E_TOO_SLOW` |
//! | No request for `idle_timeout` | `GOODBYE` `E_IDLE` |
//! | A transfer is slower than `bytes_per_second_min` after `transfer_grace` | `FAILED` `E_TOO_SLOW` |
//! | A replica is not durable within `finish_timeout` of the last byte | `FAILED` `E_TOO_SLOW`, naming the replica |
//! | A request is queued for `admission_wait_max` | `Busy`, with a retry delay |
//! | The connection's user has too many connections | `GOODBYE` `E_CONNECTIONS_BUSY` |
//! | The node shuts down | `GOODBYE` `E_SHUTTING_DOWN` |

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
pub mod link;
pub mod pipeline;
pub mod pool;
pub mod put;
pub mod ranking;

generated!(, "bulk");
