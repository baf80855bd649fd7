//! Tests every command against in-memory tables.

mod accounts;
mod audit;
mod buckets;
mod census;
mod clusters;
mod damage;
mod directories;
mod kv_stores;
mod model;
mod moves;
mod objects;
mod objects_model;
mod openings;
mod progress;
mod replication;
mod restrictions;
mod shares;
mod sharing;
mod sharing_model;
mod small_files;
mod trash_parts;
mod uploads;
