//! Keeps this program out of a group in which a program from before the previous release still votes (P12).
//!
//! Such a group cannot reach the floor, or would lose that voter by doing so. The old program can continue alone, so
//! the new one gives up. Once the level has risen beyond the old program, only that program is refused.
//!
//! Two releases may have the same feature level, so the voters are asked for their release (`server.proto`).

use std::sync::Arc;

use common::ids::Digest;
use futures::future::join_all;
use proto::control::ServerCheck;
use proto::release::{self, PREVIOUS};

use crate::error::Error;
use crate::machine::FeatureLevel;
use crate::member::data_dir::DataDir;
use crate::settings::Settings;
use crate::state::{MemberRow, stored_voters};
use crate::transport::SeedClient;

/// Checks the voters in the tables of a member that has not opened them for writing yet.
pub(crate) async fn check_startup(
    settings: &Settings,
    seed: &SeedClient,
    directory: &DataDir,
    floor: FeatureLevel,
) -> Result<(), Error> {
    // Unreadable tables are reported when the stores are opened.
    let Ok((level, voters)) = stored_voters(directory.path(), directory.cipher()) else { return Ok(()) };
    let has_risen = level > floor || level == settings.record.level;
    if has_risen {
        return Ok(());
    }
    check(settings, seed, level, floor, &voters).await.inspect_err(|_| directory.release_to_earlier_programs())
}

/// Checks the leader at `address`, before this process joins its group.
pub(crate) async fn check_leader(seed: &SeedClient, address: &str) -> Result<(), Error> {
    match seed.inspect_program(address, Arc::new(|_| true)).await {
        Some(reply) if release::is_too_old(&reply.version) => Err(refusal(address, &reply.version)),
        _ => Ok(()),
    }
}

/// Checks `voters`. `level` is the level of this member's tables.
pub(crate) async fn check(
    settings: &Settings,
    seed: &SeedClient,
    level: FeatureLevel,
    floor: FeatureLevel,
    voters: &[MemberRow],
) -> Result<(), Error> {
    // A process answers for its main group, which has made this check.
    if settings.label.contains('/') {
        return Ok(());
    }
    let mut asked = Vec::new();
    for voter in voters.iter().filter(|voter| voter.record.control != settings.record.control) {
        let keys = voter.record.public_keys.clone();
        let has_key: ServerCheck = Arc::new(move |key: Digest| keys.contains(&key));
        let address = voter.record.control.as_str();
        asked.push(async move { seed.inspect_program(address, has_key).await.map(|reply| (address, reply)) });
    }
    let answers = Vec::from_iter(join_all(asked).await.into_iter().flatten());
    // This member's tables may lag behind those of the group.
    let level = answers.iter().map(|(_, reply)| reply.feature_level).fold(level.get(), u32::max);
    for (address, reply) in &answers {
        let is_left_behind = level >= floor.get() && level > reply.feature_level_known;
        if release::is_too_old(&reply.version) && !is_left_behind {
            return Err(refusal(address, &reply.version));
        }
    }
    Ok(())
}

fn refusal(address: &str, release: &str) -> Error {
    let refusal = release::refusal(&format!("the voter at {address}"), Some(release), "this server").message;
    let reason =
        format!("{refusal}. Upgrade all servers to {PREVIOUS} first, or stop them all before you start this release");
    Error::OldVoter { reason }
}
