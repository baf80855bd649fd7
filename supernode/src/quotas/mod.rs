//! Sets and lists the quotas of directories and buckets. `model/quotas/` has their table, and `model/write/` enforces
//! them.

pub(crate) mod api;
mod apply;
mod read;

#[cfg(test)]
pub(crate) mod tests;
