//! The oldest release whose programs this build works with, and the refusal that older ones get (P12).

use common::error::Kind;

use crate::error::{ErrorCode, RpcError};

/// The previous release.
pub const PREVIOUS: &str = "0.4.0";
/// The feature level of the supernodes in [`PREVIOUS`].
pub const PREVIOUS_NAMES_LEVEL: u32 = 21;

/// The programs whose agent in `Hello` is `PROGRAM/RELEASE`: the commands and mounts, the library, and the gateway.
const CLIENTS: [&str; 3] = ["dbfs", "dbfs-client", "dbfs-gateway"];

/// Whether `release` precedes [`PREVIOUS`]. False for any text that is not a release number.
pub fn is_too_old(release: &str) -> bool {
    let numbers = |text: &str| text.split('.').map(|part| part.parse().ok()).collect::<Option<Vec<u32>>>();
    numbers(release).is_some_and(|release| release.len() == 3 && Some(release) < numbers(PREVIOUS))
}

/// The release of the client whose `Hello` names `agent`, if that client is too old. Unknown programs never are.
pub fn of_old_client(agent: &str) -> Option<&str> {
    let (program, release) = agent.split_once('/')?;
    (CLIENTS.contains(&program) && is_too_old(release)).then_some(release)
}

/// The error for the program `old`, with which `peer` cannot work. `release` is `None` if `old` has not stated it. The
/// remedy is part of the message, because old servers log no hint.
pub fn refusal(old: &str, release: Option<&str>, peer: &str) -> RpcError {
    let release = release.map_or_else(|| format!("a release before {PREVIOUS}"), |it| format!("release {it}"));
    let message = format!("{old} runs {release} and must be upgraded: {peer} needs release {PREVIOUS} or later");
    RpcError::new(Kind::Invalid, ErrorCode::ProtocolVersion, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_clients_before_the_previous_release_are_too_old() {
        let old = ["dbfs/0.1.0", "dbfs-client/0.2.0", "dbfs-gateway/0.3.12"].map(of_old_client);
        assert_eq!(old, ["0.1.0", "0.2.0", "0.3.12"].map(Some));
        let own = concat!("dbfs/", env!("CARGO_PKG_VERSION"));
        for agent in [own, "dbfs/0.4.0", "dbfs/0.10.0", "dbfs/1.0.0", "dbfs/0", "dbfs/dev", "app/0.1.0", "dbfs", ""] {
            assert_eq!(of_old_client(agent), None, "{agent}");
        }
    }
}
