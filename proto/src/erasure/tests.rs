//! Tests of erasure coding.
