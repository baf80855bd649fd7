//! Versions that consist of stored content and the small writes on top of it (`docs/internals/decisions.md#patches`).
//!
//! The patches of a file form a *chain*, in which each has a *sequence* number. A *base* is an ordinary version with
//! the content at one sequence. A *member* is a version with the content at one sequence: the nearest base at or before
//! it, overlaid with the patches in between. A *fold* adds a base, and a *trim* removes one with the patches after it.
//!
//! ```text
//! sequence   0      1     2     3      4     5 (head)
//! bases      upload             fold
//! patches           #     #     #      #     #
//! ```
//!
//! Invariants: the extents of a member name the blobs of its base and of its patches ([`blob`]), so code that tracks
//! stored content needs to know nothing of patches. A base stays while a version needs the patches after it (P6).

pub(crate) mod base;
pub(crate) mod blob;
pub(crate) mod chain;
pub(crate) mod member;
pub(crate) mod ranges;

pub(crate) mod cost;
pub(crate) mod fold;
pub(crate) mod layers;
pub(crate) mod stuck;
pub(crate) mod superseded;
pub(crate) mod trim;
