//! The tests that need the whole command line.

mod compatibility;
mod k8s;
