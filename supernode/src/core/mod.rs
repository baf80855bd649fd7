//! The decisions of the names group, as pure functions: who may do what, which cluster gets a new file, whether a
//! version may be published. Time and randomness are arguments; nothing here accesses a database, a socket or a
//! clock.
//!
//! Read [`permission`] first, then [`publication`], then [`placement`].

pub(crate) mod key_id;
pub(crate) mod limits;
pub(crate) mod permission;
pub(crate) mod publication;
pub(crate) mod refusal;
pub(crate) mod visible;

pub(crate) mod dedupe;
pub(crate) mod fingerprint;
pub(crate) mod placement;
pub(crate) mod quota;
pub(crate) mod replication;
pub(crate) mod store_placement;

pub(crate) mod attributes;
pub(crate) mod expiry;
pub(crate) mod key_pager;
pub(crate) mod signature;

pub(crate) mod metadata;
pub(crate) mod page;
pub(crate) mod user_name;
