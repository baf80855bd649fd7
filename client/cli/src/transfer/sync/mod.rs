//! Compares a local tree with a remote one, and makes one of them a mirror of the other.
//!
//! The steps: [`roots`] checks the two paths, [`scan`] lists both trees, [`compare`] finds their differences, [`plan`]
//! orders the changes, and [`apply`] makes them. `dbfs check` stops after the comparison. All lists are spooled (P10).

pub(crate) mod roots;

pub(crate) mod scan;

pub(crate) mod difference;

mod aliases;

pub(crate) mod fingerprints;

pub(crate) mod compare;

pub(crate) mod plan;

pub(crate) mod apply;
