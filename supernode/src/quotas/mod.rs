//! Sets and lists the quotas of directories and buckets, and reports the room at a path. `model/quotas/` has their
//! table, and `model/write/` enforces them.

pub(crate) mod api;
mod apply;
mod read;
mod room;

#[cfg(test)]
pub(crate) mod tests;
