//! The log commands for clusters.

mod register_cluster;
mod releases_recorded;
mod retire_cluster;
