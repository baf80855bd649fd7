//! The calls of `access.proto` and `audit.proto`, one file per kind of object. The state machine validates each change
//! when it applies the command, so most handlers only convert the request.

pub(super) mod audit_log;
pub(super) mod buckets;
pub(super) mod change;
pub(super) mod grants;
pub(super) mod groups;
pub(super) mod keys;
pub(super) mod progress;
pub(super) mod shares;
