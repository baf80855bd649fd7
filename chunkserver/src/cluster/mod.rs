//! The file layer of one cluster: version -> manifest, chunk -> replicas, nodes and their load, clean-up.
//!
//! Invariant (P6): nothing is reclaimed without a committed intent, which is checked again when it is applied. The
//! cluster's durable state is one replicated state machine ([`store`]). Only the leader plans ([`core`]), and every
//! order carries its epoch (P7). All other leader state (loads, heartbeat times) is soft state and is lost when the
//! leadership ends.
//!
//! Read [`store`] first, then [`core`], then [`api`] and [`background`].

pub(crate) mod store;

pub(crate) mod core;

mod admin_orders;
mod affiliation;
mod commit;
mod divergences;
mod duties;
mod encryption_rule;
mod growth;
mod handle;
mod kv_stores;
mod leadership;
mod nodes;
mod query_cache;
mod space;
mod supernodes;
pub(crate) mod tier_health;
mod tiers;
mod uploads;

pub(crate) mod api;
mod publish;
pub(crate) mod repair;

pub(crate) mod background;

#[cfg(test)]
mod tests;

pub(crate) use handle::{Cluster, Leader, Parts};
pub(crate) use leadership::Leadership;
pub(crate) use store::ClusterMachine;
pub use store::cluster_machine;
pub(crate) use supernodes::Supernodes;
