//! The background loops of a member. Each runs until the member shuts down.
//!
//! | loop | period | runs on | may change |
//! |---|---|---|---|
//! | `leadership` | a change of leader; `timings.tick` | the leader | commits `LeaderStarted` and `Tick` entries |
//! | `voters` | 500 ms | the leader | adds, promotes, replaces and removes members |
//! | `levels` | 1 s | the leader | raises the feature level once all members know a higher one |
//! | `presence` | 1 s | every member | announces this member's record; learns the addresses of others |
//! | `maintenance` | 1 s | every member | fsyncs the state machine, purges the log, verifies pages (`scrub`), measures disk space |
//! | `ticks` | a change; half of `timings.election_min`, or `timings.heartbeat` | every member | stops Raft's timer while the leader is heard; sends the leader's heartbeats |
//! | `publish` | a change; 500 ms | every member | the status that watchers receive |

pub(crate) mod leadership;
pub(crate) mod levels;
pub(crate) mod maintenance;
pub(crate) mod presence;
pub(crate) mod publish;
pub(crate) mod scrub;
pub(crate) mod ticks;
pub(crate) mod voters;
