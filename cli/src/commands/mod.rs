//! One file per command. Each holds the arguments and a thin layer over the `client` library.

pub(crate) mod apply;
pub(crate) mod bucket;
pub(crate) mod cluster;
pub(crate) mod delete;
pub(crate) mod download;
pub(crate) mod each_cluster;
pub(crate) mod explain;
pub(crate) mod heal;
pub(crate) mod leader;
pub(crate) mod list;
pub(crate) mod login;
pub(crate) mod mkdir;
pub(crate) mod mv;
pub mod node;
pub(crate) mod placement;
pub(crate) mod quota;
pub(crate) mod rebalance;
pub(crate) mod scrub;
pub(crate) mod search;
pub(crate) mod stat;
pub(crate) mod status;
pub(crate) mod top;
pub(crate) mod trash;
pub(crate) mod update;
pub(crate) mod upload;
pub(crate) mod user;
