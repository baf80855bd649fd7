//! The rows of the audit log.

pub(crate) mod audit_log;
pub(crate) mod audit_record;
pub(crate) mod class;
pub(crate) mod event;
pub(crate) mod eviction;
