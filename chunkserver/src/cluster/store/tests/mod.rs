//! Tests of the state machine. `log` is the fixture that applies commands. `commands` tests each command, and `reclaim`
//! and `census` test random sequences of commands.

mod affiliation;
mod census;
mod commands;
mod damage;
mod drain;
mod erasure;
mod log;
mod plans;
mod ranges;
mod reclaim;
mod repair;
mod repair_walk;
mod safeguard;
mod tiering;
