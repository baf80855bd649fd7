//! Tests of the file layer through its RPCs: a real group of one member, with a names group in memory.

mod access;
mod admin_orders;
mod api;
mod bounds;
mod epochs;
mod heartbeat;
mod inventory;
mod kept_chunks;
mod names;
mod repair;
mod support;
