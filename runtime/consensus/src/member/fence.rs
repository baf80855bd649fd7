//! Fences a member whose group was rebuilt without it, so that the member stops working on the old *timeline* (the
//! group's history without the rebuild).
//!
//! Invariant (P7): the fence is stored durably in the member's identity file. A fenced member never votes or leads with
//! its old log again, and joins only the later timeline. The fence is triggered by a process with a member's key at a
//! member's address, or by the layer ([`Group::fence`](crate::Group::fence)).

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;

use crate::error::Error;
use crate::health::Health;
use crate::member::data_dir::{DataDir, update_identity};
use crate::schema::Identity;
use crate::settings::Settings;
use crate::state::{MemberRow, stored_members};
use crate::timeline::Timeline;
use crate::transport::{PeerDescription, SeedClient};

pub(crate) const REASON: &str = "its group was rebuilt from another member or from a backup";

/// How long the check may delay startup. If other members do not answer in time, this member starts anyway, and
/// `background/fencing.rs` repeats the check later.
const STARTUP_WAIT_MAX: Duration = Duration::from_millis(500);

/// Returns the identity of a fenced member that must join `timeline`.
pub(crate) fn fenced_identity(identity: Identity, timeline: Timeline) -> Identity {
    Identity { timeline: timeline.get(), superseded: true, ..identity }
}

/// Fences and stops a running member, whose group has reached at least `timeline` without it.
pub(crate) fn stop(settings: &Settings, health: &Health, timeline: Timeline) {
    if let Err(error) = update_identity(&settings.directory, |own| fenced_identity(own, timeline)) {
        tracing::error!(%error, "cannot record that this member is fenced");
    }
    health.fail(format!("{REASON}: start this server again to rejoin"));
}

/// Fences a starting member if its group has a later timeline, and returns its new identity in that case.
pub(crate) async fn check_startup(
    settings: &Settings,
    seed: &SeedClient,
    directory: &DataDir,
    identity: &Identity,
) -> Result<Option<Identity>, Error> {
    // Unreadable tables are reported when the stores are opened.
    let members = stored_members(directory.path(), directory.cipher()).unwrap_or_default();
    let found = describe_all(settings, seed, addresses(settings, &members), STARTUP_WAIT_MAX).await;
    let latest = latest_timeline(&found, &identity.cluster, &members);
    if latest.get() <= identity.timeline {
        return Ok(None);
    }
    let identity = fenced_identity(identity.clone(), latest);
    directory.save(&identity)?;
    Ok(Some(identity))
}

/// The addresses at which other members may run.
pub(crate) fn addresses(settings: &Settings, members: &[MemberRow]) -> BTreeSet<String> {
    let all = members.iter().map(|member| &member.record.control).chain(&settings.join);
    all.filter(|address| **address != settings.record.control).cloned().collect()
}

/// The replies that arrive within `wait_max`, each with its address.
pub(crate) async fn describe_all(
    settings: &Settings,
    seed: &SeedClient,
    addresses: BTreeSet<String>,
    wait_max: Duration,
) -> Vec<(String, PeerDescription)> {
    let asked = addresses.into_iter().map(|address| async move {
        let said = settings.clock.timeout(wait_max, seed.describe(&address)).await?.ok()?;
        Some((address, said))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// The latest timeline of `group` that one of `members` has reported.
pub(crate) fn latest_timeline(found: &[(String, PeerDescription)], group: &[u8], members: &[MemberRow]) -> Timeline {
    let is_member = |said: &&PeerDescription| {
        said.reply.cluster_id == group && members.iter().any(|row| row.record.public_keys.contains(&said.public_key))
    };
    let trusted = found.iter().map(|(_, said)| said).filter(is_member);
    trusted.map(|said| Timeline::new(said.reply.timeline)).max().unwrap_or_default()
}
