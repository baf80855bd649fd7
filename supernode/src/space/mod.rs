//! The room on the disks: purges trash before it runs out, thins versions, and reports what holds the space (P8).

pub(crate) mod background;
pub(crate) mod claims;
pub(crate) mod debts;
pub(crate) mod shortage;
pub(crate) mod view;
