//! What the processes of both tiers take from outside.

use crate::readiness::Readiness;
use common::net::Network;
use common::random::Random;
use common::reload::Reload;
use common::shutdown::Shutdown;
use common::time::Clock;

/// What the process takes from its environment: time, randomness, network, signals. Tests replace it.
#[derive(Clone, Debug)]
pub struct Seams {
    pub clock: Clock,
    pub random: Random,
    pub network: Network,
    /// Stops the process gracefully.
    pub shutdown: Shutdown,
    /// The server registers its metrics here. The binary serves them.
    pub metrics: prometheus::Registry,
    /// Readiness and quorum, as health probes see them.
    pub readiness: Readiness,
    /// Requests to reload what can change while the process runs.
    pub reload: Reload,
}
