//! The plan of a run: the sequence of faults and their durations. It depends only on the seed.

use std::fmt;
use std::time::Duration;

use common::random::Random;
use dbfs_tests::DiskFault;

/// The only node whose chunks are damaged and whose disks fail. A chunk has two replicas, so a second such node could
/// cause data loss.
pub(super) const BAD_NODE: &str = "alpha-4";
/// The only supernode whose tables are damaged and whose disk fails.
pub(super) const BAD_SUPERNODE: &str = "supernode-3";

/// All servers of the installation.
pub(super) const SERVERS: [&str; 7] =
    ["supernode-1", "supernode-2", BAD_SUPERNODE, "alpha-1", "alpha-2", "alpha-3", BAD_NODE];

const FAULT_MILLIS_MAX: u64 = 8_000;
/// The longest time between two faults. Even this time is too short for the installation to recover fully.
const CALM_MILLIS_MAX: u64 = 3_000;

/// The number of other faults between two replacements of a machine.
const FAULTS_PER_REPLACEMENT: usize = 6;

type Server = &'static str;

/// One fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    Kill(Server),
    KillAll,
    /// SIGTERM, then SIGKILL.
    Stop(Server),
    /// SIGSTOP, later SIGCONT.
    Pause(Server),
    /// Cuts all traffic from the server.
    CutFrom(Server),
    /// Cuts all traffic to the server.
    CutTo(Server),
    /// Cuts all traffic from and to the server.
    Isolate(Server),
    /// Partitions the server from the other servers, but not from clients. It may continue to act as a stale leader.
    Separate(Server),
    /// Cuts traffic from the second server to the first.
    CutBetween(Server, Server),
    /// Delays all traffic from and to the server.
    Slow(Server, Duration),
    /// File operations below a directory of the server fail.
    Disk(Server, &'static str, DiskFault),
    /// Corrupts bytes in the chunk records of [`BAD_NODE`]. The value is the random seed for the corruption.
    DamageChunks(u64),
    /// The server is killed, and bytes in one of its databases change.
    DamageDatabase(Server, &'static str, u64),
    /// [`BAD_NODE`] loses all its data, and rejoins as a new node.
    EmptyNode,
    /// [`BAD_SUPERNODE`] and [`BAD_NODE`] are replaced. Once all is healthy, the supernodes' leader is killed.
    ReplaceMachine,
    KillCluster(&'static str),
    /// Cuts all links between the servers whose names have these two prefixes.
    Partition(&'static str, &'static str),
    /// Changes the bucket's acknowledgement mode while uploads run.
    ClusterAck(&'static str),
}

/// A fault, its duration, and the time until the next one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Step {
    pub(super) fault: Fault,
    pub(super) lasting: Duration,
    pub(super) calm: Duration,
}

/// The endless plan of a seed.
pub(super) fn plan(seed: u64) -> impl Iterator<Item = Step> {
    let random = Random::seeded(seed);
    std::iter::from_fn(move || {
        let fault = random_fault(&random);
        let millis = |limit| Duration::from_millis(random.below(limit));
        Some(Step { fault, lasting: millis(FAULT_MILLIS_MAX), calm: millis(CALM_MILLIS_MAX) })
    })
}

/// Like [`plan`], but the second step replaces a machine, and so does every seventh after it.
pub(super) fn replacement_plan(seed: u64) -> impl Iterator<Item = Step> {
    plan(seed).enumerate().map(|(number, step)| match number % (FAULTS_PER_REPLACEMENT + 1) {
        1 => Step { fault: Fault::ReplaceMachine, ..step },
        _ => step,
    })
}

fn random_fault(random: &Random) -> Fault {
    let any = pick(random, &SERVERS);
    match random.below(24) {
        0..5 => Fault::Kill(any),
        5 => Fault::KillAll,
        6 => Fault::Stop(any),
        7..9 => Fault::Pause(any),
        9 => Fault::CutFrom(any),
        10 => Fault::CutTo(any),
        11 => Fault::Isolate(any),
        12 => Fault::Separate(any),
        13 => {
            let others: Vec<Server> = SERVERS.into_iter().filter(|server| *server != any).collect();
            Fault::CutBetween(any, pick(random, &others))
        }
        14 => Fault::Slow(any, Duration::from_millis(1 + random.below(10))),
        15..19 => {
            let (server, directory) =
                pick(random, &[(BAD_NODE, "data/chunks"), (BAD_NODE, "data"), (BAD_SUPERNODE, "data")]);
            let faults = [DiskFault::Read, DiskFault::Write, DiskFault::Sync, DiskFault::Full, DiskFault::Hang];
            Fault::Disk(server, directory, pick(random, &faults))
        }
        19..21 => Fault::DamageChunks(random.number()),
        21..23 => {
            let (server, directory) = pick(random, &[(BAD_NODE, "data/group"), (BAD_SUPERNODE, "data")]);
            Fault::DamageDatabase(server, directory, random.number())
        }
        _ => Fault::EmptyNode,
    }
}

/// One of `all`, each equally likely.
pub(super) fn pick<T: Copy>(random: &Random, all: &[T]) -> T {
    all[usize::try_from(random.below(all.len() as u64)).unwrap()]
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Kill(server) => write!(f, "kill {server}"),
            Fault::KillAll => write!(f, "kill all"),
            Fault::Stop(server) => write!(f, "stop {server}"),
            Fault::Pause(server) => write!(f, "pause {server}"),
            Fault::CutFrom(server) => write!(f, "cut traffic from {server}"),
            Fault::CutTo(server) => write!(f, "cut traffic to {server}"),
            Fault::Isolate(server) => write!(f, "isolate {server}"),
            Fault::Separate(server) => write!(f, "separate {server} from the others"),
            Fault::CutBetween(one, other) => write!(f, "cut traffic from {other} to {one}"),
            Fault::Slow(server, delay) => write!(f, "slow links of {server} ({delay:?})"),
            Fault::Disk(server, directory, fault) => write!(f, "disk fault of {server}'s {directory} ({fault:?})"),
            Fault::DamageChunks(_) => write!(f, "damage chunks of {BAD_NODE}"),
            Fault::DamageDatabase(server, _, _) => write!(f, "damage a database of {server}"),
            Fault::EmptyNode => write!(f, "empty {BAD_NODE}"),
            Fault::ReplaceMachine => write!(f, "replace {BAD_SUPERNODE} and {BAD_NODE}, then kill the leader"),
            Fault::KillCluster(cluster) => write!(f, "kill cluster {cluster}"),
            Fault::Partition(one, other) => write!(f, "partition {one}* from {other}*"),
            Fault::ClusterAck(mode) => write!(f, "switch to {mode}"),
        }
    }
}

/// An endless plan for two clusters. The plan consists of rounds, and each round injects every kind of cluster fault.
pub(super) fn cluster_plan(seed: u64) -> impl Iterator<Item = Step> {
    let random = Random::seeded(seed);
    ["async", "sync"].into_iter().cycle().flat_map(move |mode| {
        let cluster = || pick(&random, &["alpha", "beta"]);
        let mut faults =
            [Fault::KillCluster(cluster()), Fault::Partition("alpha", "beta"), Fault::Partition(cluster(), "super")];
        faults.rotate_left(random.below(3) as usize);
        let up_to = |millis| Duration::from_millis(random.below(millis));
        let steps = faults.map(|fault| Step { fault, lasting: up_to(7_000), calm: up_to(4_000) });
        [Step { fault: Fault::ClusterAck(mode), lasting: Duration::ZERO, calm: up_to(2_000) }].into_iter().chain(steps)
    })
}
