//! Tests of the whole store:
//! - [`conformance`]: behaviour on both drivers;
//! - [`group_commit`]: records that share a sync;
//! - [`compaction`]: file systems that cannot punch holes;
//! - [`holes`]: blocks of zeros;
//! - [`damage`]: bit rot and lost files, on the simulated driver;
//! - [`damaged_blocks`]: the intact blocks of a damaged record;
//! - [`crash`]: a power cut at every step;
//! - [`faults`]: an error at every disk operation;
//! - [`disk_state`]: disks that refuse operations;
//! - [`directories`]: directories that are added and released;
//! - [`offline`]: directories that cannot be used at all;
//! - [`hanging`]: disks that do not respond;
//! - [`unindexed`]: records that are missing from the index;
//! - [`encrypted`]: keys, and the conversion of unencrypted directories;
//! - [`fixtures`]: old formats that must stay readable.

mod compaction;
mod conformance;
mod cost;
mod crash;
mod damage;
mod damaged_blocks;
mod directories;
mod disk_state;
mod encrypted;
mod faults;
mod fixtures;
mod group_commit;
mod hanging;
mod holes;
mod lab;
mod offline;
mod unindexed;
mod unused_space;
