//! The background loops of a member. Each runs until the member shuts down.
//!
//! | loop | period | runs on | may change |
//! |---|---|---|---|
//! | `elections` | `timings.election_min / 2` | every member | stands for election |
//! | `probes` | `timings.election_max` | every member | the known delays, backlogs and broken links |
//! | `watchdog` | 500 ms | every member | the timeouts; hands over if this leader is unfit |
//! | `leadership` | on each leader change | the leader | commits `LeaderStarted` |
//! | `idle_time` | `timings.tick / 4` | the leader | advances cluster time; commits `Tick` unless the group is quiet |
//! | `voters` | 500 ms | the leader | adds, promotes, replaces and removes members |
//! | `levels` | 1 s, and on each change | every member | raises the level; stops this member beside an old voter |
//! | `presence` | 1 s | every member | announces this member's record; learns the addresses of others |
//! | `fencing` | 2 s | every member | stops this member if the group was rebuilt without it, or if it has diverged |
//! | `divergences` | 500 ms | the leader | commits `BeginEra`, and records the members with another history |
//! | `comparison` | `timings.compare_period` | the leader | records the members with other tables |
//! | `maintenance` | 1 s | every member | fsyncs the state, purges the log, scrubs pages, measures disk space |
//! | `ticks` | `timings.heartbeat` | the leader | sends heartbeats |
//! | `roles` | on each change of Raft's metrics | every member | wakes the loops that depend on the role |
//! | `publish` | on each change, and every 500 ms | every member | the status that watchers receive |

pub(crate) mod comparison;
pub(crate) mod divergences;
pub(crate) mod elections;
pub(crate) mod fencing;
pub(crate) mod idle_time;
pub(crate) mod leadership;
pub(crate) mod levels;
pub(crate) mod maintenance;
pub(crate) mod presence;
pub(crate) mod probes;
pub(crate) mod publish;
pub(crate) mod roles;
pub(crate) mod scrub;
pub(crate) mod ticks;
pub(crate) mod voters;
pub(crate) mod watchdog;
