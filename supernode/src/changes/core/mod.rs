//! The decisions that keep a watcher from learning of hidden changes (P9).

pub(crate) mod cursor;
pub(super) mod scope;
