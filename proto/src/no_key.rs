//! The values of `refuses_because` that mean a missing master key in an encrypted installation. Clients recognise these
//! values, so they must never change.

/// The reason of every disk of a node that does not encrypt.
pub const NODE: &str = "the installation is encrypted, but the node has no master key";
/// The reason of a cluster whose nodes do not encrypt.
pub const CLUSTER: &str = "the installation is encrypted, but nodes of the cluster have no master key";
/// The remedy for both.
pub const REMEDY: &str = "set encryption.key_file in the configuration of each such node, and restart it";
