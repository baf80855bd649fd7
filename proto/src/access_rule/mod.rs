//! The access that a copy or a restore gives to the entries that it creates or replaces (P9).
//!
//! - An existing directory keeps its owner, mode, ACL and attributes.
//! - A replaced local file keeps its owner, mode and ACL.
//! - A restored entry and its parents get back their own. A parent whose own are lost is private.
//! - A new local file or directory gets no more than its stored mode and the umask allow, and never setuid or setgid.
//!   Without a stored mode, it is created like any other.
//! - A new entry inherits from its directory as usual.
//!
//! `--preserve` asks for the source's mode and ACLs instead, also on entries that exist.
//!
//! Every path that creates or replaces an entry asks this module, which only computes.

pub mod local;
pub mod stored;
