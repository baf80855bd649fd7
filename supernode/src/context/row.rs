//! The part of an RPC's row in `api/mod.rs` that is read while its handler runs.

#[derive(Debug)]
pub(crate) struct Row {
    /// The name in metrics and logs.
    pub(crate) name: &'static str,
    /// The action of the audit records that the call's trail writes. Spell it as the RPC's command does.
    pub(crate) action: &'static str,
    pub(crate) public_read: PublicRead,
    /// Idle mounts and watchers keep polling, so a poll does not make its user active.
    pub(crate) is_poll: bool,
}

/// The callers of an RPC for whom grants to everyone count. Only `Anonymous` accepts the token of anonymous callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PublicRead {
    No,
    Users,
    /// Anonymous callers and users.
    Anonymous,
}

impl Row {
    /// The row of the RPC at `path`, with the name of its method.
    pub(crate) const fn new(path: &'static str, action: &'static str, public_read: PublicRead) -> Self {
        let mut service = path.as_bytes();
        while let [rest @ .., last] = service
            && *last != b'/'
        {
            service = rest;
        }
        Self { name: path.split_at(service.len()).1, action, public_read, is_poll: false }
    }
}
