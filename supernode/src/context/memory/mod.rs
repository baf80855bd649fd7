//! State that exists only in one supernode's memory: reports, queues, caches and rate limits.

pub(crate) mod active_users;
pub(crate) mod audit_queue;
pub(crate) mod backup_state;
pub(crate) mod caller_links;
pub(crate) mod checked_logins;
pub(crate) mod cluster_orders;
pub(crate) mod cluster_reports;
pub(crate) mod copy_progress;
pub(crate) mod encryption_reports;
pub(crate) mod fold_waits;
pub(crate) mod gateway_registry;
pub(crate) mod group_conflicts;
pub(crate) mod key_limits;
pub(crate) mod keyring;
pub(crate) mod load_surveys;
pub(crate) mod login_limits;
pub(crate) mod open_sessions;
pub(crate) mod passwords;
pub(crate) mod refused_writes;
pub(crate) mod running_requests;
pub(crate) mod unix_names;
pub(crate) mod upload_reports;
pub(crate) mod watch_state;
