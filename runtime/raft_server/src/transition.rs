//! Fail points at the state transitions of the supernode and cluster logs (`common::lifecycle`). Each transition has
//! two fail points. The first is right before the leader proposes. The second is right after the commit, before any
//! caller gets the reply.

/// Marks the fail point before `transition`.
pub fn before(transition: &str) {
    common::fail::point(&format!("{transition}:before"));
}

/// Marks the fail point after `transition`.
pub fn after(transition: &str) {
    common::fail::point(&format!("{transition}:after"));
}
