//! Tests that cover the tables and commands of all features.

mod damage;
mod invariants;
mod plans;
