//! Counts the load that clients cause at one server, for `dbfs top`.
//!
//! Read [`meter`] first. It keeps one [`table`] per second, and [`service`] returns their sum to a supernode.

mod heavy_hitters;
pub mod meter;
pub mod service;
pub mod table;
